//! Builds the files of the directory that `import` writes.
//!
//! Each node gets a kustomization with a suspended StellarNode, its secret files, and a `move/` directory with the
//! helpers that transfer its data. The validators of one organisation become overlays of a shared base.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use serde_saphyr::ser::Error;

use super::node::{ImportedNode, SecretKind};
use super::organisation;
use super::volumes::SOURCES_DIR;
use crate::commands::init::template::{quote_for_shell, quoted, substitute};
use crate::commands::init::write::SECRETS;
use crate::labels;

const BASE_DIR: &str = "base";
const NODE_FILE: &str = "node.yaml";
/// The image of the helper pod that receives the files of a node from outside Kubernetes.
const SHELL_IMAGE: &str = "busybox:1.37";
/// The settings that the helper pod copies from the node, so that it can run wherever the node can.
const PLACEMENT_FIELDS: [&str; 5] = [
    "affinity",
    "imagePullSecrets",
    "nodeSelector",
    "serviceAccountName",
    "tolerations",
];

/// Gives each node a unique subdirectory, unless there is only one node.
///
/// Nodes from different clusters or namespaces may have the same name.
pub(super) fn assign_directories(nodes: &mut [ImportedNode]) {
    if nodes.len() < 2 {
        return;
    }

    let mut taken = BTreeSet::from([BASE_DIR.to_owned(), SECRETS.to_owned()]);
    for node in nodes {
        let mut names = std::iter::once(node.name.clone()).chain((2..).map(|number| format!("{}-{number}", node.name)));
        let directory = names.find(|name| taken.insert(name.clone())).unwrap_or_default();
        if directory != node.name {
            node.add_note(
                "the directory with this node's name is taken, so a number was appended. Two nodes with the same name \
                 must run in different clusters or namespaces",
            );
        }
        node.directory = format!("{directory}/");
    }
}

/// Returns the relative path and the content of each file.
pub(super) fn files(nodes: &[ImportedNode]) -> Result<Vec<(String, String)>, Error> {
    let mut files = Vec::new();

    let base = organisation::shared_spec(nodes);
    if let Some(spec) = &base {
        let object = json!({
            "apiVersion": labels::API_VERSION,
            "kind": labels::KIND,
            "metadata": { "name": "validator" },
            "spec": spec,
        });
        let comment = "Settings that the validators share. Apply an overlay, and never this directory.";
        files.push((
            format!("{BASE_DIR}/kustomization.yaml"),
            kustomization(comment, json!({ "resources": [NODE_FILE] }))?,
        ));
        files.push((format!("{BASE_DIR}/{NODE_FILE}"), to_yaml(&object)?));
    }

    for node in nodes {
        for (path, text) in [manifests(node, base.as_ref())?, migration_files(node)].concat() {
            files.push((format!("{}{path}", node.directory), text));
        }
    }

    Ok(files)
}

/// Returns the files of a node's kustomization. With a `base` spec, the node's manifest is a patch of that base.
fn manifests(node: &ImportedNode, base: Option<&Value>) -> Result<Vec<(String, String)>, Error> {
    let mut object = node.to_manifest();
    // The old node still runs with the same seed or data. A migration step resumes the new node once the old node has
    // stopped.
    object["spec"]["suspended"] = json!(true);
    if let Some(metadata) = object["metadata"].as_object_mut() {
        metadata.remove("namespace");
    }

    let mut files = Vec::new();
    for extra_object in &node.objects {
        files.push((
            format!(
                "{}.yaml",
                extra_object["kind"].as_str().unwrap_or_default().to_lowercase()
            ),
            to_yaml(extra_object)?,
        ));
    }
    if has_load_balancer(node) {
        files.push(("peers.yaml".to_owned(), load_balancer(node)));
    }

    let node_resource = match base {
        Some(_) => format!("../{BASE_DIR}"),
        None => NODE_FILE.to_owned(),
    };
    let mut kustomization_fields = json!({ "namespace": node.namespace });
    kustomization_fields["resources"] = [node_resource]
        .into_iter()
        .chain(files.iter().map(|(path, _)| path.clone()))
        .collect();
    if let Some(base) = base {
        organisation::remove_common(&mut object["spec"], base);
        kustomization_fields["patches"] =
            json!([{ "path": NODE_FILE, "target": { "kind": labels::KIND }, "options": { "allowNameChange": true } }]);
    }
    files.push((NODE_FILE.to_owned(), to_yaml(&object)?));

    if !node.secrets.is_empty() {
        kustomization_fields["generatorOptions"] = json!({ "disableNameSuffixHash": true });
        kustomization_fields["secretGenerator"] = add_secret_files(node, &mut files);
    }

    files.push((
        "kustomization.yaml".to_owned(),
        kustomization("Apply it to one cluster only: kubectl apply -k .", kustomization_fields)?,
    ));
    Ok(files)
}

