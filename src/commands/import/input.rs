//! A text of the user, and errors that name a place in it.

use std::rc::Rc;

/// A file, or a text inside of one.
#[derive(Clone, Debug)]
pub(crate) struct Input {
    pub(crate) name: String,
    pub(crate) text: Rc<str>,
    /// The lines of the file before the text.
    pub(super) lines_before: usize,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum InputError {
    #[error("{file}, line {line}: {message}")]
    Line { file: String, line: usize, message: String },
    #[error("{file}: {message}")]
    File { file: String, message: String },
}

impl From<(String, String)> for Input {
    fn from((name, text): (String, String)) -> Self {
        // TOML knows neither the Ctrl-Z with which DOS ends a file, nor a lone CR.
        let text = text
            .trim_end_matches('\u{1a}')
            .replace("\r\n", "\n")
            .replace('\r', "\n");
        // A block that was copied from a page can have its fences.
        let lines = text
            .split_inclusive('\n')
            .map(|line| if line.starts_with("```") { "\n" } else { line });
        let text: String = lines.collect();
        Self {
            name,
            text: text.into(),
            lines_before: 0,
        }
    }
}

impl Input {
    pub(crate) fn error(&self, line: Option<usize>, message: impl Into<String>) -> InputError {
        let (file, message) = (self.name.clone(), message.into());
        match line {
            Some(line) => InputError::Line {
                file,
                line: self.lines_before + line,
                message,
            },
            None => InputError::File { file, message },
        }
    }

    /// Whether it is YAML or JSON, and not TOML, by its first line with content.
    pub(crate) fn is_yaml(&self) -> bool {
        let mut lines = self.text.lines().map(str::trim);
        let first = lines
            .find(|line| !line.is_empty() && !line.starts_with('#'))
            .unwrap_or_default();
        first.starts_with(['{', '-', '%']) || first.matches([':', '=', '[']).next() == Some(":")
    }

    /// The text of a field. Where it is a block of this file, its lines keep their numbers.
    pub(super) fn embedded(&self, what: &str, text: &str) -> Self {
        let [outer, inner] =
            [&*self.text, text.trim_end()].map(|text| text.lines().map(str::trim).collect::<Vec<_>>().join("\n"));
        match outer.split_once(&inner) {
            Some((before, _)) => Self {
                lines_before: before.matches('\n').count(),
                ..Self::from((self.name.clone(), text.to_owned()))
            },
            None => Self::from((format!("{}: {what}", self.name), text.to_owned())),
        }
    }

    /// The line of a field such as `spec.storage.size` in the object with this name, or of its nearest parent.
    pub(super) fn line_of_field(&self, object: &str, field: &str) -> Option<usize> {
        let bare = |line: &str| line.replace(['"', '\'', ',', ' '], "");
        let mut lines = (1..).zip(self.text.lines().map(bare));
        let (mut found, _) = lines.find(|(_, line)| line.strip_prefix("name:") == Some(object))?;
        for part in field.split(['.', '[']) {
            let mut of_object = lines.by_ref().take_while(|(_, line)| !line.contains("apiVersion:"));
            match of_object.find(|(_, line)| line.split(':').next() == Some(part)) {
                Some((number, _)) => found = number,
                None => break,
            }
        }
        Some(found)
    }
}
