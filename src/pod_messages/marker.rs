//! The marker file, which records on a validator's volume that the operator has verified its ledger.
//!
//! The pod template contains a *volume name*, which is a token and not a Kubernetes name. When a pod receives a start
//! permit, it writes that name to the marker. A later pod that finds the same name starts without a permit, so a
//! network survives a power cut without the operator. To have a volume verified again, for example after a suspension,
//! the operator changes the name.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Ledger;
use super::start::{Role, StartPermit, VolumeReport};

/// Maximum number of distinct keys in a marker: the current key, and earlier ones that a quorum set may still name.
const MAX_KEYS: usize = 3;

/// The contents of the marker file, which is stored as JSON.
///
/// Pods from older releases (template formats 3 to 5) do not parse the JSON, but search it for the quoted volume name and
/// the word `after`. That field must therefore be left out when it is unset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Marker {
    /// The name that the pod template gave the volume.
    volume: String,
    /// The UID of the PVC. It is also accepted as a volume name, which is how templates of format 3 name a resumed volume.
    claim: Option<String>,
    /// If set, the volume counts as verified only once it has a ledger with a higher number than this.
    #[serde(skip_serializing_if = "Option::is_none")]
    after: Option<u32>,
    /// Whether the pod has yet to finish the steps that its permit requires before stellar-core runs. If the machine
    /// reboots meanwhile, the config files for those steps are lost, and the pod must read its permit again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unfinished: bool,
    /// The public keys that have used this volume, most recent first. `record_remembered_ledgers` may repeat the
    /// current key at the end.
    keys: Vec<String>,
    /// The volume's default for `MAX_SLOTS_TO_REMEMBER`, the number of ledgers for which stellar-core saves its votes.
    /// Cleared once stellar-core runs with a higher value, because lowering the value again would hide saved votes.
    #[serde(rename = "rememberedLedgers", skip_serializing_if = "Option::is_none")]
    remembered_ledgers: Option<u32>,
}

impl Marker {
    /// Returns the marker for a volume whose pod is starting with `permit`.
    pub(crate) fn from_permit(previous: Option<Self>, volume: &str, permit: &StartPermit) -> Self {
        let after = match &permit.role {
            // A follower may have forgotten votes for any ledger up to its source's. It may use its own quorum set only
            // after passing that ledger. If the source is still closing ledgers, there is no such fixed ledger, and
            // `u32::MAX` ensures that the next pod needs a permit too.
            Role::Follow(source) => Some(source.ledger.unwrap_or(u32::MAX)),
            // The pod may be killed during the restore, so the volume is verified only once it has passed this ledger.
            Role::Restore(ledger) => Some(ledger.number),
            // The same goes for a pod that is replaced while it waits for evidence.
            Role::Await(_) => Some(permit.ledger.map_or(u32::MAX, |ledger| ledger.number)),
            Role::Start | Role::Resume => None,
        };

        Self {
            volume: volume.to_owned(),
            claim: permit.claim.clone(),
            after,
            unfinished: false,
            keys: previous.map_or_default(|marker| marker.keys),
            remembered_ledgers: None,
        }
    }

    /// Checks whether the pod may start without a permit. If so, returns the marker with `after` cleared.
    ///
    /// `volume` is the name in the pod template. `ledger` is the last ledger on the volume, if it has been read.
    pub(crate) fn start_without_permit(&self, volume: &str, ledger: Option<Ledger>) -> Option<Self> {
        let name_matches = self.volume == volume || self.claim.as_deref() == Some(volume);
        if !name_matches || self.unfinished || !self.has_caught_up(ledger) {
            return None;
        }

        Some(Self {
            after: None,
            ..self.clone()
        })
    }

    fn has_caught_up(&self, ledger: Option<Ledger>) -> bool {
        self.after
            .is_none_or(|after| ledger.is_some_and(|ledger| ledger.number > after))
    }

    /// Records that `key` is now using the volume. Returns `true` if the previous pod used a different key.
    pub(crate) fn record_key(&mut self, key: &str) -> bool {
        let key_has_changed = self.keys.first().is_some_and(|previous| previous != key);
        self.keys = std::iter::once(key.to_owned()).chain(self.earlier_keys(key)).collect();
        key_has_changed
    }

    /// Returns the most recent keys, other than `key`, that have used the volume.
    pub(crate) fn earlier_keys(&self, key: &str) -> Vec<String> {
        let mut seen = BTreeSet::from([key]);
        let others = self.keys.iter().filter(|other| seen.insert(other.as_str()));
        others.take(MAX_KEYS - 1).cloned().collect()
    }

    pub(crate) fn remembered_ledgers(&self) -> Option<u32> {
        self.remembered_ledgers
    }

