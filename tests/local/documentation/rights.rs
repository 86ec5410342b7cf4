//! Checks that the RBAC section of `docs/security.md` matches the roles in the manifests.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::{code_spans, read, section, table_rows};

/// The scope (the table's first column), the resource and the verb.
type Right = (String, String, String);

/// Returns the rights that the role named `role` in `file` grants, each labelled with `scope`.
fn granted(scope: &str, file: &str, role: &str) -> BTreeSet<Right> {
    let documents: Vec<Value> = serde_saphyr::from_multiple(&read(file)).expect("YAML");
    let role = documents.iter().find(|document| {
        let kind = document["kind"].as_str().unwrap_or_default();
        kind.ends_with("Role") && document["metadata"]["name"] == role
    });
    let rules = role.unwrap_or_else(|| panic!("{file}: {role:?}"))["rules"]
        .as_array()
        .expect("rules");

    let strings = |value: &Value| -> Vec<String> {
        let strings = value.as_array().expect("a list").iter();
        strings
            .map(|string| string.as_str().expect("a string").to_owned())
            .collect()
    };
    let mut rights = BTreeSet::new();
    for rule in rules {
        for resource in strings(&rule["resources"]) {
            let verbs = strings(&rule["verbs"]).into_iter();
            rights.extend(verbs.map(|verb| (scope.to_owned(), resource.clone(), verb)));
        }
    }
    rights
}

#[test]
fn rbac_table_matches_the_roles_of_the_operator() {
    let security = read("docs/security.md");
    let mut documented = BTreeSet::new();
    // A row without a scope continues the row above.
    let mut scope = String::new();
    for row in table_rows(section(&security, "## RBAC")).into_iter().skip(1) {
        if !row[0].is_empty() {
            scope.clone_from(&row[0]);
        }
        // Text after a colon only narrows the resource, for example to one name.
        let resources = code_spans(row[1].split(':').next().expect("a part"));
        for resource in resources {
            documented.extend(
                row[2]
                    .split(", ")
                    .map(|verb| (scope.clone(), resource.clone(), verb.to_owned())),
            );
        }
    }

    let watched = "each watched namespace";
    let all = [
        granted(
            watched,
            "manifests/base/rbac-watched-namespace.yaml",
            "stellar-operator-nodes",
        ),
        granted(watched, "manifests/install.yaml", "stellar-operator-nodes"),
        granted(
            "the operator's namespace",
            "manifests/base/rbac-own-namespace.yaml",
            "stellar-operator",
        ),
        granted("the cluster", "manifests/base/rbac-cluster.yaml", "stellar-operator"),
    ];
    let granted: BTreeSet<Right> = all.into_iter().flatten().collect();

    assert_eq!(documented, granted);
}

#[test]
fn view_role_is_read_only_and_its_resources_are_documented() {
    let granted = granted("any scope", "manifests/base/rbac-view.yaml", "stellar-operator-view");
    let security = read("docs/security.md");
    let rbac = section(&security, "## RBAC");
    let paragraph = rbac.split("stellar-operator-view").nth(1).expect("a paragraph");
    // The split has removed the backtick before the role's name.
    let documented = code_spans(&format!("`{paragraph}"));

    let verbs: BTreeSet<&str> = granted.iter().map(|(_, _, verb)| verb.as_str()).collect();
    assert_eq!(verbs, BTreeSet::from(["get", "list", "watch"]));
    for (_, resource, _) in &granted {
        assert!(documented.contains(resource), "{resource}: {paragraph}");
    }
}

#[test]
fn documented_verbs_of_the_edit_role_match_its_manifest() {
    let security = read("docs/security.md");
    let rights = section(&security, "## RBAC");
    let paragraph = rights.split("stellar-operator-edit").nth(1).expect("a paragraph");
    let granted = granted("any scope", "manifests/base/rbac-edit.yaml", "stellar-operator-edit");
    let mut verbs: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (_, resource, verb) in &granted {
        verbs.entry(resource).or_default().push(verb);
    }

    for (resource, verbs) in verbs {
        // The page says: `resource` (verb, verb).
        let rest = paragraph
            .split(&format!("`{resource}`"))
            .nth(1)
            .expect("the page names the resource");
        let (documented, _) = rest
            .trim_start_matches([' ', '(', '\n'])
            .split_once(')')
            .expect("a list of verbs");
        let mut documented: Vec<&str> = documented.split(',').map(str::trim).collect();
        documented.sort_unstable();
        assert_eq!(documented, verbs, "{resource}");
    }
}
