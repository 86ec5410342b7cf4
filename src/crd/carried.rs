//! How the added fields that determine a pod travel with a [`StellarNodeSpec`], which cannot gain a field.
//!
//! Both loops hash and build from that struct alone, through released functions. If one of them missed a field, they would
//! disagree about the template. So the caches pack these fields into an entry of `podAnnotations`, which the hash covers.
//! The entry exists only in memory, and only in a spec that has such a field.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{AddedSpec, StellarNodeSpec};

/// No annotation can have this name.
const ENTRY: &str = "(added fields)";

/// Packs the added fields of a StellarNode's JSON into its entry.
pub(super) fn pack(node: &mut Value, added: &AddedSpec) {
    // A tenant can store any entry while the webhook is down.
    take_entry(node);
    let mut of_pod = added.clone();
    // A running pod gets them as an annotation.
    of_pod.validator_config.upgrades = None;
    if of_pod != AddedSpec::default() {
        let entry = json!({ "spec": { "podAnnotations": { ENTRY: json!(of_pod).to_string() } } });
        json_patch::merge(node, &entry);
    }
}

/// Puts the packed fields of a StellarNode's JSON back in their places.
pub(crate) fn unpack(node: &mut Value) {
    if let Some(entry) = take_entry(node) {
        json_patch::merge(node, &json!({ "spec": parse(entry.as_str()) }));
    }
}

fn take_entry(node: &mut Value) -> Option<Value> {
    node.pointer_mut("/spec/podAnnotations")?.as_object_mut()?.remove(ENTRY)
}

fn parse(entry: Option<&str>) -> AddedSpec {
    let added = entry.and_then(|text| serde_json::from_str(text).ok());
    added.unwrap_or_default()
}

impl StellarNodeSpec {
    /// The added fields that determine the pods.
    pub(crate) fn carried(&self) -> AddedSpec {
        let entry = self.pod.pod_annotations.as_ref().and_then(|all| all.get(ENTRY));
        parse(entry.map(String::as_str))
    }

    /// The annotations that the user gave for the pods.
    pub(crate) fn given_pod_annotations(&self) -> BTreeMap<String, String> {
        let mut given = self.pod.pod_annotations.clone().unwrap_or_default();
        given.remove(ENTRY);
        given
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::complete::read_both;
    use crate::crd::{CompleteNode, StellarNode};

    fn node(more: &Value) -> Value {
        let mut node = json!({
            "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "metadata": { "name": "a" },
            "spec": { "nodeType": "Validator", "network": "A b", "version": "27", "validatorConfig": {} },
        });
        json_patch::merge(&mut node["spec"], more);
        node
    }

    fn cached(more: &Value) -> StellarNode {
        read_both(node(more)).unwrap().0
    }

    #[test]
    fn unpacking_gives_the_node_as_it_was_written() {
        let more = json!({
            "podAnnotations": { "a": "b" },
            "volumes": [{ "name": "a", "emptyDir": {} }],
            "volumeMounts": [{ "name": "a", "mountPath": "/a" }],
            "validatorConfig": { "history": { "publish": "Volume", "keepLedgers": 1000 } },
        });
        let mut unpacked = json!(cached(&more));
        unpack(&mut unpacked);
        let complete: CompleteNode = serde_json::from_value(node(&more)).unwrap();
        assert_eq!(unpacked, json!(complete));
        assert_eq!(unpacked["spec"]["validatorConfig"]["history"]["keepLedgers"], 1000);
        assert_eq!(
            json!(cached(&more).spec.given_pod_annotations()),
            more["podAnnotations"]
        );
    }

    #[test]
    fn a_spec_without_such_fields_carries_nothing() {
        let more = json!({ "volumes": [], "validatorConfig": { "upgrades": { "baseFee": 200 } } });
        assert_eq!(cached(&more), serde_json::from_value(node(&more)).unwrap());
    }

    #[test]
    fn a_stored_entry_counts_for_nothing() {
        let forged = json!({ "volumes": [{ "name": "a", "emptyDir": {} }] }).to_string();
        let node = cached(&json!({ "podAnnotations": { ENTRY: forged } }));
        assert_eq!(node.spec.carried(), AddedSpec::default());
    }
}
