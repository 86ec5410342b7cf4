//! Whether the ledger of a guest outlives its pod.
//!
//! Only its config says where the ledger is, and admission cannot read that. So the paths of the mounts decide, unless an
//! annotation names the volume. On doubt the ledger counts as lost.

use std::collections::BTreeMap;

use crate::admission::stateful_set::items;
use crate::util::json::Json;

/// Words of a path that holds a ledger.
const OF_LEDGER: [&str; 6] = ["stellar", "ledger", "buckets", "data", "database", "db"];
/// Words of a path that holds something else.
#[rustfmt::skip]
const OF_OTHERS: [&str; 14] = [
    "log", "logs", "history", "archive", "archives", "backup", "backups", "config", "etc", "secret", "secrets", "tmp", "run", "shm",
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Likelihood {
    Possible,
    Likely,
}

/// Whether the container of this name keeps its ledger on a volume claim. `named` is the volume of the annotation.
pub(super) fn has_claim(object: &Json<'_>, container: &str, named: Option<&str>) -> bool {
    let pod = &object["spec"]["template"]["spec"];
    let volumes = items(&pod["volumes"]).filter_map(|volume| {
        let is = |kind: &str| volume[kind].is_object();
        let is_claim = is("persistentVolumeClaim");
        (is_claim || is("emptyDir") || is("ephemeral") || is("hostPath")).then_some((volume, is_claim))
    });
    let claims = items(&object["spec"]["volumeClaimTemplates"]).map(|claim| (&claim["metadata"], true));
    let writable: BTreeMap<&str, bool> = volumes
        .chain(claims)
        .filter_map(|(volume, is_claim)| Some((volume["name"].as_str()?, is_claim)))
        .collect();
    let core = items(&pod["containers"]).filter(|one| one["name"] == container);
    let mounts = core.flat_map(|core| items(&core["volumeMounts"]));
    let candidates = mounts.filter(|mount| mount["readOnly"] != true).filter_map(|mount| {
        let name = mount["name"].as_str()?;
        let likelihood = match named {
            Some(named) => (name == named).then_some(Likelihood::Likely),
            None => of_path(mount["mountPath"].as_str()?),
        };
        Some((likelihood?, !writable.get(name)?))
    });
    candidates.max().is_some_and(|(_, is_lost)| !is_lost)
}

fn of_path(path: &str) -> Option<Likelihood> {
    let has = |words: &[&str]| path.split(['/', '-', '_', '.']).any(|word| words.contains(&word));
    match has(&OF_LEDGER) {
        _ if has(&OF_OTHERS) => None,
        true => Some(Likelihood::Likely),
        false => Some(Likelihood::Possible),
    }
}
