use ProblemReason::*;
use serde_json::json;

use super::*;
use crate::controller::discovery::decide::make_plan;
use crate::controller::model::options::Options;
use crate::controller::observe::blocked::volume_writer_failure;
use crate::controller::observe::observed::Observed;
use crate::controller::observe::trim::Cached as _;
use crate::controller::samples::{member, pod_mut, snapshot};
use crate::crd::Network;
use crate::kubernetes::quantity::Quantity;
use crate::kubernetes::watched::Pod;
use crate::pod_messages::diagnostics::{StartupProgress, Step};
use crate::util::recorded::recorded;

fn target(name: &str, is_ready: bool) -> DiagnosticsTarget {
    DiagnosticsTarget {
        node: NodeId::new("stellar", name),
        network: Network::parse("mainnet"),
        release_protocol: Some(26),
        volume_size: Quantity::parse("1000"),
        stored_problems: Vec::new(),
        pod_uid: name.to_owned(),
        is_ready,
        sidecar: Some((String::new(), 0)),
        horizon_ip: None,
        may_use_postgres: false,
        termination_message: None,
    }
}

/// Returns diagnostics for a volume with a total of 1000 bytes and 1000 inodes.
fn free_space(bytes: u64, inodes: u64) -> Diagnostics {
    let [bytes, inodes] = [bytes, inodes].map(|free| Some(Capacity { free, total: 1000 }));
    Diagnostics {
        bytes,
        inodes,
        ..Diagnostics::default()
    }
}

fn protocols(supported: u32, ledger: u32, peers: Option<u32>) -> Option<Diagnostics> {
    Some(Diagnostics {
        protocols: Some(Protocols {
            supported,
            ledger,
            peers,
        }),
        ..Diagnostics::default()
    })
}

fn reason(found: Option<Problem>) -> Option<ProblemReason> {
    found.map(|problem| problem.reason)
}

/// Diagnoses a Ready pod whose status has the `stored` problem.
fn when_ready(free: &Diagnostics, stored: Option<ProblemReason>) -> Option<ProblemReason> {
    storage_reason(target("a", true), free, stored)
}

fn when_not_ready(free: &Diagnostics, stored: Option<ProblemReason>) -> Option<ProblemReason> {
    storage_reason(target("a", false), free, stored)
}

fn storage_reason(
    mut target: DiagnosticsTarget,
    free: &Diagnostics,
    stored: Option<ProblemReason>,
) -> Option<ProblemReason> {
    target
        .stored_problems
        .extend(stored.map(|reason| Problem::new(reason, "")));
    reason(storage_problem(&target, free))
}

#[test]
fn a_volume_warns_before_it_is_full() {
    // The warning starts below 20%.
    assert_eq!(when_ready(&free_space(200, 200), None), None);
    assert_eq!(when_ready(&free_space(199, 900), None), Some(BytesLow));
    assert_eq!(when_ready(&free_space(990, 199), None), Some(InodesLow));

    // It lasts until 25% of the same resource is free.
    assert_eq!(when_ready(&free_space(249, 900), Some(BytesLow)), Some(BytesLow));
    assert_eq!(when_ready(&free_space(900, 249), Some(BytesLow)), None);
    assert_eq!(when_ready(&free_space(250, 900), Some(BytesLow)), None);

    // The volume counts as full below 1%, but only if the pod is not Ready.
    assert_eq!(when_ready(&free_space(0, 900), None), Some(BytesLow));
    assert_eq!(when_not_ready(&free_space(10, 900), None), Some(BytesLow));
    assert_eq!(when_not_ready(&free_space(9, 100), None), Some(VolumeFull));
    assert_eq!(when_not_ready(&free_space(990, 5), None), Some(VolumeFull));
    assert_eq!(when_not_ready(&free_space(u64::MAX, u64::MAX), Some(VolumeFull)), None);
}

#[test]
fn on_a_shared_disk_the_size_of_the_spec_counts() {
    for (free, expected) in [(200, None), (199, Some(BytesLow))] {
        let diagnostics = Diagnostics {
            bytes: Some(Capacity { free, total: 1 << 40 }),
            inodes: Some(Capacity { free: 0, total: 0 }),
            ..Diagnostics::default()
        };
        assert_eq!(reason(storage_problem(&target("a", true), &diagnostics)), expected);
    }
}

#[test]
fn the_end_of_a_real_log_names_the_fault() {
    let endings: BTreeMap<String, String> = serde_json::from_str(&recorded("core-endings.json")).unwrap();
    let found = |container: &str, case: &str| {
        let state = json!({ "terminated": { "exitCode": 1, "message": endings[case] } });
        let pod = json!({ "status": { "containerStatuses": [{ "name": container, "state": state }] } });
        let mut pod: Pod = serde_json::from_value(pod).unwrap();
        pod.trim();
        let may_use_postgres = false;
        reason(volume_writer_failure(&pod).and_then(|message| diagnose_crash(&message, may_use_postgres)))
    };
    for (case, expected) in [
        ("no bytes", Some(VolumeFull)),
        ("no bytes, started again", Some(VolumeFull)),
        ("no inodes", Some(VolumeFull)),
        ("database with a damaged header", Some(DataCorrupt)),
        ("database with damaged pages", Some(DataCorrupt)),
        ("bucket missing", Some(DataCorrupt)),
        ("bucket cut off", Some(DataCorrupt)),
        ("ledger of a newer protocol", Some(ReleaseTooOld)),
    ] {
        assert_eq!(found("stellar-core", case), expected, "{case}");
        assert_eq!(found("exporter", case), None, "it has a volume of its own");
    }
}

