//! The files of a new network, filled in from `templates`. Pure.
//!
//! A line of a template that ends with `#if NAME` is written only for such a network. A line with `{validator}` is written
//! for each validator.

use serde_json::Value;

use crate::commands::manifests::NAMESPACE;
use crate::core_config::Seed;
use crate::labels;

/// The directory of the files that only their owner may read.
pub(super) const SECRETS: &str = "secrets";

/// All that differs between two networks.
#[derive(Debug)]
pub(super) struct NewNetwork {
    /// Tells it from a network with the same names, even with the same passphrase.
    pub(super) id: String,
    /// The start of each object's name: empty, or a name and `-`.
    pub(super) prefix: String,
    pub(super) namespace: String,
    pub(super) passphrase: String,
    /// `None` for the newest.
    pub(super) protocol: Option<u16>,
    pub(super) seeds: Vec<Seed>,
    pub(super) root: Seed,
    /// That of Horizon's database; `None` without Horizon.
    pub(super) password: Option<String>,
    pub(super) is_throwaway: bool,
}

impl NewNetwork {
    /// Path and content of each file.
    pub(super) fn files(&self) -> Vec<(String, String)> {
        let validators = self
            .validators()
            .map(|name| include_str!("templates/validator.yaml").replace("{validator}", &name));
        let validators = validators.collect::<Vec<_>>().join("---\n");
        let mut templates = vec![
            ("kustomization.yaml", include_str!("templates/kustomization.yaml")),
            ("references.yaml", include_str!("templates/references.yaml")),
            ("validators.yaml", &validators),
            ("every-validator.yaml", include_str!("templates/every-validator.yaml")),
            ("rpc.yaml", include_str!("templates/rpc.yaml")),
            ("friendbot.yaml", include_str!("templates/friendbot.yaml")),
            ("secrets/friendbot.cfg", include_str!("templates/friendbot.cfg")),
        ];
        // It protects a copy of the directory `secrets` alone. It ignores itself, so a clone lacks it.
        let mut files = vec![(format!("{SECRETS}/.gitignore"), "*\n".to_owned())];
        if let Some(password) = &self.password {
            templates.push(("horizon.yaml", include_str!("templates/horizon.yaml")));
            templates.push(("postgres.yaml", include_str!("templates/postgres.yaml")));
            let url = format!("postgres://horizon:{password}@/horizon?sslmode=disable");
            let variables = format!("POSTGRES_PASSWORD={password}\n{}={url}\n", labels::DATABASE_URL_KEY);
            files.push((format!("{SECRETS}/horizon-database.env"), variables));
        }
        files.extend(
            templates
                .into_iter()
                .map(|(path, template)| (path.to_owned(), self.fill(template, &[]))),
        );
        files.extend(self.validators().zip(&self.seeds).map(|(name, seed)| {
            (
                format!("{SECRETS}/{name}.env"),
                format!("{}={}\n", labels::SEED_KEY, seed.expose()),
            )
        }));
        files
    }

    /// What to do next.
    pub(super) fn next_steps(&self, directory: &str) -> String {
        self.fill(
            include_str!("templates/next.txt"),
            &[("{directory}", &for_shell(directory))],
        )
    }

    fn validators(&self) -> impl Iterator<Item = String> {
        (1..=self.seeds.len()).map(|number| format!("{}validator-{number}", self.prefix))
    }

    fn fill(&self, template: &str, more: &[(&str, &str)]) -> String {
        let mut text = String::new();
        for line in template.lines() {
            let (line, condition) = line.split_once(" #if ").unwrap_or((line, ""));
            if line.contains("{validator}") {
                text.extend(self.validators().map(|name| line.replace("{validator}", &name) + "\n"));
            } else if self.has(condition) {
                text.extend([line, "\n"]);
            }
        }
        let protocol = self.protocol.map_or("Newest".to_owned(), |number| number.to_string());
        let values: [(&str, &str); _] = [
            ("{id}", &self.id),
            ("{prefix}", &self.prefix),
            (
                "{group}",
                &format!("{}{}", self.prefix, labels::DEFAULT_PEERS_CONFIG_MAP),
            ),
            ("{namespace}", &self.namespace),
            ("{passphrase_yaml}", &for_yaml(&self.passphrase)),
            ("{passphrase_toml}", &quoted(&self.passphrase)),
            ("{passphrase_shell}", &for_shell(&self.passphrase)),
            ("{protocol}", &protocol),
            ("{root}", self.root.expose()),
            ("{retention}", if self.is_throwaway { "Delete" } else { "Retain" }),
        ];
        substitute(&text, &[&values[..], more].concat())
    }

    fn has(&self, condition: &str) -> bool {
        match condition {
            "horizon" => self.password.is_some(),
            "throwaway" => self.is_throwaway,
            "lasting" => !self.is_throwaway,
            "namespace" => self.namespace != NAMESPACE,
            "name" => !self.prefix.is_empty(),
            "no name" => self.prefix.is_empty(),
            _ => true,
        }
    }
}

/// Replaces the placeholders in one pass, so that a user's `{root}` stays text.
fn substitute(text: &str, values: &[(&str, &str)]) -> String {
    let pieces = text.split_inclusive('}').flat_map(|piece| {
        let found = values
            .iter()
            .find_map(|&(name, value)| Some([piece.strip_suffix(name)?, value]));
        found.unwrap_or([piece, ""])
    });
    pieces.collect()
}

/// A string of JSON, which is also one of YAML and of TOML.
fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

/// A passphrase of the usual form, `Words ; 2026`, needs no quotes.
fn for_yaml(text: &str) -> String {
    let is_plain =
        |word: &str| !word.is_empty() && word.chars().all(|sign| sign.is_ascii_alphanumeric() || sign == ';');
    match text.contains(';') && text.split(' ').all(is_plain) {
        true => text.to_owned(),
        false => quoted(text),
    }
}

/// A text as one word of a shell.
fn for_shell(text: &str) -> String {
    match text
        .chars()
        .all(|sign| sign.is_ascii_alphanumeric() || "/._-".contains(sign))
    {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}
