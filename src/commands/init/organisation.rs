//! Renders the files for a new organisation on a public network, from `templates/organisation/`.
//!
//! The organisation has three validators, each in its own cluster. They share a kustomize base, and each has an overlay.

use serde_json::json;

use super::images::Images;
use super::template::{Values, indented, quote_for_shell};
use super::trust::{Trust, TrustError};
use super::write::{SECRETS, kustomizations, secrets_prefix, seed_file};
use crate::commands::check::placeholders::FILL_IN;
use crate::commands::manifests::NAMESPACE;
use crate::core_config::{self, ConfigError, QuorumSet, Seed};
use crate::crd::{StellarNodeSpec, default_peer_port};
use crate::util::text::plain;

/// SEP-1 limits a validator's alias in `stellar.toml` to 16 characters. Two are reserved for a suffix such as `-1`.
const MAX_ALIAS_LENGTH: usize = 14;

/// The values that go into the templates.
#[derive(Debug)]
pub(super) struct NewOrganisation {
    /// A random ID that marks these objects, so that the output of another `init` cannot overwrite them in a cluster.
    pub(super) id: String,
    pub(super) namespace: String,
    pub(super) network: String,
    pub(super) home_domain: String,
    pub(super) seeds: [Seed; 3],
    /// The other organisations to trust, or `None` to leave a placeholder for them.
    pub(super) trust: Option<Trust>,
    /// Whether the Secrets get a separate kustomization, which stays out of git.
    pub(super) is_gitops: bool,
    pub(super) images: Images,
}

impl NewOrganisation {
    /// Adds other organisations to the quorum set. Fails if stellar-core would reject the result.
    pub(super) fn set_trust(&mut self, trust: Trust) -> Result<(), TrustError> {
        if !trust.config.contains_key("VALIDATORS") {
            return Err(TrustError::NoOthers);
        }

        // A stellar.toml has no quorum settings that the user could correct, so that case gets different advice.
        let wrap_error = if trust.only_stellar_tomls {
            TrustError::OnlyStellarTomls
        } else {
            TrustError::Refused
        };
        self.trust = Some(trust);

        // The config is built only to validate the quorum set.
        let spec = self.spec().ok_or(ConfigError::NoValidator)?;
        core_config::base_config(&spec).map_err(wrap_error)?;
        Ok(())
    }

    /// Returns a minimal spec, with the fields that are needed to evaluate the quorum set.
    fn spec(&self) -> Option<StellarNodeSpec> {
        let spec = json!({
            "nodeType": "Validator",
            "network": self.network,
            "version": self.images.fill("{public.core.tag}"),
            "validatorConfig": { "homeDomain": self.home_domain, "quorumSet": self.quorum_set(), "knownPeers": self.peers() },
        });
        serde_json::from_value(spec).ok()
    }

    /// Returns a temporary quorum set for the first validator, if the regular set needs the other two. Without `trust`,
    /// the regular set is incomplete and cannot be evaluated.
    ///
    /// stellar-core sends no votes until it has caught up, so three new validators would otherwise wait for each other.
    fn first_start_quorum_set(&self) -> Option<String> {
        let trust = self.trust.as_ref()?;
        let [first, other_seeds @ ..] = &self.seeds;
        let set = QuorumSet::of_validator(&self.spec()?, first.public_key())?;

        let needs_others = set.is_blocked_by(&other_seeds.iter().map(Seed::public_key).collect());
        if !needs_others {
            return None;
        }
        Some(trust.quorum_set_for_sole_validator(&self.home_domain))
    }

    /// Returns the relative path and the content of each file.
    pub(super) fn files(&self) -> Vec<(String, String)> {
        let mut files = self.shared_files();

        for (number, seed) in self.numbered_seeds() {
            for (path, text) in self.overlay_files(&number, seed) {
                files.push((format!("cluster-{number}/{path}"), text));
            }
        }

        if let Some(set) = self.first_start_quorum_set() {
            for (name, template) in [
                ("kustomization", include_str!("templates/organisation/first-start.yaml")),
                ("validator", include_str!("templates/organisation/first-validator.yaml")),
            ] {
                let text = self.fill(template, &[("{quorum_set}", &indented(&set))]);
                files.push((format!("first-start/{name}.yaml"), text));
            }
        }

        files
    }

    fn shared_files(&self) -> Vec<(String, String)> {
        let quorum_set = indented(&self.quorum_set());
        let validators = self.for_each_validator(include_str!("templates/organisation/stellar-validator.toml"));
        let shared = [
            ("stellar.toml", include_str!("templates/organisation/stellar.toml")),
            (
                "base/kustomization.yaml",
                include_str!("templates/organisation/base.yaml"),
            ),
            (
                "base/references.yaml",
                include_str!("templates/organisation/references.yaml"),
            ),
            (
                "base/validator.yaml",
                include_str!("templates/organisation/validator.yaml"),
            ),
            ("base/peers.yaml", include_str!("templates/organisation/peers.yaml")),
        ];

        let keys = self.seeds.each_ref().map(|seed| format!("  \"{}\"", seed.public_key()));
        let extra_values = [
            ("{quorum_set}", &*quorum_set),
            ("{validators}", &validators),
            ("{keys}", &indented(&keys.join(",\n"))),
            ("{peers}", &json!(self.peers()).to_string()),
            ("{service}", "validator-peers"),
            ("{instance}", "validator"),
            ("{port}", &default_peer_port().to_string()),
        ];

        Vec::from(shared.map(|(path, template)| (path.to_owned(), self.fill(template, &extra_values))))
    }

