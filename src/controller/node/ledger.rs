//! Keeps track of which ledger is on a validator's PVC.
//!
//! Starting a private network from an empty or outdated volume could fork it. Two mechanisms here help to prevent that:
//!
//! - Once the validator has voted, a [`LedgerRecord`] on its PVC stores the network, public key and quorum set. The
//!   record survives the deletion of the StellarNode.
//! - An annotation in the pod template contains a token, which a pod saves in a marker file on the volume. If the
//!   marker differs from the template's token, the volume is unverified: the pod reports its ledger and waits for a
//!   start permit. The token is called the *volume name*, but is unrelated to the names in the pod's `spec.volumes`.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use serde_json::json;

use super::write::Write;
use crate::controller::model::quorum::MadeQuorum;
use crate::controller::model::starts::volume_name;
use crate::controller::model::volumes::{LedgerRecord, quorum_set_digest};
use crate::controller::resources::generated_set;
use crate::core_config::QuorumSet;
use crate::crd::{Network, StellarNode};
use crate::kubernetes::stored::{built_from, is_ours};
use crate::labels;

/// Returns the write that updates the PVC's ledger record, or `None` if no update is due.
///
/// The record is written only while the validator votes with its current quorum set. Public networks need no record,
/// because the operator never compares their ledgers.
pub(super) fn annotation_write(
    node: &StellarNode,
    spec_hash: &str,
    stateful_set: &StatefulSet,
    pvc: &PersistentVolumeClaim,
) -> Option<Write> {
    if spec_sets_annotation(node) || !is_ours(pvc.labels()) {
        return None;
    }
    // Normally, the template has the current quorum set if it was built from the current spec. But suppose that B joins
    // while a version change of A is waiting. A's template then gets the new generated set and keeps the old version.
    let has_current_set =
        built_from(stateful_set) == Some(spec_hash) || generated_set::was_replaced_with_current(stateful_set, node);
    if !has_current_set || !is_voting_with_template(stateful_set) {
        return None;
    }
    let network = Network::parse(&node.spec.network);
    if !network.is_private() {
        return None;
    }

    let record = build_record(node, &network, pvc)?;
    let annotation = json!(record).to_string();
    if pvc.annotations().get(labels::LEDGER) == Some(&annotation) {
        return None;
    }

    let metadata = json!({ "annotations": { labels::LEDGER: annotation } });
    Some(Write::metadata(metadata, labels::MANAGER_ROLLOUT, pvc))
}

/// Returns `None` while the status lacks the public key, or the generated quorum set that the spec requests.
fn build_record(node: &StellarNode, network: &Network, pvc: &PersistentVolumeClaim) -> Option<LedgerRecord> {
    let mut record = LedgerRecord {
        network: network.short_hash().to_owned(),
        list: node.spec.validator_config.as_ref()?.known_peers_config_map().to_owned(),
        public_key: node.status.as_ref()?.peers.as_ref()?.public_key.clone()?,
        quorum: None,
        written: None,
        claim: pvc.uid(),
    };

    if let Some(generated) = MadeQuorum::of(node) {
        let generated_set = generated.present?;
        record.quorum = Some(generated_set);
    } else {
        let written_set = QuorumSet::of_validator(&node.spec, &record.public_key);
        record.written = written_set.as_ref().map(quorum_set_digest);
    }
    Some(record)
}

/// Returns `true` if `spec.storage.annotations` sets the ledger annotation itself. Every reconcile restores that value,
/// so writing a record as well would cause an endless loop of writes.
fn spec_sets_annotation(node: &StellarNode) -> bool {
    node.spec
        .storage
        .as_ref()
        .and_then(|storage| storage.annotations.as_ref())
        .is_some_and(|annotations| annotations.contains_key(labels::LEDGER))
}

/// Returns the volume name for the next pod of a validator that is not running.
///
/// The name must differ after every stop, because the user may have replaced the PVC or rolled the volume back
/// meanwhile. Scaling to zero ensures that by raising the StatefulSet's generation.
pub(super) fn next_volume_name(
    node: &StellarNode,
    pvc: Option<&PersistentVolumeClaim>,
    stateful_set: Option<&StatefulSet>,
) -> String {
    let pvc_uid = pvc
        .filter(|pvc| pvc.metadata.deletion_timestamp.is_none())
        .and_then(PersistentVolumeClaim::uid);
    let stateful_set_version = stateful_set.map(|set| (set.uid(), set.metadata.generation));

    volume_name(&json!([node.uid(), pvc_uid, stateful_set_version]).to_string())
}

