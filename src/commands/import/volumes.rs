//! Plans how the ledger moves from the volumes of an old pod to the single volume of the new pod.
//!
//! The config gives the paths of the *buckets* (the files with the ledger's state), the database and the local
//! archives. Each path is traced through the old pod's mounts to a PVC. If possible, the new pod reuses the volume with
//! the buckets, which then need only a rename. A helper pod copies files from other PVCs, and the user is told about
//! everything that stays behind.

mod old_pod;

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::node::{ImportedNode, Origin};
use crate::commands::check::placeholders::FILL_IN;
use crate::labels;
pub(super) use old_pod::OldVolumes;
use old_pod::{Location, Pvc};

/// The name of the bucket directory on the new volume.
pub(super) const BUCKETS: &str = "buckets";
/// The name of the main SQLite file on the new volume.
pub(super) const DATABASE: &str = "stellar.db";
/// Where the helper pod mounts the PVCs that it copies from.
pub(super) const SOURCES_DIR: &str = "/old";

/// How the files reach the new pod.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// The old PVC whose volume the new pod takes over, or `None` if the pod gets a new volume.
    pub(super) reused_pvc: Option<String>,
    /// The other old PVCs, from which files are copied.
    pub(super) source_pvcs: BTreeSet<String>,
    /// Each source path as the helper pod sees it, and its name on the new volume.
    pub(super) moves: Vec<(String, String)>,
    /// The old paths that do not move.
    pub(super) left_behind: Vec<String>,
}

/// Plans the transfer of `node.paths`, which pairs each path in the old container with its name on the new volume.
///
/// 1. Each path on a PVC moves, provided that the whole ledger (the buckets and any SQLite database) is on PVCs.
///    Otherwise nothing moves, because the new pod refuses to start on a partial ledger.
/// 2. The target volume is chosen, and the moves to that volume become `node.transfer`.
/// 3. The paths and PVCs that stay behind get notes.
/// 4. A node imported from a workload gets a `spec.storage` that describes the target volume.
pub(super) fn plan_transfer(node: &mut ImportedNode) {
    let volumes = &node.volumes;
    let new_pvc_name = labels::pod_claim_name(&node.name);

    let mut ledger_paths = node
        .paths
        .iter()
        .filter(|(_, new_name)| new_name == BUCKETS || new_name == DATABASE);
    let is_ledger_on_pvcs = ledger_paths.all(|(old, _)| volumes.locate(old).is_ok());
    let mut paths_to_move = Vec::new();
    for (old, new_name) in &node.paths {
        if is_ledger_on_pvcs && let Ok(location) = volumes.locate(old) {
            paths_to_move.push((location, new_name.as_str()));
        }
    }

    let reused_pvc = choose_reused_pvc(&volumes.pvcs, &new_pvc_name, &paths_to_move);
    let mut transfer = Transfer::new(reused_pvc, paths_to_move);

    for (old, reason) in paths_left_behind(volumes, &node.paths, is_ledger_on_pvcs) {
        node.notes.push(format!("{old} {reason}"));
        transfer.left_behind.push(old);
    }

    for pvc in &volumes.pvcs {
        node.notes
            .extend(transfer.describe_leftover_pvc(&pvc.name, &new_pvc_name));
    }
    if !is_ledger_on_pvcs {
        // Nothing moves, so a PVC is reused only if it already has the name that the new pod mounts.
        node.notes.push(match reused_pvc {
            Some(_) => format!(
                "the new pod mounts the existing PVC {new_pvc_name} with its current contents. The pod will not start \
                 if that PVC holds an incomplete ledger (docs/existing-data.md)"
            ),
            None => "the new pod starts on an empty volume, and has to catch up from the archives of other validators"
                .to_owned(),
        });
    }

    // A StellarNode that is imported from another operator keeps its own `spec.storage`.
    if matches!(node.origin, Origin::Workload(_)) {
        let (storage, note) = storage_spec(reused_pvc);
        node.merge(&json!({ "storage": storage }));
        node.notes.extend(note);
    }
    node.transfer = transfer;
}

/// Returns each old path that does not move, with a reason that continues a sentence about the path.
fn paths_left_behind(
    volumes: &OldVolumes,
    paths: &[(String, String)],
    is_ledger_on_pvcs: bool,
) -> Vec<(String, String)> {
    let mut left_behind = Vec::new();
    for (old, new_name) in paths {
        // The note about the main database also covers files such as `stellar.db-wal` and `stellar-misc.db`.
        let is_auxiliary_sqlite_file = new_name != DATABASE && new_name.contains(".db");
        if is_auxiliary_sqlite_file {
            continue;
        }
        let reason = match volumes.locate(old) {
            // This path is part of the transfer.
            Ok(_) if is_ledger_on_pvcs => continue,
            Ok(location) => format!("stays on the PVC {}", location.pvc.name),
            Err(reason) => reason,
        };
        left_behind.push((old.clone(), reason));
    }
    left_behind
}

