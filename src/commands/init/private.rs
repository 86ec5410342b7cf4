//! Renders the files for a new private network, from `templates/private/`.
//!
//! The network has validators, Stellar RPC and friendbot (a service that funds test accounts), and optionally Horizon
//! with its database.

use super::images::Images;
use super::partners::Outcome;
use super::template::{Values, quote_for_shell, quote_for_yaml, quoted};
use super::write::{SECRETS, kustomizations, secrets_prefix, seed_file};
use crate::commands::manifests::NAMESPACE;
use crate::core_config::Seed;
use crate::core_config::upgrades::simulation_warning;
use crate::crd::{BackupUrl, Network};
use crate::labels;

/// The values that go into the templates.
#[derive(Debug)]
pub(super) struct NewNetwork {
    /// A random ID that goes into immutable fields, such as the type of each Secret, so that the output of another
    /// `init` cannot overwrite these objects in a cluster, even if the passphrase is the same.
    pub(super) id: String,
    /// The start of each object's name: empty, or a name and `-`.
    pub(super) prefix: String,
    pub(super) namespace: String,
    pub(super) passphrase: String,
    /// The protocol version to vote for, or `None` for the newest.
    pub(super) protocol: Option<u32>,
    pub(super) seeds: Vec<Seed>,
    pub(super) accounts: Accounts,
    /// The password of Horizon's database, or `None` if the network has no Horizon.
    pub(super) horizon_password: Option<String>,
    pub(super) backup: Option<BackupUrl>,
    /// Whether this is a network for tests, whose volumes are deleted together with its nodes.
    pub(super) is_throwaway: bool,
    /// Whether the Secrets get a separate kustomization, which stays out of git.
    pub(super) is_gitops: bool,
    pub(super) images: Images,
}

/// Who holds the network's lumens.
#[derive(Debug)]
pub(super) enum Accounts {
    /// The root account keeps them, and friendbot uses it. Its seed follows from the passphrase.
    OpenRoot { root: Seed },
    /// The validators move them to these new accounts, and lock the root.
    LockedRoot { treasury: Seed, friendbot: Seed },
    /// The ledger comes from a backup. The seeds of its accounts are unknown, so there is no friendbot.
    Restored,
    /// Other parties run the network already, and have the accounts.
    Joined,
}

impl Accounts {
    fn treasury(&self) -> Option<&Seed> {
        match self {
            Self::LockedRoot { treasury, .. } => Some(treasury),
            Self::OpenRoot { .. } | Self::Restored | Self::Joined => None,
        }
    }

    fn friendbot(&self) -> Option<&Seed> {
        match self {
            Self::OpenRoot { root: seed } | Self::LockedRoot { friendbot: seed, .. } => Some(seed),
            Self::Restored | Self::Joined => None,
        }
    }
}

impl NewNetwork {
    /// Returns the relative path and the content of each file.
    pub(super) fn files(&self) -> Vec<(String, String)> {
        let manifests = self.validator_names().zip(&self.seeds).map(|(name, seed)| {
            let template = include_str!("templates/private/validator.yaml");
            template
                .replace("{validator}", &name)
                .replace("{key}", seed.public_key())
        });
        let validators = manifests.collect::<Vec<_>>().join("---\n");

        let mut templates = vec![
            ("references.yaml", include_str!("templates/private/references.yaml")),
            ("validators.yaml", &validators),
            (
                "every-validator.yaml",
                include_str!("templates/private/every-validator.yaml"),
            ),
            ("rpc.yaml", include_str!("templates/private/rpc.yaml")),
        ];
        if self.accounts.friendbot().is_some() {
            templates.push(("friendbot.yaml", include_str!("templates/private/friendbot.yaml")));
            templates.push(("secrets/friendbot.cfg", include_str!("templates/private/friendbot.cfg")));
        }
        if self.backup.is_some() {
            templates.push(("secrets/backup.env", include_str!("templates/private/backup.txt")));
        }

        let mut files = kustomizations(
            self.fill(include_str!("templates/private/kustomization.yaml"), &[]),
            self.fill(include_str!("templates/private/secrets.yaml"), &[]),
            self.is_gitops,
        );
        if let Some(horizon_password) = &self.horizon_password {
            templates.push(("horizon.yaml", include_str!("templates/private/horizon.yaml")));
            templates.push(("postgres.yaml", include_str!("templates/private/postgres.yaml")));
            // The host is in Horizon's `PGHOST` instead, because kustomize cannot rename a host inside a Secret.
            let url = format!("postgres://horizon:{horizon_password}@/horizon?sslmode=disable");
            let variables = format!(
                "POSTGRES_PASSWORD={horizon_password}\n{}={url}\n",
                labels::DATABASE_URL_KEY
            );
            files.push((format!("{SECRETS}/horizon-database.env"), variables));
        }

        for (path, template) in templates {
            files.push((path.to_owned(), self.fill(template, &[])));
        }
        for (name, seed) in self.validator_names().zip(&self.seeds) {
            files.push((format!("{SECRETS}/{name}.env"), seed_file(seed)));
        }
        // No kustomization names this file, so the seed never reaches a cluster.
        if let Some(treasury) = self.accounts.treasury() {
            files.push((format!("{SECRETS}/treasury.seed"), format!("{}\n", treasury.expose())));
        }
        files
    }

