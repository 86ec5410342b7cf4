//! The files of the written directory. Pure.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use serde_saphyr::ser::Error;

use super::node::{ImportedNode, SecretKind};
use super::organisation;
use super::volumes::SOURCES_DIR;
use crate::commands::init::template::{quote_for_shell, quoted, substitute};
use crate::commands::init::write::SECRETS;
use crate::labels;

const BASE: &str = "base";
const NODE: &str = "node.yaml";
/// The image of the pod that receives files from a machine.
const SHELL_IMAGE: &str = "busybox:1.37";

/// Gives each of several nodes a directory. Those of different clusters or namespaces can have one name.
pub(super) fn assign_directories(nodes: &mut [ImportedNode]) {
    if nodes.len() < 2 {
        return;
    }
    let mut taken = BTreeSet::from([BASE.to_owned(), SECRETS.to_owned()]);
    for node in nodes {
        let mut names = std::iter::once(node.name.clone()).chain((2..).map(|number| format!("{}-{number}", node.name)));
        let free = names.find(|name| taken.insert(name.clone())).unwrap_or_default();
        if free != node.name {
            node.add_note("its name is taken here. Two nodes with one name need different clusters or namespaces");
        }
        node.directory = format!("{free}/");
    }
}

/// Path and content of each file.
pub(super) fn files(nodes: &[ImportedNode]) -> Result<Vec<(String, String)>, Error> {
    let (base, mut files) = (organisation::shared_spec(nodes), Vec::new());
    if let Some(spec) = &base {
        let object = json!({ "apiVersion": labels::API_VERSION, "kind": labels::KIND, "metadata": { "name": "validator" }, "spec": spec });
        let comment = "What the validators share. Apply an overlay, and never this directory.";
        files.push((
            format!("{BASE}/kustomization.yaml"),
            kustomization(comment, json!({ "resources": [NODE] }))?,
        ));
        files.push((format!("{BASE}/{NODE}"), yaml(&object)?));
    }
    for node in nodes {
        let own = [manifests(node, base.as_ref())?, for_move(node)].concat();
        files.extend(
            own.into_iter()
                .map(|(path, text)| (format!("{}{path}", node.directory), text)),
        );
    }
    Ok(files)
}

fn manifests(node: &ImportedNode, base: Option<&Value>) -> Result<Vec<(String, String)>, Error> {
    let (mut object, mut files) = (node.to_manifest(), Vec::new());
    let mut fields = json!({ "namespace": node.namespace });
    object["spec"]["suspended"] = json!(true);
    object["metadata"]
        .as_object_mut()
        .map(|metadata| metadata.remove("namespace"));
    for other in &node.objects {
        files.push((
            format!("{}.yaml", other["kind"].as_str().unwrap_or_default().to_lowercase()),
            yaml(other)?,
        ));
    }
    files.extend(has_load_balancer(node).then(|| ("peers.yaml".to_owned(), load_balancer(node))));
    let first = base.map_or_else(|| NODE.to_owned(), |_| format!("../{BASE}"));
    fields["resources"] = [first]
        .into_iter()
        .chain(files.iter().map(|(path, _)| path.clone()))
        .collect();
    if let Some(base) = base {
        organisation::remove_common(&mut object["spec"], base);
        fields["patches"] =
            json!([{ "path": NODE, "target": { "kind": labels::KIND }, "options": { "allowNameChange": true } }]);
    }
    files.push((NODE.to_owned(), yaml(&object)?));
    if !node.secrets.is_empty() {
        fields["generatorOptions"] = json!({ "disableNameSuffixHash": true });
        fields["secretGenerator"] = secrets(node, &mut files);
    }
    files.push((
        "kustomization.yaml".to_owned(),
        kustomization("Apply it to one cluster only: kubectl apply -k .", fields)?,
    ));
    Ok(files)
}

