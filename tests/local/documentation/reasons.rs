//! The tables of the manual explain exactly the conditions, reasons and Events of the code.

use std::collections::BTreeSet;

use stellar_k8s::controller::model::conditions::{ConditionType, Reason};
use stellar_k8s::controller::status::events::EventReason;
use strum::VariantArray as _;

use crate::{code, read, rows, section};

#[test]
fn documented_reasons_equal_those_of_the_code() {
    let text = read("docs/status.md");
    let mut explained = BTreeSet::new();
    let mut condition = String::new();
    for row in rows(section(&text, "## Conditions")).into_iter().skip(1) {
        if let [name] = code(&row[0]).as_slice() {
            condition.clone_from(name);
        }
        explained.extend(code(&row[1]).into_iter().map(|reason| (condition.clone(), reason)));
    }
    let given = Reason::all().into_iter().map(|reason| {
        let condition = ConditionType::from(reason).as_str();
        (condition.to_owned(), reason.as_str().to_owned())
    });
    // The released enums gain no variant.
    let added = [
        ("Reconciling", "Ledger"),
        ("Stalled", "Ledger"),
        ("Stalled", "Upgraded"),
        ("Stalled", "MachineReachable"),
        ("Stalled", "CoreResponsive"),
        ("Stalled", "StorageHealthy"),
        ("Stalled", "ProtocolSupported"),
        ("Stalled", "BackupCurrent"),
        ("Stalled", "Voting"),
        ("Stalled", "SeedInUse"),
        ("Stalled", "Reachable"),
    ];
    let added = added.map(|(condition, reason)| (condition.to_owned(), reason.to_owned()));
    assert_eq!(explained, given.chain(added).collect());
}

/// The variants of an enum that is private to the crate, from its source.
fn variants(file: &str, name: &str) -> BTreeSet<String> {
    let source = read(file);
    let (_, rest) = source.split_once(&format!("enum {name} {{")).expect("the enum");
    let (variants, _) = rest.split_once('}').expect("its end");
    let variants = variants.lines().filter(|line| !line.contains("//"));
    let given = variants.filter_map(|line| line.trim().strip_suffix(','));
    given.map(str::to_owned).collect()
}

#[test]
fn documented_reasons_of_problems_equal_those_of_the_code() {
    let text = read("docs/status.md");
    let table = rows(section(&text, "## Volumes and releases")).into_iter().skip(1);
    let explained: BTreeSet<String> = table.flat_map(|row| code(&row[1])).collect();
    assert_eq!(explained, variants("src/controller/model/problems.rs", "ProblemReason"));
}

#[test]
fn documented_reasons_of_upgraded_equal_those_of_the_code() {
    let given = variants("src/controller/model/upgrade_votes.rs", "UpgradedReason");
    let text = read("docs/network-upgrades.md");
    let table = rows(section(&text, "## Follow a vote")).into_iter().skip(1);
    let explained: BTreeSet<String> = table.flat_map(|row| code(&row[0])).collect();
    assert_eq!(explained, given);
}

#[test]
fn documented_reasons_of_ledger_equal_those_of_the_code() {
    let given = variants("src/controller/model/ledger_condition.rs", "LedgerReason");
    let text = read("docs/recovery.md");
    let table = rows(section(&text, "## The status")).into_iter().skip(1);
    let explained: BTreeSet<String> = table.flat_map(|row| code(&row[0])).collect();
    assert_eq!(explained, given);
}

#[test]
fn documented_reasons_of_labelled_pods_are_in_the_code() {
    let modules = [
        "condition",
        "condition/core_state",
        "condition/stateful_set",
        "restart_status",
    ];
    let source = modules
        .map(|module| read(&format!("src/controller/user_managed/{module}.rs")))
        .concat();
    let text = read("docs/own-statefulsets.md");
    let table = rows(section(&text, "## Status")).into_iter().skip(1);
    let explained: Vec<String> = table.flat_map(|row| code(&row[0])).collect();
    assert!(!explained.is_empty());
    for reason in explained {
        let spellings = [format!("\"{reason}\""), format!("PeersReady::{reason}")];
        assert!(spellings.iter().any(|one| source.contains(one)), "{reason}");
    }
}

#[test]
fn documented_events_equal_those_of_the_code() {
    let text = read("docs/status.md");
    let events = rows(section(&text, "## Events")).into_iter().skip(1);
    let explained: BTreeSet<String> = events.flat_map(|row| code(&row[0])).collect();
    let given: BTreeSet<String> = EventReason::VARIANTS
        .iter()
        .map(|reason| reason.as_str().to_owned())
        .chain(["SeedExposed".to_owned()])
        .collect();
    assert!(
        given.is_subset(&explained),
        "not explained: {:?}",
        given.difference(&explained)
    );
    // The other Events report that a condition began.
    let mut others = explained.difference(&given);
    assert!(
        others.all(|event| Reason::all().iter().any(|reason| reason.as_str() == event)),
        "{explained:?}"
    );
}