#[test]
fn only_a_node_that_does_not_vote_is_too_old() {
    for (is_ready, reported, network, expected) in [
        (false, protocols(26, 27, None), None, Some(ReleaseTooOld)),
        (false, protocols(26, 26, None), Some(27), Some(ReleaseTooOld)),
        (false, protocols(26, 0, Some(27)), None, Some(PeersAreNewer)),
        (false, protocols(26, 26, Some(26)), None, None),
        (false, protocols(26, 26, Some(27)), Some(26), None),
        (false, protocols(27, 26, None), Some(27), None),
        (false, None, Some(27), Some(ReleaseTooOld)),
        (false, None, Some(26), None),
        (false, None, None, None),
        (true, protocols(26, 26, Some(27)), Some(27), None),
    ] {
        let found = protocol_problem(
            &target("a", is_ready),
            reported.as_ref().and_then(|reported| reported.protocols),
            network,
        );
        let names_both = |found: &Problem| {
            ["protocol 26", "protocol 27"]
                .iter()
                .all(|protocol| found.message.contains(protocol))
        };
        assert!(found.as_ref().is_none_or(names_both), "{found:?}");
        assert_eq!(reason(found), expected, "{reported:?} {network:?}");
    }
}

#[test]
fn only_a_voter_of_its_namespace_and_network_tells_the_protocol() {
    type Change = fn(&mut DiagnosticsTarget);
    let changes: [(Change, usize); 4] = [
        (|_| {}, 1),
        (|other| other.is_ready = false, 0),
        (|other| other.node.namespace = "other".to_owned(), 0),
        (|other| other.network = Network::parse("testnet"), 0),
    ];
    for (change, expected) in changes {
        let mut all = [target("a", false), target("b", true)];
        change(&mut all[1]);
        let polled = DiagnosticsByPod::from([("b".to_owned(), protocols(27, 27, None))]);
        assert_eq!(find(&all, &polled).len(), expected);
    }
}

#[test]
fn a_new_leader_keeps_a_warning_until_it_has_asked() {
    let mut all = [target("a", true)];
    all[0].stored_problems = vec![Problem::new(InodesLow, "low"), Problem::new(PeersAreNewer, "old")];
    assert_eq!(
        find(&all, &DiagnosticsByPod::new())[&all[0].node],
        all[0].stored_problems[..1]
    );
    assert!(find(&all, &DiagnosticsByPod::from([("a".to_owned(), None)])).is_empty());
}

#[test]
fn a_trouble_changes_the_status_and_nothing_else() {
    let mut validator = member("a", "10.0.0.1");
    pod_mut(&mut validator).voting_since = None;
    let mut observed = Observed::from(snapshot(vec![validator]));
    let without = make_plan(&observed, &Options::default());
    observed.consumers_to_diagnose = vec![target("a", false)];
    *observed.diagnostics = DiagnosticsByPod::from([("a".to_owned(), Some(free_space(900, 0)))]);
    let mut plan = make_plan(&observed, &Options::default());
    let reports = plan.take_reports(&observed);
    let conditions = reports[&NodeId::new("stellar", "a")].conditions();
    let message = "the volume is full, with less than 1 % of its inodes free: raise spec.storage.size";
    let matching = conditions.iter().filter(|condition| condition.message == message);
    let matching: Vec<_> = matching
        .map(|condition| (condition.r#type, condition.status, condition.warns))
        .collect();
    assert_eq!(
        matching,
        [
            ("Voting", "False", false),
            ("StorageHealthy", "False", true),
            ("Stalled", "True", false)
        ]
    );
    plan.problems.clear();
    plan.reports.clone_from(&without.reports);
    assert_eq!(plan, without);
}

#[test]
fn the_step_of_a_start_is_told_unless_a_trouble_explains_more() {
    let mut validator = member("a", "10.0.0.1");
    (pod_mut(&mut validator).voting_since, pod_mut(&mut validator).ready) = (None, false);
    (validator.workload.as_mut().unwrap().member, validator.mirror) = (None, None);
    let mut observed = Observed::from(snapshot(vec![validator]));
    observed.consumers_to_diagnose = vec![target("a", false)];
    for (inodes, expected) in [(900, &["Joined", "Voting"][..]), (0, &["Joined"])] {
        let starting = Some(StartupProgress::at(Step::Restore));
        *observed.diagnostics = DiagnosticsByPod::from([(
            "a".to_owned(),
            Some(Diagnostics {
                starting,
                ..free_space(900, inodes)
            }),
        )]);
        let reports = make_plan(&observed, &Options::default()).take_reports(&observed);
        let conditions = reports[&NodeId::new("stellar", "a")].conditions();
        let matching = conditions
            .iter()
            .filter(|condition| condition.message.starts_with("the pod is restoring the ledger"));
        let mut matching: Vec<&str> = matching.map(|condition| condition.r#type).collect();
        matching.sort_unstable();
        assert_eq!(matching, expected);
    }
}

#[test]
fn the_advice_to_wipe_does_not_outlive_the_crash() {
    let mut new_pod = target("a", false);
    new_pod.stored_problems = vec![Problem::new(DataCorrupt, "wipe")];
    assert!(find([&new_pod], &DiagnosticsByPod::new()).is_empty());
}
