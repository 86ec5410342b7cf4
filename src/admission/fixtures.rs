//! Test objects and caches for the rules.

use proptest::prelude::ProptestConfig;
use serde_json::{Value, json};

use super::context::Context;
use super::mutate::Mutation;
use super::validate::Verdict;
use crate::crd::StellarNode;
use crate::util::json::Json;

/// Number of cases per property: `PROPTEST_CASES` for long runs, otherwise enough for daily use.
pub(crate) fn proptest_config() -> ProptestConfig {
    if std::env::var_os("PROPTEST_CASES").is_some() {
        ProptestConfig::default()
    } else {
        ProptestConfig::with_cases(4000)
    }
}

/// Runs the mutating rules on a [`Value`].
pub(crate) fn mutate(object: &Value, old: Option<&Value>, context: &dyn Context) -> Mutation {
    super::mutate::mutate(&object.into(), old.map(Json::from).as_ref(), context)
}

/// Runs the validating rules on a [`Value`].
pub(crate) fn validate(object: &Value, old: Option<&Value>, context: &dyn Context) -> Verdict {
    super::validate::validate(&object.into(), old.map(Json::from).as_ref(), context)
}

/// A valid validator.
pub(crate) fn validator(name: &str) -> Value {
    json!({
        "apiVersion": "stellar.org/v1alpha1",
        "kind": "StellarNode",
        "metadata": { "name": name, "namespace": "stellar" },
        "spec": {
            "nodeType": "Validator",
            "network": "testnet",
            "version": "26.0.1",
            "validatorConfig": { "seedSecretRef": format!("{name}-seed") },
        },
    })
}

/// A valid Horizon server.
pub(crate) fn horizon() -> Value {
    json!({
        "apiVersion": "stellar.org/v1alpha1",
        "kind": "StellarNode",
        "metadata": { "name": "api", "namespace": "stellar" },
        "spec": {
            "nodeType": "Horizon",
            "network": "testnet",
            "version": "26.0.1",
            "horizonConfig": { "databaseSecretRef": "db", "stellarCoreUrl": "http://core:11626" },
        },
    })
}

/// A validator's StatefulSet as a user would write it, with these containers.
pub(crate) fn stateful_set(containers: &Value) -> Value {
    json!({
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {
            "name": "v1",
            "namespace": "stellar",
            "labels": {
                "app.kubernetes.io/name": "stellar-node",
                "app.kubernetes.io/component": "validator",
                "app.kubernetes.io/instance": "v1",
            },
        },
        "spec": {
            "replicas": 1,
            "fieldOfTomorrow": { "kept": [1.50, null] },
            "template": { "spec": { "containers": containers } },
        },
    })
}

/// Returns the object with `value` set at the JSON pointer. Missing parent objects are created.
pub(crate) fn with_value(mut object: Value, pointer: &str, value: &Value) -> Value {
    let mut target = &mut object;
    for token in pointer.split('/').skip(1) {
        target = match token.parse::<usize>() {
            Ok(index) => &mut target[index],
            Err(_) => &mut target[token.replace("~1", "/")],
        };
    }
    *target = value.clone();
    object
}

/// A context with these StellarNodes, all in one namespace.
pub(crate) struct Known(pub(crate) Vec<Value>);

impl Known {
    fn nodes(&self) -> impl Iterator<Item = StellarNode> {
        self.0.iter().map(|node| {
            let mut node: StellarNode = serde_json::from_value(node.clone()).expect("a StellarNode");
            // The real caches also fill in the generated quorum set.
            node.fill_made_quorum();
            node
        })
    }
}

impl Context for Known {
    fn node(&self, _namespace: &str, name: &str) -> Option<StellarNode> {
        self.nodes().find(|node| node.metadata.name.as_deref() == Some(name))
    }

    fn each_validator(&self, _namespace: &str, visit: &mut dyn FnMut(&StellarNode)) {
        self.nodes()
            .filter(|node| node.spec.validator_config.is_some())
            .for_each(|node| visit(&node));
    }
}
