//! Tells the user what the quorum set now is, and what to apply and send next.

use super::party::Party;
use super::quorum::Plan;
use super::{SOURCE_RANGES, STELLAR_TOML};
use crate::commands::init::template::paragraph;

/// What a command has changed for partners.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each selects a paragraph")]
pub(crate) struct Outcome {
    pub(super) own: Party,
    pub(super) partners: Vec<Party>,
    pub(super) plan: Plan,
    /// The name of each Service, and the address that must lead to it.
    pub(super) endpoints: Vec<(String, String)>,
    /// The names of the own validators whose external archive is missing from `stellar.toml`.
    pub(super) unlisted_archives: Vec<String>,
    /// The names of the own validators that the manifests suspend.
    pub(super) suspended: Vec<String>,
    pub(super) is_joining: bool,
    pub(super) is_gone_for_good: bool,
    pub(super) was_shared: bool,
    /// Whether the own `stellar.toml` has changed.
    pub(super) has_new_file: bool,
    pub(crate) has_new_manifests: bool,
    pub(super) has_new_services: bool,
    pub(super) has_new_patch: bool,
    pub(super) lacks_source_ranges: bool,
}

/// Each method returns paragraphs that end with an empty line. `directory` is quoted for a shell.
impl Outcome {
    /// Describes the quorum set, and what must be done before the directory is applied.
    pub(crate) fn before_apply(&self, directory: &str) -> String {
        let mut text = self.describe_set();

        if !self.suspended.is_empty() {
            let names = self.suspended.join(", ");
            text += &paragraph(
                &format!(
                    "Every party's set counts a suspended validator as one that has failed, and rollouts wait while \
                     no other can fail. Resume {names}, or remove it from the manifests and run init again."
                ),
                &[],
            );
        }
        if let Some(limit) = self.plan.exceeded_join_limit {
            text += &paragraph(
                &format!(
                    "Go on only if your other validators vote already. At most {limit} can join at once, and more \
                     would wait for each other."
                ),
                &[],
            );
        }
        if self.lacks_source_ranges {
            text += &paragraph(
                &format!(
                    "Write the addresses from which the other parties connect into {directory}/{SOURCE_RANGES}. Until \
                     then, the cluster refuses the Services for partners."
                ),
                &[],
            );
        }
        if self.is_joining {
            let request = format!("Ask every member to admit your cluster's addresses in its {SOURCE_RANGES}.");
            text += &paragraph(&request, &[]);
        } else if !self.plan.gains.is_empty() {
            let domains = self.plan.gains.join(" and ");
            text += &paragraph(
                &format!(
                    "Go on only once the new validators of {domains} vote, or your rollout stops at one validator. \
                     {SOURCE_RANGES} must admit their addresses."
                ),
                &[],
            );
        }
        if !self.plan.losses.is_empty() {
            let names = self.plan.losses.join(", ");
            let advice = if self.is_gone_for_good {
                "If they go on without you, the network splits. If it has halted without them, it loads no new set by \
                 itself: do not wait for a rollout, but follow docs/partners.md, \"Recover from a halt\"."
            } else {
                "They should keep voting, with the set that they have, until every party has dropped them. Then they \
                 must stop: if they drop you instead, the network splits."
            };
            text += &paragraph(&format!("The set loses {names}. {advice}"), &[]);
        }
        text
    }

    fn describe_set(&self) -> String {
        let Some(set) = &self.plan.set else {
            return String::new();
        };

        let size = set.entry_count();
        let suspended = self.suspended.len();
        let spare = (size - suspended).checked_sub(set.threshold);
        let mut parties: Vec<&Party> = self.partners.iter().chain([&self.own]).collect();
        parties.sort_by_key(|party| &party.domain);
        let width = parties.iter().map(|party| party.domain.len()).max().unwrap_or_default();

        let rows = parties.iter().map(|party| {
            let count = party.validators.len();
            let is_own = party.domain == self.own.domain;
            let voters = if is_own { count - suspended } else { count };
            let note = if spare.is_some_and(|spare| voters > spare) {
                ", and can halt the network alone"
            } else {
                ""
            };
            format!("{:width$}  has {count}{note}", party.domain)
        });
        let consequence = match spare {
            Some(spare) if suspended == 0 => format!(", so {spare} can fail"),
            Some(spare) => format!(". With {suspended} suspended, {spare} can fail"),
            None => format!(". With {suspended} suspended, the network is halted"),
        };
        let title = format!(
            "The quorum set needs {} of {size} validators{consequence}:",
            set.threshold
        );
        paragraph(&title, &rows.collect::<Vec<_>>())
    }

    /// Says what to do once the directory is applied.
    pub(crate) fn after_apply(&self, directory: &str) -> String {
        let mut text = String::new();
        let file = format!("{directory}/{STELLAR_TOML}");

        if self.has_new_services {
            let rows = self
                .endpoints
                .iter()
                .map(|(service, host)| format!("{service}  {host}"));
            let title = format!("Point these names at the Services, or write other addresses into {file}:");
            text += &paragraph(&title, &rows.collect::<Vec<_>>());
        }

        if !self.unlisted_archives.is_empty() {
            let names = self.unlisted_archives.join(", ");
            let request = format!(
                "{file} lacks the archive of {names}: add its URL as HISTORY, so that other parties can catch up from it."
            );
            text += &paragraph(&request, &[]);
        }

        let trust = "stellar-operator init DIRECTORY --trust stellar.toml".to_owned();
        if self.is_joining {
            let title = format!("Once your validators vote, send {file} to every member. In turn, each applies:");
            text += &paragraph(&title, &[trust]);
        } else if !self.was_shared && self.partners.is_empty() {
            let title = format!("Send {file} only to a party that is to join, because it has the passphrase. It runs:");
            let join = "stellar-operator init DIRECTORY --join stellar.toml --home-domain DOMAIN".to_owned();
            text += &paragraph(&title, &[join]);
        } else if self.has_new_file {
            let title = format!("After your rollout, send the new {file} to every member. In turn, each applies:");
            text += &paragraph(&title, &[trust]);
        } else if !self.plan.gains.is_empty() || !self.plan.losses.is_empty() {
            text += &paragraph(
                "Every party must finish this step before any party begins another.",
                &[],
            );
        }

        if self.plan.is_unfinished {
            let title = "A removal changes only the quorum set and the peers. After its rollout, run this to update \
                         the archives and other settings, and apply the directory again:";
            let command = format!("stellar-operator init {directory} --home-domain {}", self.own.domain);
            text += &paragraph(title, &[command]);
        }
        text
    }
}