    /// Records the volume's default for `MAX_SLOTS_TO_REMEMBER`. Call this after [`Self::record_key`].
    ///
    /// If the operator is downgraded, the next pod ignores the record and runs with the older, higher default. The
    /// record must not survive that pod. Older releases drop unknown fields when they save the marker, but save it only
    /// if they have changed it. Repeating the current key forces such a change, because they remove the duplicate.
    pub(crate) fn record_remembered_ledgers(&mut self, count: Option<u32>) {
        self.remembered_ledgers = count;
        if count.is_some()
            && let Some(current_key) = self.keys.first()
        {
            self.keys.push(current_key.clone());
        }
    }

    /// Builds the report for a volume that needs a permit. The caller adds the state of the archives and the backup.
    pub(crate) fn report(marker: Option<&Self>, ledger: Option<Ledger>, key: &str) -> VolumeReport {
        // The operator takes a matching PVC UID as evidence that the volume has all of the validator's votes. A
        // follower or a restored volume may lack some, so the UID is left out until it has caught up.
        let verified_marker = marker.filter(|marker| marker.has_caught_up(ledger));
        VolumeReport {
            ledger,
            is_marked: marker.is_some(),
            claim: verified_marker.and_then(|marker| marker.claim.clone()),
            earlier_keys: marker.map_or_default(|marker| marker.earlier_keys(key)),
            archives: None,
            backup: None,
            culprit: None,
            trusted: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::NodeId;
    use crate::pod_messages::start::Source;
    use crate::pod_messages::to_text;

    /// Returns the marker of the volume named `first`, on the PVC with UID `claim`, after a start permit with `role`.
    fn marker_for(role: Role) -> Marker {
        let permit = StartPermit {
            pod: "pod".to_owned(),
            ledger: None,
            claim: Some("claim".to_owned()),
            role,
            request: None,
            reached: None,
            from_trusted_archive: false,
        };
        Marker::from_permit(None, "first", &permit)
    }

    fn ledger_at(number: u32) -> Option<Ledger> {
        Some(Ledger { number, hash: 0 })
    }

    #[test]
    fn start_needs_no_permit_when_volume_name_or_pvc_uid_matches() {
        let marker = marker_for(Role::Start);

        for (volume, may_start) in [("first", true), ("claim", true), ("copy", false), ("", false)] {
            assert_eq!(
                marker.start_without_permit(volume, None).is_some(),
                may_start,
                "{volume}"
            );
        }
        assert!(!to_text(&marker).contains("after"));
    }

    #[test]
    fn follower_needs_a_permit_until_past_its_sources_ledger() {
        let marker = marker_for(Role::Follow(Source {
            node: NodeId::new("stellar", "a"),
            key: "A".to_owned(),
            ledger: Some(30),
            history: None,
            restored: false,
        }));

        assert!(to_text(&marker).contains("after"));
        for (ledger, may_start) in [
            (None, false),
            (ledger_at(1), false),
            (ledger_at(30), false),
            (ledger_at(31), true),
        ] {
            let started = marker.start_without_permit("first", ledger);
            let report = Marker::report(Some(&marker), ledger, "B");
            assert_eq!(started.is_some(), may_start, "{ledger:?}");
            assert_eq!(report.claim.is_some(), may_start, "{ledger:?}");
        }
        assert_eq!(
            marker.start_without_permit("first", ledger_at(31)),
            Some(marker_for(Role::Start))
        );
    }

    #[test]
    fn restored_volume_needs_a_permit_until_past_the_restored_ledger() {
        let marker = marker_for(Role::Restore(ledger_at(63).unwrap()));

        for (number, may_start) in [(1, false), (40, false), (63, false), (64, true)] {
            let started = marker.start_without_permit("first", ledger_at(number));
            assert_eq!(started.is_some(), may_start, "ledger {number}");
        }
    }

    #[test]
    fn follower_of_a_running_validator_always_needs_a_permit() {
        let marker = marker_for(Role::Follow(Source {
            node: NodeId::new("stellar", "a"),
            key: "A".to_owned(),
            ledger: None,
            history: None,
            restored: false,
        }));

        assert_eq!(marker.start_without_permit("first", ledger_at(1_000_000)), None);
    }

    #[test]
    fn record_key_reports_each_change_once_and_keeps_recent_keys() {
        let mut marker = marker_for(Role::Start);

        let changed = ["A", "A", "B", "B", "C", "D"].map(|key| marker.record_key(key));

        assert_eq!(changed, [false, false, true, false, true, true]);
        assert_eq!(marker.earlier_keys("D"), ["C", "B"]);
    }
}
