//! The files of a new organisation on a public network: a base, and an overlay for each of three clusters. Pure.

use serde_json::json;

use super::images::Images;
use super::template::{Values, quote_for_shell};
use super::trust::{Trust, TrustError};
use super::write::{SECRETS, kustomizations, secrets_prefix, seed_file};
use crate::commands::check::placeholders::FILL_IN;
use crate::commands::manifests::NAMESPACE;
use crate::core_config::{self, ConfigError, QuorumSet, Seed};
use crate::crd::{StellarNodeSpec, default_peer_port};
use crate::util::text::plain;

/// SEP-1 allows an alias of 16 characters, and a validator's number takes two.
const MAX_ALIAS_LENGTH: usize = 14;

/// All that differs between two organisations.
#[derive(Debug)]
pub(super) struct NewOrganisation {
    /// Tells it from a directory with the same names.
    pub(super) id: String,
    pub(super) namespace: String,
    pub(super) network: String,
    pub(super) home_domain: String,
    pub(super) seeds: [Seed; 3],
    /// `None` if that is left to fill in.
    pub(super) trust: Option<Trust>,
    /// Whether its Secrets are a kustomization of their own.
    pub(super) is_gitops: bool,
    pub(super) images: Images,
}

impl NewOrganisation {
    /// Adds others to the quorum set. Fails if stellar-core would refuse the result.
    pub(super) fn trust(&mut self, trust: Trust) -> Result<(), TrustError> {
        if !trust.config.contains_key("VALIDATORS") {
            return Err(TrustError::NoOthers);
        }
        let refused = if trust.only_stellar_tomls {
            TrustError::OnlyPublished
        } else {
            TrustError::Refused
        };
        self.trust = Some(trust);
        core_config::base_config(&self.spec().ok_or(ConfigError::NoValidator)?).map_err(refused)?;
        Ok(())
    }

    /// The part of the base that decides the quorum set.
    fn spec(&self) -> Option<StellarNodeSpec> {
        let spec = json!({
            "nodeType": "Validator",
            "network": self.network,
            "version": self.images.fill("{public.core.tag}"),
            "validatorConfig": { "homeDomain": self.home_domain, "quorumSet": self.quorum_set(), "knownPeers": self.peers() },
        });
        serde_json::from_value(spec).ok()
    }

    /// The set with which the first validator catches up; `None` if it can do so with that of the base. A stellar-core
    /// that has not caught up sends no votes, so it cannot help another that needs it.
    fn first_set(&self) -> Option<String> {
        let (trust, [first, others @ ..]) = (self.trust.as_ref()?, &self.seeds);
        let set = QuorumSet::of_validator(&self.spec()?, first.public_key())?;
        let is_blocked = set.is_blocked_by(&others.iter().map(Seed::public_key).collect());
        is_blocked.then(|| trust.quorum_set_for_sole_validator(&self.home_domain))
    }

    /// Path and content of each file.
    pub(super) fn files(&self) -> Vec<(String, String)> {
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
        let more = [
            ("{quorum_set}", &*quorum_set),
            ("{validators}", &validators),
            ("{keys}", &indented(&keys.join(",\n"))),
            ("{peers}", &json!(self.peers()).to_string()),
            ("{service}", "validator-peers"),
            ("{instance}", "validator"),
            ("{port}", &default_peer_port().to_string()),
        ];
        let mut files = Vec::from(shared.map(|(path, template)| (path.to_owned(), self.fill(template, &more))));
        for (number, seed) in self.numbered() {
            let fill = |template| self.fill(template, &[("{number}", &number)]);
            let own = [
                (
                    "validator.yaml".to_owned(),
                    fill(include_str!("templates/organisation/own.yaml")),
                ),
                (
                    format!("{SECRETS}/archive.env"),
                    fill(include_str!("templates/organisation/archive.txt")),
                ),
                (format!("{SECRETS}/seed.env"), seed_file(seed)),
            ];
            let overlay = kustomizations(
                fill(include_str!("templates/organisation/overlay.yaml")),
                fill(include_str!("templates/organisation/secrets.yaml")),
                self.is_gitops,
            );
            let own = overlay.into_iter().chain(own);
            files.extend(own.map(|(path, text)| (format!("cluster-{number}/{path}"), text)));
        }
        if let Some(set) = self.first_set() {
            let first = [
                ("kustomization", include_str!("templates/organisation/first-start.yaml")),
                ("validator", include_str!("templates/organisation/first-validator.yaml")),
            ];
            let fill = |template| self.fill(template, &[("{quorum_set}", &indented(&set))]);
            files.extend(first.map(|(name, template)| (format!("first-start/{name}.yaml"), fill(template))));
        }
        files
    }