/// Returns a status message if the PVC's ledger record is for a different network than the node's spec.
pub(super) fn describe_network_mismatch(node: &StellarNode, pvc: &PersistentVolumeClaim) -> Option<String> {
    let record = LedgerRecord::from_pvc(&pvc.metadata)?;
    if record.network == Network::parse(&node.spec.network).short_hash() {
        return None;
    }

    Some(format!(
        "PVC {name} holds the ledger of another network, so the operator neither uses nor deletes it: use another \
         name for this StellarNode, set spec.network to the other network's passphrase, or delete the PVC if that \
         ledger is no longer needed",
        name = pvc.name_any()
    ))
}

/// Returns `true` if the StatefulSet's pod is Ready and was created from the current template.
fn is_voting_with_template(stateful_set: &StatefulSet) -> bool {
    let status = stateful_set.status.clone().unwrap_or_default();
    status.observed_generation >= stateful_set.metadata.generation
        && status.updated_replicas == Some(status.replicas)
        && status.ready_replicas.is_some_and(|ready| ready > 0)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::controller::node::fixtures::{at_rest, decided, node, patch_stored, summarise};
    use crate::controller::node::stored::Stored;
    use crate::controller::node::write::Change;
    use crate::crd::StellarNode;
    use crate::labels;

    const KEY: &str = "GDKXE2OZMJIPOSLNA6N6F2BVCI3O777I2OOC4BV7VOYUEHYX7RTRYA7Y";

    fn generated(changes: &Value) -> StellarNode {
        let quorum = json!({ "since": "2026-01-01T00:00:00Z", "thresholdPercent": 67, "validators": [KEY] });
        let mut all = json!({
            "spec": { "network": "Ours ; 2026", "validatorConfig": { "quorum": { "from": "Group" } } },
            "status": { "peers": { "publicKey": KEY, "quorum": quorum } },
        });
        json_patch::merge(&mut all, changes);
        let mut node = node(&all);
        node.fill_made_quorum();
        node
    }

    fn voting(node: &StellarNode) -> Stored {
        let mut stored = at_rest(node);
        patch_stored(&mut stored.stateful_set, &json!({ "status": { "updatedReplicas": 1 } }));
        stored
    }

    /// The annotation that a reconcile writes.
    fn recorded(node: &StellarNode, stored: &Stored) -> Option<Value> {
        decided(node, stored)
            .writes
            .iter()
            .find_map(|write| match &write.change {
                Change::Metadata(patch, _) => patch["metadata"]["annotations"].get(labels::LEDGER).cloned(),
                Change::Apply(..) | Change::Delete(_) => None,
            })
    }

    #[test]
    fn the_set_is_recorded_once_and_dropped_when_a_written_set_votes() {
        let validator = generated(&json!({}));
        let mut stored = voting(&validator);
        let record = recorded(&validator, &stored).unwrap();
        assert!(record.as_str().unwrap().contains(KEY), "{record}");
        let annotated = json!({ "metadata": { "annotations": { labels::LEDGER: record } } });
        patch_stored(&mut stored.claim, &annotated);
        assert_eq!(recorded(&validator, &stored), None);

        let set = format!("[QUORUM_SET]\nVALIDATORS=[\"{KEY}\"]");
        let config = json!({ "quorum": null, "quorumSet": set, "coreConfig": "UNSAFE_QUORUM=true" });
        let written = generated(&json!({ "spec": { "validatorConfig": config } }));
        let mut stored = voting(&written);
        assert!(recorded(&written, &stored).is_some());
        patch_stored(&mut stored.claim, &annotated);
        let record = recorded(&written, &stored).unwrap();
        let text = record.as_str().unwrap();
        assert!(!text.contains("quorum") && text.contains("written"), "{text}");
    }

    #[test]
    fn a_set_that_was_loaded_ahead_of_a_spec_change_is_recorded() {
        let mut stored = voting(&generated(&json!({})));
        let changed = generated(&json!({
            "spec": { "podAnnotations": { "change": "waiting" } },
            "status": { "peers": { "quorum": { "thresholdPercent": 100 } } },
        }));
        assert_eq!(recorded(&changed, &stored), None);

        let set = super::MadeQuorum::of(&changed).unwrap().present.unwrap();
        stored.stateful_set = super::generated_set::replace(stored.stateful_set.unwrap(), &set);

        let record = recorded(&changed, &stored).unwrap();
        assert!(
            record.as_str().unwrap().contains(r#""thresholdPercent":100"#),
            "{record}"
        );
    }

    #[test]
    fn a_growth_that_is_refused_does_not_keep_the_record_back() {
        let validator = generated(&json!({}));
        let mut stored = voting(&validator);
        let small = json!({ "spec": { "resources": { "requests": { "storage": "1Mi" } } } });
        patch_stored(&mut stored.claim, &small);
        let record = recorded(&validator, &stored).expect("the record comes first");
        let annotated = json!({ "metadata": { "annotations": { labels::LEDGER: record } } });
        patch_stored(&mut stored.claim, &annotated);
        assert!(decided(&validator, &stored).writes.iter().any(|write| write.may_fail));
    }

    #[test]
    fn each_resume_gives_the_volume_a_new_name() {
        let node = generated(&json!({}));
        let named = |generation: i64, claim: &str| {
            let mut stored = at_rest(&node);
            let stopped = json!({
                "metadata": { "generation": generation },
                "spec": { "replicas": 0 },
                "status": { "replicas": 0, "readyReplicas": 0 },
            });
            patch_stored(&mut stored.stateful_set, &stopped);
            patch_stored(&mut stored.claim, &json!({ "metadata": { "uid": claim } }));
            let mut writes = decided(&node, &stored).writes.into_iter();
            let name = writes.find_map(|write| match write.change {
                Change::Apply(set, ..) => {
                    let name = set["spec"]["template"]["metadata"]["annotations"][labels::VOLUME].as_str();
                    name.map(str::to_owned)
                }
                Change::Metadata(..) | Change::Delete(_) => None,
            });
            name.unwrap()
        };
        let names = [named(2, "own"), named(4, "own"), named(2, "restored"), "own".to_owned()];
        assert_eq!(std::collections::BTreeSet::from(names.clone()).len(), 4);
        assert_eq!(named(2, "own"), names[0]);
    }

    #[test]
    fn a_claim_of_another_network_is_neither_used_nor_owned() {
        let node = generated(&json!({ "spec": { "storage": { "retentionPolicy": "Delete" } } }));
        let record = json!({ "list": "stellar-peers", "network": "0123456789", "publicKey": KEY }).to_string();
        let with_claim = |owners: Value| {
            let mut stored = at_rest(&node);
            let metadata = json!({ "annotations": { labels::LEDGER: record }, "ownerReferences": owners });
            patch_stored(&mut stored.claim, &json!({ "metadata": metadata }));
            stored
        };
        let mut new = with_claim(Value::Null);
        new.stateful_set = None;
        let decision = decided(&node, &new);
        assert_eq!(summarise(&decision).0, [] as [&str; 0]);
        let message = &decision.report.unwrap().conditions[0].message;
        assert!(message.contains("holds the ledger of another network"), "{message}");

        // An earlier release has taken it.
        let owner = json!({ "apiVersion": "v1", "kind": "StellarNode", "name": "a", "uid": node.metadata.uid });
        let writes = decided(&node, &with_claim(json!([owner]))).writes;
        let [write] = &writes[..] else { panic!("{writes:?}") };
        assert!(
            matches!(&write.change, Change::Metadata(patch, _) if patch["metadata"]["ownerReferences"] == json!([]))
        );
    }

    #[test]
    fn an_annotation_that_the_spec_sets_is_not_overwritten() {
        let storage = json!({ "spec": { "storage": { "annotations": { labels::LEDGER: "mine" } } } });
        for validator in [generated(&storage), node(&storage)] {
            assert_eq!(summarise(&decided(&validator, &voting(&validator))).0, [] as [&str; 0]);
        }
    }

    #[test]
    fn a_set_that_has_not_voted_is_not_recorded() {
        let validator = generated(&json!({}));
        for change in [
            json!({ "status": { "readyReplicas": 0 } }),
            json!({ "status": { "updatedReplicas": 0 } }),
            json!({ "metadata": { "generation": 2 }, "status": { "observedGeneration": 1 } }),
            json!({ "spec": { "template": { "metadata": { "annotations": { labels::SPEC_HASH: "older" } } } } }),
        ] {
            let mut stored = voting(&validator);
            patch_stored(&mut stored.stateful_set, &change);
            assert_eq!(recorded(&validator, &stored), None, "{change}");
        }
    }

    #[test]
    fn a_suspended_validator_stops_when_discovery_releases_it() {
        let stored = at_rest(&generated(&json!({})));
        for (joined, writes) in [("True", &[][..]), ("False", &["StatefulSet to 0"])] {
            let conditions = json!([{ "type": "Joined", "status": joined }]);
            let suspended =
                generated(&json!({ "spec": { "suspended": true }, "status": { "conditions": conditions } }));
            assert_eq!(summarise(&decided(&suspended, &stored)).0, writes, "Joined is {joined}");
        }
    }
}