    fn overlay_files(&self, number: &str, seed: &Seed) -> Vec<(String, String)> {
        let values = [("{number}", number)];
        let overlay = self.fill(include_str!("templates/organisation/overlay.yaml"), &values);
        let generators = self.fill(include_str!("templates/organisation/secrets.yaml"), &values);
        let validator = self.fill(include_str!("templates/organisation/own.yaml"), &values);
        let credentials = self.fill(include_str!("templates/organisation/archive.txt"), &values);

        let mut files = kustomizations(overlay, generators, self.is_gitops);
        files.push(("validator.yaml".to_owned(), validator));
        files.push((format!("{SECRETS}/archive.env"), credentials));
        files.push((format!("{SECRETS}/seed.env"), seed_file(seed)));
        files
    }

    /// Returns the instructions to print after the files are written.
    pub(super) fn next_steps(&self, directory: &str) -> String {
        let template = include_str!("templates/organisation/next.txt");
        let starts_alone = self.first_start_quorum_set().is_some();
        let conditions = [("first start", starts_alone), ("no first start", !starts_alone)];
        let notes = self.trust.iter().flat_map(|trust| &trust.notes);
        let notes: String = notes.map(|note| format!("\n  - {}", plain(note))).collect();
        self.fill_with_conditions(
            template,
            &conditions,
            &[("{directory}", &quote_for_shell(directory)), ("{notes}", &notes)],
        )
    }

    fn peers(&self) -> &[String] {
        self.trust.as_ref().map_or(&[], |trust| &trust.peers)
    }

    /// Returns the `quorumSet` for all three validators. They can share it because each pod leaves out its own entry.
    fn quorum_set(&self) -> String {
        let other_organisations = self.trust.as_ref().map_or_default(|trust| trust.config.to_string());
        let members = self.for_each_validator(include_str!("templates/organisation/quorum-validator.toml"));
        let template = include_str!("templates/organisation/quorum.toml");
        self.fill(
            template,
            &[("{others}", other_organisations.trim()), ("{validators}", &members)],
        )
    }

    fn numbered_seeds(&self) -> impl Iterator<Item = (String, &Seed)> {
        (1_u8..).map(|number| number.to_string()).zip(&self.seeds)
    }

    fn for_each_validator(&self, template: &str) -> String {
        let entries = self
            .numbered_seeds()
            .map(|(number, seed)| self.fill(template, &[("{number}", &number), ("{key}", seed.public_key())]));
        entries.collect::<Vec<_>>().join("\n").trim_end().to_owned()
    }

    fn fill(&self, template: &str, extra_values: &[(&str, &str)]) -> String {
        self.fill_with_conditions(template, &[], extra_values)
    }

    /// Renders a template. A line that ends with `#if NAME` is omitted if the condition `NAME` is false.
    fn fill_with_conditions(
        &self,
        template: &str,
        conditions: &[(&str, bool)],
        extra_values: &[(&str, &str)],
    ) -> String {
        let name = self.home_domain.replace('.', "-");
        let alias: String = name.chars().take(MAX_ALIAS_LENGTH).collect();
        // A trial on testnet gets its own host names and archive paths, so that those for mainnet stay free.
        let is_testnet = self.network == "testnet";
        let subdomain = if is_testnet { "testnet." } else { "" };
        let archives = if is_testnet { "testnet/" } else { "" };

        let placeholders: [(&str, &str); _] = [
            ("{hosts}", &format!("{subdomain}{}", self.home_domain)),
            ("{archives}", archives),
            ("{id}", &self.id),
            ("{secrets}", &secrets_prefix(self.is_gitops)),
            ("{namespace}", &self.namespace),
            ("{network}", &self.network),
            ("{domain}", &self.home_domain),
            ("{name}", &name),
            ("{alias}", alias.trim_end_matches('-')),
            ("{fill_in}", FILL_IN),
        ];

        // Unless the `--trust` files assign a quality to this home domain, the template adds a `[[HOME_DOMAINS]]` entry.
        let has_quality = self
            .trust
            .as_ref()
            .is_some_and(|trust| trust.has_quality_for(&self.home_domain));
        let common_conditions = [
            ("namespace", self.namespace != NAMESPACE),
            ("gitops", self.is_gitops),
            ("no gitops", !self.is_gitops),
            ("trust", self.trust.is_some()),
            ("no trust", self.trust.is_none()),
            ("mainnet", !is_testnet),
            ("testnet", is_testnet),
            ("peers", !self.peers().is_empty()),
            ("unrated", !has_quality),
        ];

        let values = Values {
            images: &self.images,
            conditions: &[&common_conditions[..], conditions].concat(),
            validators: &[],
            placeholders: &[&placeholders[..], extra_values].concat(),
        };
        values.fill(template)
    }
}