/// Adds the node's secret files to `files`, and returns the `secretGenerator` list that reads them.
fn add_secret_files(node: &ImportedNode, files: &mut Vec<(String, String)>) -> Value {
    // The type of a Secret is immutable, so a unique type stops this node from overwriting another node's Secret.
    let owner = node.public_key.as_deref().unwrap_or(&node.name);
    let secret_type = format!("{}/of-{owner:.12}", labels::GROUP);

    let mut generators = Vec::new();
    for (&kind, values) in &node.secrets {
        let mut generator = json!({ "name": node.secret_name(kind), "type": secret_type });
        if kind == SecretKind::Files {
            let mut paths = Vec::new();
            for (key, value) in values {
                let path = format!("{SECRETS}/{key}");
                paths.push(path.clone());
                files.push((path, value.clone()));
            }
            generator["files"] = json!(paths);
        } else {
            let path = format!("{SECRETS}/{kind}.env");
            let lines = values.iter().map(|(key, value)| format!("{key}={value}\n"));
            generator["envs"] = json!([path]);
            files.push((path, lines.collect()));
        }
        generators.push(generator);
    }

    Value::Array(generators)
}

/// Returns `true` if the node needs a new public address, because peers on the internet dialled its old host.
pub(super) fn has_load_balancer(node: &ImportedNode) -> bool {
    node.is_outside_kubernetes() && !node.network().is_private()
}

fn load_balancer(node: &ImportedNode) -> String {
    let values = [
        ("{service}", &*format!("{}-peers", node.name)),
        ("{instance}", &quoted(&node.name)),
        ("{port}", &node.peer_port().to_string()),
    ];
    substitute(include_str!("../init/templates/organisation/peers.yaml"), &values)
}

/// Returns the files in `move/`: a PVC template, a helper pod, and the script that moves the data.
///
/// A node from outside Kubernetes gets `copy.sh`, which uploads its files to a new volume. Any other node gets
/// `rename.sh`, which arranges the files of its old PVCs on the volume that the new pod will mount.
fn migration_files(node: &ImportedNode) -> Vec<(String, String)> {
    // Each pair is an old path and its name on the new volume. `paths` has the old paths as the config names them, and
    // `transfer.moves` as the helper pod sees them on the old PVCs.
    let paths = if node.is_outside_kubernetes() {
        &node.paths
    } else {
        &node.transfer.moves
    };

    let mut templates = Vec::new();
    // Both templates create the new pod's PVC: from the old PVC whose volume is reused, or else from `spec.storage`.
    if node.transfer.reused_pvc.is_some() {
        templates.push(("claim.template", include_str!("templates/claim.template")));
    } else if !paths.is_empty() {
        templates.push(("claim.template", include_str!("templates/new-claim.template")));
    }
    if !paths.is_empty() {
        if node.is_outside_kubernetes() {
            templates.push(("copy.sh", include_str!("templates/copy.sh")));
        } else {
            templates.push(("rename.sh", include_str!("templates/rename.sh")));
        }
        templates.push(("pod.yaml", include_str!("templates/pod.yaml")));
    }

    // These YAML fragments are indented for `templates/pod.yaml`.
    let placement: String = PLACEMENT_FIELDS
        .iter()
        .filter_map(|field| Some(format!("\n  {field}: {}", node.spec.get(field)?)))
        .collect();
    let mut mounts = String::new();
    let mut volumes = String::new();
    for (number, pvc) in (1..).zip(&node.transfer.source_pvcs) {
        let path = quoted(&format!("{SOURCES_DIR}/{pvc}"));
        let pvc = quoted(pvc);
        mounts += &format!("\n        - {{ name: old-{number}, mountPath: {path}, readOnly: true }}");
        volumes += &format!("\n    - {{ name: old-{number}, persistentVolumeClaim: {{ claimName: {pvc} }} }}");
    }

    let values = [
        ("{name}", &*node.name),
        ("{mounts}", &mounts),
        ("{volumes}", &volumes),
        ("{namespace}", &node.namespace),
        ("{claim}", &labels::pod_claim_name(&node.name)),
        ("{image}", &quoted(&helper_image(node))),
        ("{placement}", &placement),
        ("${paths}", &script_calls(paths)),
    ];
    templates
        .into_iter()
        .map(|(path, template)| (format!("move/{path}"), substitute(template, &values)))
        .collect()
}

fn helper_image(node: &ImportedNode) -> String {
    if node.is_outside_kubernetes() {
        return SHELL_IMAGE.to_owned();
    }

    // The cluster is known to be able to pull the node's own image.
    let image = node.spec["image"].as_str().unwrap_or("stellar/stellar-core");
    let version = node.spec["version"].as_str().unwrap_or_default();
    format!("{image}:{version}")
}

/// Returns the body of the scripts' `each` function: a line `"$1" OLD NEW` per path, where `$1` is a callback.
fn script_calls(paths: &[(String, String)]) -> String {
    let lines = paths
        .iter()
        .map(|(old, new)| format!("\"$1\" {} {new}", quote_for_shell(old)));
    lines.collect::<Vec<_>>().join("\n  ")
}

fn kustomization(comment: &str, mut fields: Value) -> Result<String, Error> {
    fields["apiVersion"] = json!("kustomize.config.k8s.io/v1beta1");
    fields["kind"] = json!("Kustomization");
    Ok(format!("# {comment}\n{}", to_yaml(&fields)?))
}

fn to_yaml(value: &Value) -> Result<String, Error> {
    // Long lines are not folded, so that archive commands stay readable.
    serde_saphyr::to_string_with_options(value, serde_saphyr::ser_options! { folded_wrap_chars: 1 << 20 })
}
