//! The shipped RBAC rights are exactly those that the operator uses.
//!
//! `tests/control-plane/rbac/record` saves the operator's calls from the audit logs of the other tests. This test reads
//! those records, so it must run last (`make e2e`).

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;

use serde_json::Value;

const SHIPPED_MANIFESTS: [&str; 4] = [
    include_str!("../../../manifests/base/rbac-cluster.yaml"),
    include_str!("../../../manifests/base/rbac-own-namespace.yaml"),
    include_str!("../../../manifests/base/rbac-watched-namespace.yaml"),
    // For installs that manage all namespaces.
    include_str!("../../../manifests/install.yaml"),
];
/// Every ServiceAccount may use these (ClusterRole `system:basic-user` and `system:discovery`).
const ALWAYS_ALLOWED_RESOURCES: [&str; 1] = ["selfsubjectreviews"];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Right {
    api_group: String,
    resource: String,
    verb: String,
}

fn shipped_rights() -> BTreeSet<Right> {
    SHIPPED_MANIFESTS.iter().flat_map(|text| rights_in_file(text)).collect()
}

/// The rights of those roles in one file that the same file binds to the operator's account.
fn rights_in_file(text: &str) -> BTreeSet<Right> {
    let documents: Vec<Value> = serde_saphyr::from_multiple(text).expect("YAML");
    let is_bound = |role: &Value| {
        let mut subjects = documents
            .iter()
            .filter(|binding| {
                binding["roleRef"]["kind"] == role["kind"] && binding["roleRef"]["name"] == role["metadata"]["name"]
            })
            .flat_map(|binding| binding["subjects"].as_array().into_iter().flatten());
        subjects.any(|subject| subject["kind"] == "ServiceAccount" && subject["name"] == "stellar-operator")
    };

    let roles = documents.iter().filter(|document| {
        document["kind"]
            .as_str()
            .is_some_and(|kind| kind == "Role" || kind == "ClusterRole")
    });
    roles
        .filter(|role| is_bound(role))
        .flat_map(|role| role["rules"].as_array().expect("rules").iter().flat_map(rights_in_rule))
        .collect()
}

fn rights_in_rule(rule: &Value) -> Vec<Right> {
    let strings = |field: &str| -> Vec<String> {
        let strings = rule[field].as_array().expect("a list").iter();
        strings
            .map(|string| string.as_str().expect("a string").to_owned())
            .collect()
    };

    let mut rights = Vec::new();
    for group in strings("apiGroups") {
        for resource in strings("resources") {
            for verb in strings("verbs") {
                rights.push(Right {
                    api_group: group.clone(),
                    resource: resource.clone(),
                    verb,
                });
            }
        }
    }
    rights
}

/// The records, one file for each cluster.
fn records() -> Vec<PathBuf> {
    let directory = std::env::var_os("STELLAR_TEST_CALLS").expect("run it with: make e2e");
    let records = std::fs::read_dir(directory).expect("the records");
    records.map(|entry| entry.expect("a file").path()).collect()
}

/// One call of an operator.
struct Call {
    right: Right,
    namespace: String,
    /// The HTTP status of the response.
    code: u64,
}

fn recorded_calls() -> Vec<Call> {
    let lines = records().into_iter().flat_map(|record| {
        let file = std::fs::File::open(record).expect("a record");
        BufReader::new(file).lines().map(|line| line.expect("UTF-8"))
    });
    lines
        .filter_map(|line| parse_call(&serde_json::from_str(&line).ok()?))
        .collect()
}

/// Parses an audit event; `None` unless it is an operator's call for a resource.
fn parse_call(event: &Value) -> Option<Call> {
    let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let user = event["user"]["username"].as_str()?;
    if !user.starts_with("system:serviceaccount:") || !user.ends_with(":stellar-operator") {
        return None;
    }
    // Skip calls that a test made in the operator's name.
    if event.get("impersonatedUser").is_some() {
        return None;
    }

    let object = event.get("objectRef")?;
    let mut resource = string(&object["resource"]);
    if let Some(subresource) = object["subresource"].as_str() {
        resource = format!("{resource}/{subresource}");
    }
    Some(Call {
        right: Right {
            api_group: string(&object["apiGroup"]),
            resource,
            verb: string(&event["verb"]),
        },
        namespace: string(&object["namespace"]),
        code: event["responseStatus"]["code"].as_u64().unwrap_or_default(),
    })
}

#[test]
fn used_rights_equal_shipped_rights() {
    let mut used: BTreeMap<Right, usize> = BTreeMap::new();
    let mut refused: BTreeMap<(Right, String), usize> = BTreeMap::new();
    for Call { right, namespace, code } in recorded_calls() {
        if ALWAYS_ALLOWED_RESOURCES.contains(&right.resource.as_str()) {
            continue;
        }
        // Some tests remove rights or namespaces, so a refused call is only printed.
        if code == 403 {
            *refused.entry((right, namespace)).or_default() += 1;
            continue;
        }
        // A server-side apply that creates an object needs both `patch` and `create`.
        if right.verb == "patch" && code == 201 {
            let create = Right {
                verb: "create".to_owned(),
                ..right.clone()
            };
            *used.entry(create).or_default() += 1;
        }
        *used.entry(right).or_default() += 1;
    }
    let call_count: usize = used.values().sum();
    assert!(call_count > 1000, "the records have too few calls: {call_count}");

    let shipped = shipped_rights();
    let used: BTreeSet<Right> = used.into_keys().collect();
    let unused: Vec<&Right> = shipped.difference(&used).collect();
    assert!(unused.is_empty(), "shipped but never used: {unused:#?}");
    let not_shipped: Vec<&Right> = used.difference(&shipped).collect();
    assert!(not_shipped.is_empty(), "used but not shipped: {not_shipped:#?}");

    println!(
        "{call_count} calls of {} rights; refused after a namespace or its rights were removed: {refused:#?}",
        used.len()
    );
}
