//! Compares validators that run in different clusters or namespaces, which no webhook sees together.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{QUORUM_SET, SourceObject, seeds};
use crate::admission::rules::exclusivity_archives::destination;
use crate::admission::validate::Verdict;
use crate::core_config;
use crate::crd::{Network, StellarNode, ValidatorConfig};
use crate::kubernetes::field_error::FieldError;
use crate::labels;

/// A validator among the manifests that is not suspended.
struct Validator<'a> {
    source: &'a SourceObject<'a>,
    network: Network,
    config: ValidatorConfig,
    /// Its public key, if its Secret is among the manifests.
    key: Option<String>,
    /// The `[[VALIDATORS]]` of its own home domain in its quorum set.
    listed: Vec<Member>,
    /// The commands that write its archives.
    puts: Vec<String>,
    has_peer: bool,
}

#[derive(serde::Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
struct Member {
    home_domain: String,
    public_key: String,
    address: Option<String>,
    history: Option<String>,
}

/// What the comparison finds, for each object in its order.
pub(super) fn verdicts(objects: &[SourceObject<'_>]) -> Vec<Verdict> {
    let validators: Vec<_> = objects.iter().map(|source| Validator::of(source, objects)).collect();
    let verdict = |own: &Validator<'_>| {
        let mut verdict = Verdict::default();
        own.check_declared_key(&mut verdict);
        own.check_entries(&mut verdict);
        own.check_peers(validators.iter().flatten(), &mut verdict);
        let others = validators.iter().flatten();
        for other in others.filter(|other| !std::ptr::eq(own.source, other.source)) {
            own.compare(other, &mut verdict);
        }
        verdict
    };
    let verdicts = validators.iter().map(|own| own.as_ref().map(verdict));
    verdicts.map(Option::unwrap_or_default).collect()
}