/// Adds the files of the Secrets, and returns their generators.
fn secrets(node: &ImportedNode, files: &mut Vec<(String, String)>) -> Value {
    let generators = node.secrets.iter().map(|(&secret, values)| {
        let (field, own): (_, Vec<_>) = if secret == SecretKind::Files {
            (
                "files",
                values
                    .iter()
                    .map(|(key, value)| (format!("{SECRETS}/{key}"), value.clone()))
                    .collect(),
            )
        } else {
            let lines = values.iter().map(|(key, value)| format!("{key}={value}\n"));
            ("envs", vec![(format!("{SECRETS}/{secret}.env"), lines.collect())])
        };
        let paths: Vec<String> = own.iter().map(|(path, _)| path.clone()).collect();
        files.extend(own);
        // The type of a Secret cannot change, so the cluster refuses to overwrite another one with this name.
        let owner = node.public_key.as_deref().unwrap_or(&node.name);
        json!({ "name": node.secret_name(secret), "type": format!("{}/of-{owner:.12}", labels::GROUP), field: paths })
    });
    generators.collect()
}

/// Whether peers on the internet have dialled it at an address that does not move with it.
pub(super) fn has_load_balancer(node: &ImportedNode) -> bool {
    node.is_on_machine() && !node.network().is_private()
}

fn load_balancer(node: &ImportedNode) -> String {
    let values = [
        ("{service}", &*format!("{}-peers", node.name)),
        ("{instance}", &quoted(&node.name)),
        ("{port}", &node.peer_port().to_string()),
    ];
    substitute(include_str!("../init/templates/organisation/peers.yaml"), &values)
}

/// The files that only the steps use.
fn for_move(node: &ImportedNode) -> Vec<(String, String)> {
    let text = |field: &str| node.spec[field].as_str();
    let (script, paths, image) = if node.is_on_machine() {
        (
            ("copy.sh", include_str!("templates/copy.sh")),
            node.paths.clone(),
            SHELL_IMAGE.to_owned(),
        )
    } else {
        // The cluster has pulled this image before.
        let image = format!(
            "{}:{}",
            text("image").unwrap_or("stellar/stellar-core"),
            text("version").unwrap_or_default()
        );
        (
            ("rename.sh", include_str!("templates/rename.sh")),
            node.transfer.moves.clone(),
            image,
        )
    };
    let claim = match node.transfer.reused_pvc {
        Some(_) => Some(include_str!("templates/claim.template")),
        None => (!paths.is_empty()).then_some(include_str!("templates/new-claim.template")),
    };
    let mut templates = Vec::from_iter(claim.map(|template| ("claim.template", template)));
    if !paths.is_empty() {
        templates.extend([script, ("pod.yaml", include_str!("templates/pod.yaml"))]);
    }
    let placement = [
        "affinity",
        "imagePullSecrets",
        "nodeSelector",
        "serviceAccountName",
        "tolerations",
    ]
    .iter();
    let placement: String = placement
        .filter_map(|field| Some(format!("\n  {field}: {}", node.spec.get(field)?)))
        .collect();
    let sources = (1..).zip(&node.transfer.source_pvcs).map(|(number, claim)| {
        let (path, claim) = (quoted(&format!("{SOURCES_DIR}/{claim}")), quoted(claim));
        (
            format!("\n        - {{ name: old-{number}, mountPath: {path}, readOnly: true }}"),
            format!("\n    - {{ name: old-{number}, persistentVolumeClaim: {{ claimName: {claim} }} }}"),
        )
    });
    let (mounts, volumes): (String, String) = sources.unzip();
    let values = [
        ("{name}", &*node.name),
        ("{mounts}", &mounts),
        ("{volumes}", &volumes),
        ("{namespace}", &node.namespace),
        ("{claim}", &labels::pod_claim_name(&node.name)),
        ("{image}", &quoted(&image)),
        ("{placement}", &placement),
        ("${paths}", &calls(&paths)),
    ];
    templates
        .into_iter()
        .map(|(path, template)| (format!("move/{path}"), substitute(template, &values)))
        .collect()
}

/// The lines of a script that call `$1` for each pair of paths.
fn calls(paths: &[(String, String)]) -> String {
    let lines = paths
        .iter()
        .map(|(old, new)| format!("\"$1\" {} {new}", quote_for_shell(old)));
    lines.collect::<Vec<_>>().join("\n  ")
}

fn kustomization(comment: &str, mut fields: Value) -> Result<String, Error> {
    fields["apiVersion"] = json!("kustomize.config.k8s.io/v1beta1");
    fields["kind"] = json!("Kustomization");
    Ok(format!("# {comment}\n{}", yaml(&fields)?))
}

fn yaml(value: &Value) -> Result<String, Error> {
    // A command stays on its line.
    serde_saphyr::to_string_with_options(value, serde_saphyr::ser_options! { folded_wrap_chars: 1 << 20 })
}
