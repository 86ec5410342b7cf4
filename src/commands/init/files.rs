//! The files of a new network, filled in from `templates`. Pure.
//!
//! A line of a template that ends with `#if NAME` is written only for such a network. A line with `{validator}` is written
//! for each validator.

use crate::commands::manifests::NAMESPACE;
use crate::core_config::Seed;
use crate::labels;

/// The directory of the files that only their owner may read.
pub(super) const SECRETS: &str = "secrets";

/// All that differs between two networks.
#[derive(Debug)]
pub(super) struct NewNetwork {
    pub(super) namespace: String,
    pub(super) passphrase: String,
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
            ("validators.yaml", &validators),
            ("every-validator.yaml", include_str!("templates/every-validator.yaml")),
            ("rpc.yaml", include_str!("templates/rpc.yaml")),
            ("friendbot.yaml", include_str!("templates/friendbot.yaml")),
            ("secrets/friendbot.cfg", include_str!("templates/friendbot.cfg")),
        ];
        // First, so that git never sees a secret.
        let mut files = vec![(format!("{SECRETS}/.gitignore"), "*\n".to_owned())];
        if let Some(password) = &self.password {
            templates.push(("horizon.yaml", include_str!("templates/horizon.yaml")));
            templates.push(("postgres.yaml", include_str!("templates/postgres.yaml")));
            let url = format!("postgres://horizon:{password}@postgres/horizon?sslmode=disable");
            let variables = format!("POSTGRES_PASSWORD={password}\n{}={url}\n", labels::DATABASE_URL_KEY);
            files.push((format!("{SECRETS}/horizon-database.env"), variables));
        }
        files.extend(
            templates
                .into_iter()
                .map(|(path, template)| (path.to_owned(), self.fill(template))),
        );
        files.extend(self.validators().zip(&self.seeds).map(|(name, seed)| {
            (
                format!("{SECRETS}/{name}.env"),
                format!("{}={}\n", labels::SEED_KEY, seed.expose()),
            )
        }));
        files
    }

    /// What to do next. `directory` is quoted for a shell.
    pub(super) fn next_steps(&self, directory: &str) -> String {
        self.fill(include_str!("templates/next.txt"))
            .replace("{directory}", directory)
    }

    fn validators(&self) -> impl Iterator<Item = String> {
        (1..=self.seeds.len()).map(|number| format!("validator-{number}"))
    }

    fn fill(&self, template: &str) -> String {
        let mut text = String::new();
        for line in template.lines() {
            let (line, condition) = line.split_once(" #if ").unwrap_or((line, ""));
            if line.contains("{validator}") {
                text.extend(self.validators().map(|name| line.replace("{validator}", &name) + "\n"));
            } else if self.has(condition) {
                text.extend([line, "\n"]);
            }
        }
        text.replace("{namespace}", &self.namespace)
            .replace("{passphrase}", &self.passphrase)
            .replace("{root}", self.root.expose())
            .replace("{retention}", if self.is_throwaway { "Delete" } else { "Retain" })
    }

    fn has(&self, condition: &str) -> bool {
        match condition {
            "horizon" => self.password.is_some(),
            "throwaway" => self.is_throwaway,
            "lasting" => !self.is_throwaway,
            "namespace" => self.namespace != NAMESPACE,
            _ => true,
        }
    }
}
