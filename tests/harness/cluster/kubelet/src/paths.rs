//! Replaces paths inside a container by paths outside.
//!
//! There is no mount namespace, so the arguments and the environment are rewritten instead.

use std::path::PathBuf;

/// Maps paths inside the container to paths outside.
#[derive(Debug, Default, Clone)]
pub(crate) struct Mapping(Vec<(String, PathBuf)>);

impl Mapping {
    /// Maps the absolute path `inside` to `outside`.
    pub(crate) fn insert(&mut self, inside: &str, outside: PathBuf) {
        self.0.push((inside.trim_end_matches('/').to_owned(), outside));
        // A mount below another one hides that part of it.
        self.0.sort_by_key(|(inside, _)| std::cmp::Reverse(inside.len()));
    }

    /// Replaces every path in the text that is at or below a mapped path.
    pub(crate) fn rewrite(&self, text: &str) -> String {
        let mut rewritten = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let is_path_start = !rewritten.ends_with(|last: char| last.is_alphanumeric() || "/._-".contains(last));
            let mount = self
                .0
                .iter()
                .find(|(inside, _)| is_path_start && starts_with_path(rest, inside));
            if let Some((inside, outside)) = mount {
                rewritten.push_str(&outside.to_string_lossy());
                rest = &rest[inside.len()..];
                // Do not treat the rest of this path as another path.
                let end = rest.find(|next: char| !is_path_character(next)).unwrap_or(rest.len());
                rewritten.push_str(&rest[..end]);
                rest = &rest[end..];
            } else {
                rewritten.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
        rewritten
    }
}

fn starts_with_path(text: &str, inside: &str) -> bool {
    !inside.is_empty()
        && text.strip_prefix(inside).is_some_and(|after| {
            after
                .chars()
                .next()
                .is_none_or(|next| next == '/' || !is_path_character(next))
        })
}

fn is_path_character(character: char) -> bool {
    character.is_alphanumeric() || "/._-@+~".contains(character)
}

#[cfg(test)]
mod tests {
    use super::Mapping;

    #[test]
    fn rewrite_replaces_only_paths_at_or_below_a_mount() {
        let mut mapping = Mapping::default();
        mapping.insert("/config", "/r/v/config".into());
        mapping.insert("/config/base/", "/r/v/base".into());
        mapping.insert("/dev/termination-log", "/r/t".into());

        for (case, text, expected) in [
            (
                "flag",
                "--out=/config/stellar-core.cfg",
                "--out=/r/v/config/stellar-core.cfg",
            ),
            ("mount itself", "/config", "/r/v/config"),
            ("trailing slash", "/config/", "/r/v/config/"),
            ("nested mount", "/config/base/x", "/r/v/base/x"),
            (
                "longer name than the nested mount",
                "/config/based",
                "/r/v/config/based",
            ),
            ("longer name than the mount", "/configuration", "/configuration"),
            ("inside another path", "/etc/config/x", "/etc/config/x"),
            ("relative path", "x/config", "x/config"),
            (
                "several paths",
                "a=/config/a,b=/config/b:/config",
                "a=/r/v/config/a,b=/r/v/config/b:/r/v/config",
            ),
            (
                "shell script",
                "cp /config/base/a '/config/b'; echo > /dev/termination-log",
                "cp /r/v/base/a '/r/v/config/b'; echo > /r/t",
            ),
            ("non-ASCII text", "--é=/config/é", "--é=/r/v/config/é"),
            ("empty text", "", ""),
        ] {
            assert_eq!(mapping.rewrite(text), expected, "{case}");
        }
    }

    #[test]
    fn rewrite_does_not_map_its_own_replacements_again() {
        let mut mapping = Mapping::default();
        mapping.insert("/a", "/b/a".into());
        mapping.insert("/b", "/c".into());

        assert_eq!(mapping.rewrite("/a/a /b/x"), "/b/a/a /c/x");
    }
}
