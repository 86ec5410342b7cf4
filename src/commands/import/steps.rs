//! Renders the text that `import` prints: dropped settings, placeholders to fill in, and the migration steps.
//!
//! The wording of the steps is in `templates/steps.txt`, in sections that start with `== name`. This module selects the
//! sections that apply to a node, and substitutes values such as `{name}` in them.
//!
//! The steps depend on where the old node runs: outside Kubernetes, in a *workload* (a StatefulSet or Deployment), or
//! under Stellar-K8s, a different operator that this operator replaces.

use super::helm::HelmRelease;
use super::layout::has_load_balancer;
use super::node::{ImportedNode, OldObjects, Origin};
use crate::commands::check::placeholders::{FILL_IN, has_placeholder};
use crate::commands::init::template::{quote_for_shell, substitute};
use crate::labels;
use crate::util::text::plain;

/// The file in the output directory that gets a copy of the text.
pub(super) const FILE: &str = "steps.txt";
/// Joins the commands of a step.
const AND: &str = " &&\n";

/// Renders the whole text. `root` is the output directory, and `files` are the paths and contents written there.
pub(super) fn render(root: &str, nodes: &[ImportedNode], files: &[(String, String)]) -> String {
    // A leading dash would make the printed commands treat the directory as an option.
    let prefix = if root.starts_with('-') { "./" } else { "" };
    let root = format!("{prefix}{}", root.trim_end_matches('/'));

    let names: Vec<&str> = nodes.iter().map(|node| &*node.name).collect();
    let mut lines = vec![format!(
        "Wrote {} to {root}, suspended. This text is also in {FILE} there.",
        names.join(", ")
    )];
    if nodes.iter().any(|node| !node.secrets.is_empty()) {
        lines.push("git ignores the files in secrets/: keep a copy.".to_owned());
    }
    lines.extend(nodes.iter().flat_map(findings));
    lines.extend(bullet_list(
        format!("Replace each {FILL_IN}:"),
        placeholders(&root, files),
    ));
    let mut text: String = lines.iter().map(|line| plain(line) + "\n").collect();

    let is_from_stellar_k8s = nodes.iter().any(|node| matches!(node.origin, Origin::StellarK8s));
    text += &format!(
        "\n{}\n",
        section(if is_from_stellar_k8s {
            "replace old operator"
        } else {
            "install"
        })
    );

    for node in nodes {
        text += &format!("\nMove {}. Stop at the first command that fails.\n", node.name);
        let directory = shell_word(format!("{root}/{}", node.directory).trim_end_matches('/'));
        for (number, step) in (1..).zip(steps(node, &directory)) {
            text += &format!("\n{number}. {step}\n");
        }
    }

    text
}

fn bullet_list(heading: String, items: Vec<String>) -> Vec<String> {
    if items.is_empty() {
        return items;
    }
    [String::new(), heading]
        .into_iter()
        .chain(items.iter().map(|item| format!("  - {item}")))
        .collect()
}

fn findings(node: &ImportedNode) -> Vec<String> {
    let dropped = node
        .dropped
        .iter()
        .map(|(reason, settings)| format!("{}: {reason}", settings.join(", ")));
    let dropped = bullet_list(
        format!("Dropped from {} ({}):", node.name, node.input.name),
        dropped.collect(),
    );
    [
        dropped,
        bullet_list(format!("Notes on {}:", node.name), node.notes.clone()),
    ]
    .concat()
}

/// Lists the file, line and key of each placeholder. The rest of the line is omitted, as it may contain a password.
fn placeholders(root: &str, files: &[(String, String)]) -> Vec<String> {
    let mut locations = Vec::new();
    for (path, text) in files {
        for (number, line) in (1..).zip(text.lines()) {
            if has_placeholder(line) {
                let key = line.split([':', '=']).next().unwrap_or_default().trim();
                locations.push(format!("{root}/{path}:{number}: {key}"));
            }
        }
    }
    locations
}