    /// What to do next.
    pub(super) fn next_steps(&self, directory: &str) -> String {
        let template = include_str!("templates/organisation/next.txt");
        let starts_alone = self.first_set().is_some();
        let conditions = [("first start", starts_alone), ("no first start", !starts_alone)];
        let notes = self.trust.iter().flat_map(|trust| &trust.notes);
        let notes: String = notes.map(|note| format!("\n  - {}", plain(note))).collect();
        self.fill_if(
            template,
            &conditions,
            &[("{directory}", &quote_for_shell(directory)), ("{notes}", &notes)],
        )
    }

    fn peers(&self) -> &[String] {
        self.trust.as_ref().map_or(&[], |trust| &trust.peers)
    }

    /// One text serves all three, because each pod leaves out its own entry.
    fn quorum_set(&self) -> String {
        let others = self
            .trust
            .as_ref()
            .map(|trust| trust.config.to_string())
            .unwrap_or_default();
        let own = self.for_each_validator(include_str!("templates/organisation/quorum-validator.toml"));
        let template = include_str!("templates/organisation/quorum.toml");
        self.fill(template, &[("{others}", others.trim()), ("{validators}", &own)])
    }

    fn numbered(&self) -> impl Iterator<Item = (String, &Seed)> {
        (1_u8..).map(|number| number.to_string()).zip(&self.seeds)
    }

    fn for_each_validator(&self, template: &str) -> String {
        let entries = self
            .numbered()
            .map(|(number, seed)| self.fill(template, &[("{number}", &number), ("{key}", seed.public_key())]));
        entries.collect::<Vec<_>>().join("\n").trim_end().to_owned()
    }

    fn fill(&self, template: &str, more: &[(&str, &str)]) -> String {
        self.fill_if(template, &[], more)
    }

    fn fill_if(&self, template: &str, conditions: &[(&str, bool)], more: &[(&str, &str)]) -> String {
        let name = self.home_domain.replace('.', "-");
        let alias: String = name.chars().take(MAX_ALIAS_LENGTH).collect();
        // A trial on testnet must leave the names and the archives of mainnet free.
        let is_testnet = self.network == "testnet";
        let (subdomain, archives) = if is_testnet { ("testnet.", "testnet/") } else { ("", "") };
        let texts: [(&str, &str); _] = [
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
        let is_rated = self
            .trust
            .as_ref()
            .is_some_and(|trust| trust.has_quality_for(&self.home_domain));
        let always = [
            ("namespace", self.namespace != NAMESPACE),
            ("gitops", self.is_gitops),
            ("no gitops", !self.is_gitops),
            ("trust", self.trust.is_some()),
            ("no trust", self.trust.is_none()),
            ("mainnet", !is_testnet),
            ("testnet", is_testnet),
            ("peers", !self.peers().is_empty()),
            ("unrated", !is_rated),
        ];
        let values = Values {
            images: &self.images,
            conditions: &[&always[..], conditions].concat(),
            validators: &[],
            placeholders: &[&texts[..], more].concat(),
        };
        values.fill(template)
    }
}

/// A text as the block of `quorumSet`.
fn indented(text: &str) -> String {
    let indent = |line: &str| format!("      {line}").trim_end().to_owned();
    text.lines().map(indent).collect::<Vec<_>>().join("\n")
}