impl<'a> Validator<'a> {
    fn of(source: &'a SourceObject<'a>, objects: &[SourceObject<'_>]) -> Option<Self> {
        let node: StellarNode = source.node().filter(|node| !node.spec.suspended)?;
        let config = node.spec.validator_config?;
        let archives = core_config::writable_archives(config.history.as_ref(), config.core_config.as_deref());
        Some(Self {
            source,
            network: Network::parse(&node.spec.network),
            key: seeds::public_key(source, &config, objects).and_then(Result::ok),
            listed: members(&config).unwrap_or_default(),
            puts: archives.into_iter().map(|(_, commands)| commands.put).collect(),
            has_peer: !core_config::pitfalls::has_no_configured_peers(&config),
            config,
        })
    }

    fn metadata(&self, field: &str) -> &Value {
        &self.source.object["metadata"][field]
    }

    fn check_declared_key(&self, verdict: &mut Verdict) {
        let declared = self.metadata("annotations")[labels::PUBLIC_KEY].as_str();
        if let Some((_, key)) = declared
            .zip(self.key.as_ref())
            .filter(|(declared, key)| declared.trim() != *key)
        {
            verdict.warnings.push(format!(
                "metadata.annotations: {} is not the key of its seed: write {key}, or delete the annotation",
                labels::PUBLIC_KEY
            ));
        }
    }

    fn check_entries(&self, verdict: &mut Verdict) {
        let addresses = self.listed.iter().filter_map(|member| member.address.as_deref());
        let archives = self.listed.iter().filter_map(|member| member.history.as_deref());
        for (key, repeats) in [("ADDRESS", repeats(addresses)), ("HISTORY", repeats(archives))] {
            if repeats {
                verdict.warnings.push(format!(
                    "{QUORUM_SET}: two validators of its home domain have the same {key}: give each its own"
                ));
            }
        }
        let is_own = |member: &&Member| Some(&member.public_key) == self.key.as_ref();
        let promises_archive = self.listed.iter().filter(is_own).any(|own| own.history.is_some());
        if promises_archive && core_config::published(&self.config, &self.network).is_empty() {
            verdict.warnings.push(
                "spec.validatorConfig.history: its entry in VALIDATORS names an archive, and it publishes none: write \
                 publish: Commands, with the commands"
                    .to_owned(),
            );
        }
    }

    fn compare(&self, other: &Self, verdict: &mut Verdict) {
        let name = format!("validator {} in {}", other.metadata("name"), other.source.file);
        // The webhook's rules have compared the references and archives of these two.
        let are_neighbours = self.metadata("namespace") == other.metadata("namespace")
            && self.metadata("name") != other.metadata("name");
        let shares_secret = are_neighbours && self.config.seed_source() == other.config.seed_source();
        let shares_network = self.network == other.network;
        if shares_network && self.key.is_some() && self.key == other.key && !shares_secret {
            verdict.errors.push(FieldError::duplicate(
                "spec.validatorConfig.seedSecretRef",
                format!("{name} has the same seed, and two nodes with one seed harm consensus: give each its own"),
            ));
        }
        if self.config.home_domain.is_none() || self.config.home_domain != other.config.home_domain {
            return;
        }
        if !are_neighbours && self.archives().any(|own| other.archives().any(|theirs| own == theirs)) {
            verdict.errors.push(FieldError::duplicate(
                "spec.validatorConfig.history.commands.put",
                format!(
                    "{name} writes to the same archive, and two publishers can lose history: give each its own path"
                ),
            ));
        }
        if !shares_network {
            if self.places().any(|own| other.places().any(|theirs| own == theirs)) {
                verdict.warnings.push(format!(
                    "{QUORUM_SET}: {name} is on {}, and lists the same ADDRESS or HISTORY in their home domain: give each \
                     network its own",
                    other.network.display_name()
                ));
            }
        } else if let Some(missing) = self.misses(other) {
            verdict.warnings.push(format!(
                "{QUORUM_SET}: it lacks {missing}, which {name} runs or lists in their home domain: list the same \
                 VALIDATORS of it in both, with the public keys of their seeds"
            ));
        }
    }

    /// The addresses and archives of its organisation.
    fn places(&self) -> impl Iterator<Item = &String> {
        let all = self.listed.iter().flat_map(|member| [&member.address, &member.history]);
        all.flatten().filter(|place| !place.is_empty())
    }

    /// A validator of a public network needs a peer outside of its group, or another validator of its group with one.
    fn check_peers<'b>(&self, mut all: impl Iterator<Item = &'b Self>, verdict: &mut Verdict)
    where
        'a: 'b,
    {
        let is_in_group = |other: &Self| {
            other.network == self.network
                && other.metadata("namespace") == self.metadata("namespace")
                && other.config.known_peers_config_map() == self.config.known_peers_config_map()
        };
        if !self.network.is_private() && !all.any(|other| other.has_peer && is_in_group(other)) {
            verdict.warnings.push(format!(
                "spec.validatorConfig.knownPeers: absent, and no validator of another organisation has an ADDRESS, so it \
                 has nobody to dial on {}: write one of the two",
                self.network.display_name()
            ));
        }
    }

    fn archives(&self) -> impl Iterator<Item = Vec<&str>> {
        self.puts.iter().filter_map(|put| destination(put))
    }

    /// The keys that it counts to its organisation.
    fn members(&self) -> BTreeSet<&str> {
        let listed = self.listed.iter().map(|member| member.public_key.as_str());
        listed.chain(self.key.as_deref()).collect()
    }

    /// The keys that the other counts to their organisation, and this one does not.
    fn misses(&self, other: &Self) -> Option<String> {
        // A set without its own organisation says nothing about the members.
        if self.listed.is_empty() {
            return None;
        }
        let missing: Vec<&str> = other.members().difference(&self.members()).copied().collect();
        // A set need not list its own validator, so one of them may be the unknown own key.
        (missing.len() > usize::from(self.key.is_none())).then(|| missing.join(" and "))
    }
}

fn members(config: &ValidatorConfig) -> Option<Vec<Member>> {
    let mut set = core_config::parse_untrusted("quorumSet", config.quorum_set.as_ref()?).ok()?;
    let mut members: Vec<Member> = set.remove("VALIDATORS")?.try_into().ok()?;
    members.retain(|member| Some(&member.home_domain) == config.home_domain.as_ref());
    Some(members)
}

fn repeats<'a>(mut texts: impl Iterator<Item = &'a str>) -> bool {
    let mut seen = BTreeSet::new();
    texts.any(|text| !text.is_empty() && !seen.insert(text))
}