/// Returns the template section of each step in order, and whether the step applies to this node.
fn sections(node: &ImportedNode, old_objects: &OldObjects) -> Vec<(&'static str, bool)> {
    // The new pod either takes over the volume of an old PVC, or gets a new volume. Its PVC has a fixed name, so a
    // reused volume whose PVC has another name must be bound to a new PVC.
    let reused_pvc = node.transfer.reused_pvc.as_ref();
    let has_files_to_move = !node.transfer.moves.is_empty();
    let starts_with_old_data = reused_pvc.is_some() || has_files_to_move;
    let needs_rebinding = reused_pvc.is_some_and(|name| *name != labels::pod_claim_name(&node.name));

    vec![
        ("check", true),
        // These two steps upload the old machine's files to a new volume, and include stopping the old node.
        ("prepare", node.is_outside_kubernetes()),
        ("copy", node.is_outside_kubernetes()),
        (
            "find helm release",
            matches!(old_objects.helm, Some(HelmRelease::Unnamed)),
        ),
        ("protect volumes", !node.volumes.pvcs.is_empty()),
        ("stop", !node.is_outside_kubernetes()),
        ("rebind volume", needs_rebinding),
        ("create volume", reused_pvc.is_none() && has_files_to_move),
        ("move files", has_files_to_move),
        ("start", !starts_with_old_data),
        ("start on volume", starts_with_old_data),
        ("update dns", has_load_balancer(node)),
        ("expose", node.is_outside_kubernetes() && !has_load_balancer(node)),
        // SDF's chart serves the history archive through an nginx *router*, which has to load its rewritten config.
        ("restart archive router", old_objects.router.is_some()),
        ("wait", node.is_validator()),
        // Otherwise a later `helm upgrade` or `helm uninstall` would act on the new StatefulSet.
        ("delete helm record", old_objects.helm.is_some()),
        ("delete old config", old_objects.config_map.is_some()),
    ]
}

/// Renders the migration steps of one node.
fn steps(node: &ImportedNode, directory: &str) -> Vec<String> {
    // Only an imported workload names its old objects. Stellar-K8s names them after the node: a StatefulSet for a
    // validator, and otherwise a Deployment. The steps for a node outside Kubernetes do not use them.
    let stateful_set_pod = node.is_validator().then(|| labels::pod_name(&node.name));
    let default_objects = OldObjects::new(&node.name, stateful_set_pod);
    let old_objects = match &node.origin {
        Origin::Workload(old_objects) => old_objects,
        Origin::OutsideKubernetes { .. } | Origin::StellarK8s => &default_objects,
    };

    let mut values = substitutions(node, old_objects);
    values.push(("{directory}", directory.to_owned()));

    // These values are themselves built from template sections.
    let helm_section = match old_objects.helm {
        Some(HelmRelease::Named { .. }) => "known release",
        Some(HelmRelease::Unnamed) | None => "looked-up release",
    };
    values.extend([
        ("{retain}", retain_commands(node, &values)),
        ("{delete}", delete_commands(node, old_objects, &values)),
        ("{resume}", fill_section("resume", &values)),
        ("{delete_helm_record}", fill_section(helm_section, &values)),
    ]);

    fill_applicable_sections(sections(node, old_objects), &values)
}

