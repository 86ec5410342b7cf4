//! The file on a validator's volume that says that its ledger was compared with those of its network.
//!
//! The pod template gives the volume a name, and the operator chooses a new one whenever it doubts the volume. A marker
//! with another name makes the pod wait. After a power cut the names agree, and the pod needs no operator.

use serde::{Deserialize, Serialize};

use super::Ledger;
use super::start::{Role, StartPermit, VolumeReport};

/// Most public keys in a marker: the present one, and earlier ones that a quorum set may still name.
const MAX_KEYS: usize = 3;

/// The script of formats 3 to 5 searches this file for the quoted name of the volume, and for the word `after`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Marker {
    /// The name that the pod template gave the volume.
    volume: String,
    /// The uid of its claim. A template of format 3 names that after a suspension.
    claim: Option<String>,
    /// The newest ledger of its network, while the volume has none after it.
    #[serde(skip_serializing_if = "Option::is_none")]
    after: Option<u32>,
    /// Whether the tasks of its order are open. A reboot loses their configs, so the next start needs the order again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unfinished: bool,
    /// The public keys that ran with this volume, the latest first.
    keys: Vec<String>,
}

impl Marker {
    /// The marker of a volume that starts by this order.
    pub(crate) fn from_permit(before: Option<Self>, volume: &str, order: &StartPermit) -> Self {
        Self {
            volume: volume.to_owned(),
            claim: order.claim.clone(),
            after: match &order.role {
                // Nothing tells the pod when it has reached a source that goes on, so its next start needs an order.
                Role::Follow(source) => Some(source.ledger.unwrap_or(u32::MAX)),
                // The pod may end before the restore does.
                Role::Restore(ledger) => Some(ledger.number),
                Role::Start | Role::Resume => None,
            },
            unfinished: false,
            keys: before.map(|before| before.keys).unwrap_or_default(),
        }
    }

    /// The same marker if it lets the volume of this name start without an order. `ledger` is what the volume holds, if
    /// that was read.
    pub(crate) fn admit(&self, volume: &str, ledger: Option<Ledger>) -> Option<Self> {
        let is_named = self.volume == volume || self.claim.as_deref() == Some(volume);
        (is_named && !self.unfinished && self.has_caught_up(ledger)).then(|| Self {
            after: None,
            ..self.clone()
        })
    }

    /// A follower has forgotten its votes up to the newest ledger, so its own quorum set is safe only beyond that.
    fn has_caught_up(&self, ledger: Option<Ledger>) -> bool {
        self.after
            .is_none_or(|after| ledger.is_some_and(|ledger| ledger.number > after))
    }

    /// Notes that this key runs with the volume. Returns whether another one did before.
    pub(crate) fn record_key(&mut self, key: &str) -> bool {
        let is_new = self.keys.first().is_some_and(|last| last != key);
        self.keys = std::iter::once(key.to_owned()).chain(self.earlier_keys(key)).collect();
        is_new
    }

    pub(crate) fn earlier_keys(&self, key: &str) -> Vec<String> {
        let others = self.keys.iter().filter(|other| *other != key);
        others.take(MAX_KEYS - 1).cloned().collect()
    }

    /// What a volume with this marker, or with none, reports.
    pub(crate) fn report(marker: Option<&Self>, ledger: Option<Ledger>, key: &str) -> VolumeReport {
        let settled = marker.filter(|marker| marker.has_caught_up(ledger));
        VolumeReport {
            ledger,
            is_marked: marker.is_some(),
            claim: settled.and_then(|marker| marker.claim.clone()),
            earlier_keys: marker.map(|marker| marker.earlier_keys(key)).unwrap_or_default(),
            archives: None,
            backup: None,
            culprit: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::start::Source;
    use crate::ledger::to_text;
    use crate::peers::NodeId;

    fn ordered(role: Role) -> Marker {
        let order = StartPermit {
            pod: "pod".to_owned(),
            ledger: None,
            claim: Some("claim".to_owned()),
            role,
            request: None,
            reached: None,
        };
        Marker::from_permit(None, "first", &order)
    }

    fn at(number: u32) -> Option<Ledger> {
        Some(Ledger { number, hash: 0 })
    }

    #[test]
    fn it_admits_the_volume_that_was_compared_and_no_copy_of_it() {
        let marker = ordered(Role::Start);
        for (volume, admits) in [("first", true), ("claim", true), ("copy", false), ("", false)] {
            assert_eq!(marker.admit(volume, None).is_some(), admits, "{volume}");
        }
        assert!(!to_text(&marker).contains("after"));
    }

    #[test]
    fn a_follower_starts_alone_only_beyond_the_newest_ledger() {
        let marker = ordered(Role::Follow(Source {
            node: NodeId::new("stellar", "a"),
            key: "A".to_owned(),
            ledger: Some(30),
            history: None,
            restored: false,
        }));
        assert!(to_text(&marker).contains("after"));
        for (ledger, admits) in [(None, false), (at(1), false), (at(30), false), (at(31), true)] {
            assert_eq!(marker.admit("first", ledger).is_some(), admits, "{ledger:?}");
            assert_eq!(Marker::report(Some(&marker), ledger, "B").claim.is_some(), admits);
        }
        assert_eq!(marker.admit("first", at(31)), Some(ordered(Role::Start)));
    }

    #[test]
    fn a_restore_that_was_cut_short_does_not_start_alone() {
        let marker = ordered(Role::Restore(at(63).unwrap()));
        let admits = [1, 40, 63, 64].map(|number| marker.admit("first", at(number)).is_some());
        assert_eq!(admits, [false, false, false, true]);
    }

    #[test]
    fn the_follower_of_a_running_validator_never_starts_alone() {
        let marker = ordered(Role::Follow(Source {
            node: NodeId::new("stellar", "a"),
            key: "A".to_owned(),
            ledger: None,
            history: None,
            restored: false,
        }));
        assert_eq!(marker.admit("first", at(1_000_000)), None);
    }

    #[test]
    fn it_tells_a_new_seed_once_and_keeps_the_last_keys() {
        let mut marker = ordered(Role::Start);
        let told = ["A", "A", "B", "B", "C", "D"].map(|key| marker.record_key(key));
        assert_eq!(told, [false, false, true, false, true, true]);
        assert_eq!(marker.earlier_keys("D"), ["C", "B"]);
    }
}
