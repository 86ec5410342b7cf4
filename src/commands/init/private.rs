//! The files of a new private network. Pure.

use super::images::Images;
use super::template::{Values, quote_for_shell, quote_for_yaml, quoted};
use super::write::{SECRETS, kustomizations, secrets_prefix, seed_file};
use crate::commands::manifests::NAMESPACE;
use crate::core_config::Seed;
use crate::crd::BackupUrl;
use crate::labels;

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
    pub(super) backup: Option<BackupUrl>,
    pub(super) is_throwaway: bool,
    /// Whether its Secrets are a kustomization of their own.
    pub(super) is_gitops: bool,
    pub(super) images: Images,
}

impl NewNetwork {
    /// Path and content of each file.
    pub(super) fn files(&self) -> Vec<(String, String)> {
        let validators = self.validators().zip(&self.seeds).map(|(name, seed)| {
            let template = include_str!("templates/private/validator.yaml");
            template
                .replace("{validator}", &name)
                .replace("{key}", seed.public_key())
        });
        let validators = validators.collect::<Vec<_>>().join("---\n");
        let mut templates = vec![
            ("references.yaml", include_str!("templates/private/references.yaml")),
            ("validators.yaml", &validators),
            (
                "every-validator.yaml",
                include_str!("templates/private/every-validator.yaml"),
            ),
            ("rpc.yaml", include_str!("templates/private/rpc.yaml")),
            ("friendbot.yaml", include_str!("templates/private/friendbot.yaml")),
            ("secrets/friendbot.cfg", include_str!("templates/private/friendbot.cfg")),
        ];
        if self.backup.is_some() {
            templates.push(("secrets/backup.env", include_str!("templates/private/backup.txt")));
        }
        let mut files = kustomizations(
            self.fill(include_str!("templates/private/kustomization.yaml"), &[]),
            self.fill(include_str!("templates/private/secrets.yaml"), &[]),
            self.is_gitops,
        );
        if let Some(password) = &self.password {
            templates.push(("horizon.yaml", include_str!("templates/private/horizon.yaml")));
            templates.push(("postgres.yaml", include_str!("templates/private/postgres.yaml")));
            let url = format!("postgres://horizon:{password}@/horizon?sslmode=disable");
            let variables = format!("POSTGRES_PASSWORD={password}\n{}={url}\n", labels::DATABASE_URL_KEY);
            files.push((format!("{SECRETS}/horizon-database.env"), variables));
        }
        files.extend(
            templates
                .into_iter()
                .map(|(path, template)| (path.to_owned(), self.fill(template, &[]))),
        );
        let seeds = self.validators().zip(&self.seeds);
        files.extend(seeds.map(|(name, seed)| (format!("{SECRETS}/{name}.env"), seed_file(seed))));
        files
    }

    /// What to do next.
    pub(super) fn next_steps(&self, directory: &str) -> String {
        self.fill(
            include_str!("templates/private/next.txt"),
            &[("{directory}", &quote_for_shell(directory))],
        )
    }

    fn validators(&self) -> impl Iterator<Item = String> {
        (1..=self.seeds.len()).map(|number| format!("{}validator-{number}", self.prefix))
    }

    fn fill(&self, template: &str, more: &[(&str, &str)]) -> String {
        let protocol = self.protocol.map_or("Newest".to_owned(), |number| number.to_string());
        let texts: [(&str, &str); _] = [
            ("{id}", &self.id),
            ("{secrets}", &secrets_prefix(self.is_gitops)),
            ("{prefix}", &self.prefix),
            ("{name}", self.prefix.trim_end_matches('-')),
            (
                "{group}",
                &format!("{}{}", self.prefix, labels::DEFAULT_PEERS_CONFIG_MAP),
            ),
            ("{namespace}", &self.namespace),
            ("{passphrase_yaml}", &quote_for_yaml(&self.passphrase)),
            ("{passphrase_toml}", &quoted(&self.passphrase)),
            ("{passphrase_shell}", &quote_for_shell(&self.passphrase)),
            (
                "{backup}",
                &self.backup.as_ref().map(ToString::to_string).unwrap_or_default(),
            ),
            ("{protocol}", &protocol),
            ("{root}", self.root.expose()),
            ("{retention}", if self.is_throwaway { "Delete" } else { "Retain" }),
        ];
        let values = Values {
            images: &self.images,
            conditions: &[
                ("horizon", self.password.is_some()),
                ("throwaway", self.is_throwaway),
                ("backup", self.backup.is_some()),
                ("history", self.backup.is_some() || self.is_throwaway),
                ("lasting", !self.is_throwaway),
                ("kept", self.is_gitops && !self.is_throwaway),
                ("namespace", self.namespace != NAMESPACE),
                ("gitops", self.is_gitops),
                ("no gitops", !self.is_gitops),
                ("name", !self.prefix.is_empty()),
                ("no name", self.prefix.is_empty()),
            ],
            validators: &self.validators().collect::<Vec<_>>(),
            placeholders: &[&texts[..], more].concat(),
        };
        values.fill(template)
    }
}