/// A template variable, such as `{name}`, and its value.
type Substitution = (&'static str, String);

fn substitutions(node: &ImportedNode, old_objects: &OldObjects) -> Vec<Substitution> {
    // A Deployment's pod has no fixed name, but deleting the Deployment in the foreground waits for its pods.
    let pod_or_deployment = old_objects
        .pod
        .as_ref()
        .map_or_else(|| old_objects.workload.clone(), |pod| format!("pod/{pod}"));
    let objects_to_delete: Vec<_> = [&pod_or_deployment]
        .into_iter()
        .chain(&old_objects.replaced)
        .map(|object| shell_word(object))
        .collect();
    let pvcs: Vec<_> = node.volumes.pvcs.iter().map(|pvc| shell_word(&pvc.name)).collect();
    // This is appended to "Stop the old pod. Its PVCs stay" in the `stop` section.
    let data_loss_warning = match &node.transfer.left_behind[..] {
        [] => String::new(),
        left => format!(
            ". WARNING: the migration does not move {} to the new pod. Data that is not on a PVC may be lost with the \
             old pod, so first save what you need",
            plain(&left.join(", "))
        ),
    };

    let mut values = vec![
        ("{name}", node.name.clone()),
        ("{workload}", old_objects.workload.clone()),
        ("{kubectl}", format!("kubectl -n {}", shell_word(&node.namespace))),
        ("{namespace}", shell_word(&node.namespace)),
        ("{claim}", labels::pod_claim_name(&node.name)),
        ("{claims}", pvcs.join(", ")),
        ("{old}", objects_to_delete.join(" ")),
        ("{pod}", pod_or_deployment),
        ("{loss}", data_loss_warning),
    ];

    for (variable, name) in [
        ("{old_claim}", &node.transfer.reused_pvc),
        ("{config_map}", &old_objects.config_map),
        ("{router}", &old_objects.router),
    ] {
        if let Some(name) = name {
            values.push((variable, shell_word(name)));
        }
    }
    if let Some(HelmRelease::Named { name, namespace }) = &old_objects.helm {
        values.extend([
            ("{release}", shell_word(name)),
            ("{release_namespace}", shell_word(namespace)),
        ]);
    }
    if let Origin::OutsideKubernetes { address } = &node.origin {
        values.push(("{address}", plain(address.as_deref().unwrap_or("its DNS name"))));
    }

    values
}

/// Returns the commands that protect the old pod's volumes from deletion, and create the new PVC for a reused volume.
fn retain_commands(node: &ImportedNode, values: &[Substitution]) -> String {
    let mut commands = Vec::new();
    for pvc in &node.volumes.pvcs {
        let values = [values, &[("{each_claim}", shell_word(&pvc.name))]].concat();
        commands.push(fill_section("retain", &values));
        if pvc.is_ephemeral {
            // The pod owns an ephemeral PVC, which would be deleted with the pod.
            commands.push(fill_section("disown", &values));
        }
    }

    if node.transfer.reused_pvc.is_some() {
        commands.push(fill_section("create new pvc", values));
    }
    commands.join(AND)
}

/// Returns the commands that stop the old pod.
///
/// A StatefulSet is deleted without its dependents, because it may own PVCs that the input does not show.
fn delete_commands(node: &ImportedNode, old_objects: &OldObjects, values: &[Substitution]) -> String {
    let is_from_stellar_k8s = matches!(node.origin, Origin::StellarK8s);
    let parts = [
        // The deletions ignore missing objects, so an earlier command has to catch a wrong namespace. The commands
        // that protect the PVCs normally do that. Without PVCs, the workload is looked up instead.
        ("find", node.volumes.pvcs.is_empty()),
        ("confirm old node is deleted", is_from_stellar_k8s),
        // `pod` is set only for a StatefulSet.
        ("orphan", old_objects.pod.is_some()),
        ("delete", true),
        ("delete leftovers", is_from_stellar_k8s),
    ];
    fill_applicable_sections(parts, values).join(AND)
}

fn shell_word(text: &str) -> String {
    quote_for_shell(&plain(text))
}

fn fill_applicable_sections(
    sections: impl IntoIterator<Item = (&'static str, bool)>,
    values: &[Substitution],
) -> Vec<String> {
    let applied = sections.into_iter().filter(|(_, applies)| *applies);
    applied.map(|(name, _)| fill_section(name, values)).collect()
}

fn fill_section(name: &str, values: &[Substitution]) -> String {
    let values: Vec<(&str, &str)> = values.iter().map(|(name, value)| (*name, &**value)).collect();
    substitute(section(name), &values)
}

fn section(name: &str) -> &'static str {
    include_str!("templates/steps.txt")
        .split("== ")
        .find_map(|section| section.strip_prefix(name)?.strip_prefix('\n'))
        .unwrap_or_default()
        .trim_end()
}
