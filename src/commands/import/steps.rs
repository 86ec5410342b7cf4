//! The text that `import` prints: what it left out, what is left to fill in, and the steps of each move. Pure.

use super::helm::HelmRelease;
use super::layout::has_load_balancer;
use super::node::{ImportedNode, OldObjects, Origin};
use crate::commands::check::placeholders::{FILL_IN, has_placeholder};
use crate::commands::init::template::{quote_for_shell, substitute};
use crate::labels;
use crate::util::text::plain;

/// The file that keeps the text.
pub(super) const FILE: &str = "steps.txt";
/// Joins the commands of a step.
const AND: &str = " &&\n";

pub(super) fn render(root: &str, nodes: &[ImportedNode], files: &[(String, String)]) -> String {
    // No command may take it for an option.
    let root = format!(
        "{}{}",
        if root.starts_with('-') { "./" } else { "" },
        root.trim_end_matches('/')
    );
    let directory =
        |node: &ImportedNode| quote_for_shell(&plain(format!("{root}/{}", node.directory).trim_end_matches('/')));
    let names: Vec<&str> = nodes.iter().map(|node| &*node.name).collect();
    let mut lines = vec![format!(
        "Wrote {} to {root}, suspended. This text is also in {FILE} there.",
        names.join(", ")
    )];
    if nodes.iter().any(|node| !node.secrets.is_empty()) {
        lines.push("git ignores the files in secrets/: keep a copy.".to_owned());
    }
    lines.extend(nodes.iter().flat_map(findings));
    lines.extend(block(format!("Replace each {FILL_IN}:"), placeholders(&root, files)));
    let mut text: String = lines.iter().map(|line| plain(line) + "\n").collect();
    let is_of_operator = nodes.iter().any(|node| matches!(node.origin, Origin::StellarK8s));
    text += &format!("\n{}\n", section(if is_of_operator { "retire" } else { "install" }));
    for node in nodes {
        text += &format!("\nMove {}. Stop at the first command that fails.\n", node.name);
        text.extend(
            (1..)
                .zip(steps(node, &directory(node)))
                .map(|(number, step)| format!("\n{number}. {step}\n")),
        );
    }
    text
}

fn block(heading: String, items: Vec<String>) -> Vec<String> {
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
        .map(|(reason, all)| format!("{}: {reason}", all.join(", ")));
    let dropped = block(
        format!("Dropped from {} ({}):", node.name, node.input.name),
        dropped.collect(),
    );
    [dropped, block(format!("Notes on {}:", node.name), node.notes.clone())].concat()
}

/// The place and the key of each placeholder. The rest of its line may be a password.
fn placeholders(root: &str, files: &[(String, String)]) -> Vec<String> {
    let places = files.iter().flat_map(|(path, text)| {
        let open = (1..).zip(text.lines()).filter(|(_, line)| has_placeholder(line));
        open.map(move |(number, line)| {
            format!(
                "{root}/{path}:{number}: {}",
                line.split([':', '=']).next().unwrap_or_default().trim()
            )
        })
    });
    places.collect()
}

/// The names of a node's sections, each with whether it applies.
fn sections(node: &ImportedNode, release: &OldObjects) -> Vec<(&'static str, bool)> {
    let (old_claim, has_moves) = (node.transfer.reused_pvc.as_ref(), !node.transfer.moves.is_empty());
    let has_volume = old_claim.is_some() || has_moves;
    vec![
        ("check", true),
        ("prepare", node.is_on_machine()),
        ("copy", node.is_on_machine()),
        ("ask helm", matches!(release.helm, Some(HelmRelease::Unnamed))),
        ("keep", !node.volumes.pvcs.is_empty()),
        ("stop", !node.is_on_machine()),
        (
            "bind",
            old_claim.is_some_and(|old| *old != labels::pod_claim_name(&node.name)),
        ),
        ("create", old_claim.is_none() && has_moves),
        ("rename", has_moves),
        ("start", !has_volume),
        ("start on volume", has_volume),
        ("address", has_load_balancer(node)),
        ("expose", node.is_on_machine() && !has_load_balancer(node)),
        ("router", release.router.is_some()),
        ("wait", node.is_validator()),
        ("forget", release.helm.is_some()),
        ("old config", release.config_map.is_some()),
    ]
}

