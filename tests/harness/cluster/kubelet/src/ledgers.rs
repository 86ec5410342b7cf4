//! Gives each volume a ledger, and tells which validators are a quorum.
//!
//! A volume's ledger is the file `ledger` on it: a number. Equal numbers have equal hashes.

use std::collections::HashSet;
use std::io;
use std::path::Path;

use serde_json::json;

const FILE: &str = "volumes/data/ledger";
const MARKER: &str = "volumes/data/.ledger-compared";

/// The ledger on the volume of the pod with this directory.
fn read(pod: &Path) -> u64 {
    let text = std::fs::read_to_string(pod.join(FILE)).unwrap_or_default();
    text.trim().parse().unwrap_or(1)
}

/// Leaves what the container `new-db` finds: the ledger, and the last checkpoint of an external archive.
pub(crate) fn leave_findings(pod: &Path, checkpoint: Option<&String>) -> io::Result<()> {
    let (number, tmp) = (read(pod), pod.join("volumes/tmp"));
    let mut handover = json!({ "ledger": format!("{number}:{number:016x}") });
    // The scripts of formats 3 to 5 leave a file for each.
    let info = json!({ "info": { "ledger": { "num": number, "hash": format!("{number:016x}").repeat(4) } } });
    std::fs::write(tmp.join("offline-info.json"), info.to_string())?;
    if let Some(checkpoint) = checkpoint {
        std::fs::write(tmp.join("archive-checkpoints"), checkpoint)?;
        handover["checkpoints"] = json!({ "commands": checkpoint.parse::<u32>().ok() });
    }
    std::fs::create_dir_all(tmp.join(".stellar-operator"))?;
    std::fs::write(tmp.join(".stellar-operator/handover.json"), handover.to_string())
}

/// Notes in the volume's marker that the tasks of an order are done, as the core container does before stellar-core runs.
pub(crate) fn finish_order(pod: &Path) -> io::Result<()> {
    let file = pod.join(MARKER);
    let text = std::fs::read_to_string(&file).unwrap_or_default();
    let mut marker: serde_json::Map<_, _> = serde_json::from_str(&text).unwrap_or_default();
    match marker.remove("unfinished") {
        Some(_) => replace(&file, &json!(marker).to_string()),
        None => Ok(()),
    }
}

/// Closes a ledger on the volumes of these pods.
pub(crate) fn close(pods: &[&Path]) {
    let next = pods.iter().map(|pod| read(pod)).max().unwrap_or(1) + 1;
    for pod in pods {
        // The pod may be gone.
        let _ = replace(&pod.join(FILE), &next.to_string());
    }
}

/// In one step: a reader would take an empty file for the genesis ledger.
fn replace(file: &Path, text: &str) -> io::Result<()> {
    let part = file.with_extension("part");
    std::fs::write(&part, text)?;
    std::fs::rename(part, file)
}

/// A `[QUORUM_SET]`.
#[derive(Debug)]
pub(crate) struct QuorumSet {
    percent: usize,
    keys: Vec<String>,
    inner: Vec<Self>,
}

impl QuorumSet {
    /// An alias stays as it is, and so counts as a validator that runs elsewhere.
    pub(crate) fn of(table: &toml::Table) -> Self {
        let percent = table.get("THRESHOLD_PERCENT").and_then(toml::Value::as_integer);
        let members = table.get("VALIDATORS").and_then(toml::Value::as_array);
        let keys = members
            .into_iter()
            .flatten()
            .filter_map(|member| member.as_str()?.split(' ').next());
        Self {
            percent: percent.and_then(|percent| percent.try_into().ok()).unwrap_or(67),
            keys: keys.map(str::to_owned).collect(),
            inner: table.values().filter_map(toml::Value::as_table).map(Self::of).collect(),
        }
    }

    /// Whether enough of its members are not among these.
    pub(crate) fn is_met_without(&self, absent: &HashSet<&str>) -> bool {
        let keys = self.keys.iter().filter(|key| !absent.contains(key.as_str()));
        let present = keys.count() + self.inner.iter().filter(|set| set.is_met_without(absent)).count();
        present * 100 >= (self.keys.len() + self.inner.len()) * self.percent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_of_four_are_a_quorum() {
        let set = QuorumSet::of(&r#"VALIDATORS=["a one", "b", "c", "d"]"#.parse().unwrap());
        assert!(set.is_met_without(&["a"].into()));
        assert!(!set.is_met_without(&["a", "b"].into()));
    }
}