    /// Returns the instructions to print after the files are written. `partners` is present if the network is shared.
    pub(super) fn next_steps(&self, directory: &str, partners: Option<&Outcome>) -> String {
        let directory = quote_for_shell(directory);
        let before_apply = partners.map(|outcome| outcome.before_apply(&directory));
        let steps = self.fill(
            include_str!("templates/private/next.txt"),
            &[
                ("{directory}", &directory),
                ("{partners}", &before_apply.unwrap_or_default()),
            ],
        );

        match partners {
            Some(outcome) => format!("{}\n\n{}", steps.trim_end(), outcome.after_apply(&directory)),
            None => steps,
        }
    }

    fn validator_names(&self) -> impl Iterator<Item = String> {
        (1..=self.seeds.len()).map(|number| format!("{}validator-{number}", self.prefix))
    }

    /// Returns the name of PostgreSQL's volume claim template.
    ///
    /// A StatefulSet takes over any PVC that has the name it expects, and a throwaway network then deletes it. So only
    /// lasting directories of one network share a name.
    fn database_claim(&self) -> String {
        if self.is_throwaway {
            format!("throwaway-{}", self.id)
        } else {
            format!("data-{}", Network::parse(&self.passphrase).short_hash())
        }
    }

    /// Returns `true` if the RPC image no longer has the contract runtime of the chosen protocol.
    fn is_rpc_too_new(&self) -> bool {
        match (self.images.private_tag("rpc"), self.protocol) {
            (Some(tag), Some(protocol)) => simulation_warning(tag, protocol).is_some(),
            _ => false,
        }
    }

    /// Renders a template. A line that ends with `#if NAME` is omitted if the condition `NAME` is false.
    fn fill(&self, template: &str, extra_values: &[(&str, &str)]) -> String {
        let protocol = self.protocol.map_or("Newest".to_owned(), |number| number.to_string());
        let (treasury, friendbot) = (self.accounts.treasury(), self.accounts.friendbot());
        let is_restore = matches!(self.accounts, Accounts::Restored);
        let is_joining = matches!(self.accounts, Accounts::Joined);
        let is_new = !is_restore && !is_joining;
        let placeholders: [(&str, &str); _] = [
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
            ("{backup}", &self.backup.as_ref().map_or_default(ToString::to_string)),
            ("{protocol}", &protocol),
            ("{validator_count}", &self.seeds.len().to_string()),
            ("{treasury_key}", treasury.map_or("", Seed::public_key)),
            ("{friendbot_key}", friendbot.map_or("", Seed::public_key)),
            ("{friendbot_seed}", friendbot.map_or("", Seed::expose)),
            ("{database_claim}", &self.database_claim()),
            ("{retention}", if self.is_throwaway { "Delete" } else { "Retain" }),
        ];

        let values = Values {
            images: &self.images,
            conditions: &[
                ("horizon", self.horizon_password.is_some()),
                ("throwaway", self.is_throwaway),
                ("backup", self.backup.is_some()),
                ("new backup", self.backup.is_some() && !is_restore),
                ("restore", is_restore),
                ("join", is_joining),
                ("no join", !is_joining),
                ("new", is_new),
                ("new throwaway", self.is_throwaway && is_new),
                ("new lasting", !self.is_throwaway && is_new),
                ("locked root", treasury.is_some()),
                ("open root", matches!(self.accounts, Accounts::OpenRoot { .. })),
                ("friendbot", friendbot.is_some()),
                ("no friendbot", friendbot.is_none()),
                ("images", friendbot.is_some() || self.horizon_password.is_some()),
                ("limits", is_new && self.prefix.is_empty()),
                ("named limits", is_new && !self.prefix.is_empty()),
                ("history", self.backup.is_some() || self.is_throwaway),
                ("lasting", !self.is_throwaway),
                ("pinned", self.protocol.is_some()),
                ("not pinned", self.protocol.is_none() && !is_joining),
                ("images too old", self.protocol > self.images.private_protocol()),
                ("rpc too new", self.is_rpc_too_new()),
                // Adds annotations that stop Argo CD and Flux from deleting the objects.
                ("kept", self.is_gitops && !self.is_throwaway),
                ("namespace", self.namespace != NAMESPACE),
                ("gitops", self.is_gitops),
                ("no gitops", !self.is_gitops),
                ("name", !self.prefix.is_empty()),
                ("no name", self.prefix.is_empty()),
            ],
            validators: &self.validator_names().collect::<Vec<_>>(),
            placeholders: &[&placeholders[..], extra_values].concat(),
        };
        values.fill(template)
    }
}