fn steps(node: &ImportedNode, directory: &str) -> Vec<String> {
    let bare = OldObjects::new(&node.name, node.is_validator().then(|| labels::pod_name(&node.name)));
    let release = match &node.origin {
        Origin::Chart(release) => release,
        Origin::Machine { .. } | Origin::StellarK8s => &bare,
    };
    let mut values = words(node, release);
    values.push(("{directory}", directory.to_owned()));
    let forget = match release.helm {
        Some(HelmRelease::Named { .. }) => "known release",
        Some(HelmRelease::Unnamed) | None => "asked release",
    };
    values.extend([
        ("{retain}", retain(node, &values)),
        ("{delete}", delete(node, release, &values)),
        ("{resume}", fill("resume", &values)),
        ("{forget}", fill(forget, &values)),
    ]);
    fill_each(sections(node, release), &values)
}

/// A placeholder of the sections, and its text.
type Word = (&'static str, String);

fn words(node: &ImportedNode, release: &OldObjects) -> Vec<Word> {
    // A Deployment that is deleted in the foreground outlives its pods.
    let pod = release
        .pod
        .as_ref()
        .map_or_else(|| release.workload.clone(), |pod| format!("pod/{pod}"));
    let old: Vec<_> = [&pod]
        .into_iter()
        .chain(&release.replaced)
        .map(|object| word(object))
        .collect();
    let claims: Vec<_> = node.volumes.pvcs.iter().map(|claim| word(&claim.name)).collect();
    let loss = match &node.transfer.left_behind[..] {
        [] => String::new(),
        left => format!(
            ". NO STEP MOVES {}, so first save what you need",
            plain(&left.join(", "))
        ),
    };
    let mut values = vec![
        ("{name}", node.name.clone()),
        ("{workload}", release.workload.clone()),
        ("{kubectl}", format!("kubectl -n {}", word(&node.namespace))),
        ("{namespace}", word(&node.namespace)),
        ("{claim}", labels::pod_claim_name(&node.name)),
        ("{claims}", claims.join(", ")),
        ("{old}", old.join(" ")),
        ("{pod}", pod),
        ("{loss}", loss),
    ];
    values.extend(
        node.transfer
            .reused_pvc
            .as_ref()
            .map(|name| ("{old_claim}", word(name))),
    );
    values.extend(release.config_map.as_ref().map(|name| ("{config_map}", word(name))));
    values.extend(release.router.as_ref().map(|name| ("{router}", word(name))));
    if let Some(HelmRelease::Named { name, namespace }) = &release.helm {
        values.extend([("{release}", word(name)), ("{release_namespace}", word(namespace))]);
    }
    if let Origin::Machine { address } = &node.origin {
        values.push(("{address}", plain(address.as_deref().unwrap_or("its DNS name"))));
    }
    values
}

/// The commands that protect each volume of the old pod, whatever it holds.
fn retain(node: &ImportedNode, values: &[Word]) -> String {
    let each = node.volumes.pvcs.iter().flat_map(|claim| {
        let values = [values, &[("{each_claim}", word(&claim.name))]].concat();
        fill_each([("retain", true), ("disown", claim.is_ephemeral)], &values)
    });
    let reserve = fill_each([("reserve", node.transfer.reused_pvc.is_some())], values);
    each.chain(reserve).collect::<Vec<_>>().join(AND)
}

/// The commands that stop the old pod. A StatefulSet can own PVCs that the input does not show, so it takes nothing along.
fn delete(node: &ImportedNode, release: &OldObjects, values: &[Word]) -> String {
    let is_of_operator = matches!(node.origin, Origin::StellarK8s);
    let parts = [
        // Without a PVC, no earlier command has failed in a wrong namespace.
        ("find", node.volumes.pvcs.is_empty()),
        ("retired", is_of_operator),
        ("orphan", release.pod.is_some()),
        ("delete", true),
        ("delete leftovers", is_of_operator),
    ];
    fill_each(parts, values).join(AND)
}

fn word(text: &str) -> String {
    quote_for_shell(&plain(text))
}

fn fill_each(sections: impl IntoIterator<Item = (&'static str, bool)>, values: &[Word]) -> Vec<String> {
    let applied = sections.into_iter().filter(|(_, applies)| *applies);
    applied.map(|(name, _)| fill(name, values)).collect()
}

fn fill(name: &str, values: &[Word]) -> String {
    let values: Vec<(&str, &str)> = values.iter().map(|(name, value)| (*name, &**value)).collect();
    substitute(section(name), &values)
}

fn section(name: &str) -> &'static str {
    let mut all = include_str!("templates/steps.txt").split("== ");
    all.find_map(|section| section.strip_prefix(name)?.strip_prefix('\n'))
        .unwrap_or_default()
        .trim_end()
}