/// Returns the old PVC whose volume the new pod takes over, or `None` if the pod needs a new volume.
fn choose_reused_pvc<'a>(
    pvcs: &'a [Pvc],
    new_pvc_name: &str,
    paths_to_move: &[(Location<'a>, &str)],
) -> Option<&'a Pvc> {
    // The new pod mounts its PVC by name, so it gets an existing PVC of that name regardless of the content.
    if let Some(pvc) = pvcs.iter().find(|pvc| pvc.name == new_pvc_name) {
        return Some(pvc);
    }

    let (buckets, _) = paths_to_move.iter().find(|(_, new_name)| *new_name == BUCKETS)?;
    // Other pods may still need a shared PVC, so its files are copied instead.
    if buckets.pvc.is_shared {
        return None;
    }
    Some(buckets.pvc)
}

/// Returns `spec.storage` for the reused PVC or for a new volume, and a note if the PVC's size is unknown.
fn storage_spec(reused_pvc: Option<&Pvc>) -> (Value, Option<String>) {
    let Some(Pvc { name, spec, .. }) = reused_pvc else {
        return (json!({ "size": "100Gi", "storageClass": FILL_IN }), None);
    };
    match spec.pointer("/resources/requests/storage") {
        Some(size) => (json!({ "size": size, "storageClass": spec["storageClassName"] }), None),
        None => (
            json!({ "size": FILL_IN, "storageClass": FILL_IN }),
            Some(format!(
                "spec.storage needs the size and class of the PVC {name}, which the input lacks: fill in both from \
                 `kubectl get pvc`"
            )),
        ),
    }
}

impl Transfer {
    /// Plans the moves to `reused_pvc`, or to a new volume. `paths_to_move` pairs old locations with new names.
    ///
    /// The helper pod runs `templates/rename.sh`, which works in two phases. The script first gathers each source in a
    /// staging directory under its new name, and then moves the staged entries to the root of the volume.
    fn new(reused_pvc: Option<&Pvc>, mut paths_to_move: Vec<(Location<'_>, &str)>) -> Self {
        let mut transfer = Self {
            reused_pvc: reused_pvc.map(|pvc| pvc.name.clone()),
            ..Self::default()
        };

        // A file that is already in its final place normally needs no move. The exception is a volume whose root is
        // itself moved. If the buckets are at the root, for example, everything there would end up in `buckets/`,
        // including the database. A move from `stellar.db` to `stellar.db` first takes the database to the staging
        // directory.
        let is_volume_root_a_source = paths_to_move
            .iter()
            .any(|(location, _)| transfer.reuses(location.pvc) && location.path.is_empty());

        // In reverse order, a path moves before the directory that contains it.
        paths_to_move.sort_by(|(left, _), (right, _)| right.path.cmp(&left.path));
        for (location, new_name) in paths_to_move {
            let path = if location.path.is_empty() { "." } else { &location.path };
            if !transfer.reuses(location.pvc) {
                transfer.moves.push((
                    format!("{SOURCES_DIR}/{}/{path}", location.pvc.name),
                    new_name.to_owned(),
                ));
                transfer.source_pvcs.insert(location.pvc.name.clone());
            } else if path != new_name || is_volume_root_a_source {
                transfer.moves.push((path.to_owned(), new_name.to_owned()));
            }
        }

        transfer
    }

    fn reuses(&self, pvc: &Pvc) -> bool {
        self.reused_pvc.as_ref() == Some(&pvc.name)
    }

    fn describe_leftover_pvc(&self, pvc: &str, new_pvc_name: &str) -> Option<String> {
        let target = self.reused_pvc.as_deref().unwrap_or(new_pvc_name);
        if pvc == target {
            None
        } else if self.source_pvcs.contains(pvc) {
            Some(format!(
                "the PVC {pvc} is kept, but the new pod does not mount it. When you run move/rename.sh in the steps \
                 below, it copies the node's files to the volume of the PVC {target}, which needs room for them"
            ))
        } else {
            Some(format!("the PVC {pvc} is kept, but the new pod does not mount it"))
        }
    }
}
