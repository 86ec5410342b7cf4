//! Tests: the quorum set of a group whose StellarNodes have none.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::first_quorum::pvc_namespaces;
use super::quorum_samples::{approve, network, new_validators, outcome, set, validator};
use crate::controller::model::snapshot::Validator;
use crate::controller::model::volumes::{LedgerRecord, Volume, Volumes};
use crate::controller::samples::{at, member, snapshot, workload_mut};
use crate::crd::Network;
use crate::labels;

/// Volumes that are older than any StellarNode, on which their validators voted with the set of `keys`.
fn kept(names: &str, keys: Option<&str>) -> Vec<Volume> {
    let volume = |name: char| Volume {
        node: name.to_string(),
        uid: name.to_string(),
        created: at(-100),
        is_labelled: true,
        record: keys.map(|keys| LedgerRecord {
            claim: None,
            written: None,
            network: Network::parse("testnet").short_hash().to_owned(),
            list: labels::DEFAULT_PEERS_CONFIG_MAP.to_owned(),
            public_key: name.to_string(),
            quorum: Some(set(keys)),
        }),
    };
    names.chars().map(volume).collect()
}

/// Volumes that Kubernetes made for the present StellarNodes.
fn empty(names: &str) -> Vec<Volume> {
    let made = |volume| Volume {
        created: at(0),
        ..volume
    };
    kept(names, None).into_iter().map(made).collect()
}

/// The first set, or why there is none.
fn first(validators: Vec<Validator>, volumes: Vec<Volume>) -> String {
    let volumes = Volumes::Read(BTreeMap::from([("stellar".to_owned(), volumes)]));
    let (set, held) = outcome(&snapshot(validators), &volumes);
    set + &held
}

#[test]
fn the_first_set_waits_for_all_keys() {
    let with = |change: &dyn Fn(&mut Validator)| {
        let mut all = new_validators("abcd");
        change(&mut all[3]);
        first(all, empty("abcd"))
    };
    assert_eq!(with(&|_| {}), "abcd");
    assert_eq!(
        with(&|one| one.public_key = None),
        "the public key of stellar/d is not known yet"
    );
    assert_eq!(with(&|one| (one.public_key, one.suspended) = (None, true)), "abc");
    let twice = with(&|one| one.public_key = Some("a".to_owned()));
    assert_eq!(twice, "stellar/a and stellar/d have the same seed");
    assert_eq!(
        with(&|one| one.created = at(995)),
        "the first quorum set is delayed briefly, in case more validators are created"
    );
}

#[test]
fn the_first_set_of_a_network_that_runs_has_its_validators_alone() {
    let mut all = [vec![validator('a', None)], new_validators("bcd")].concat();
    let volumes = || [kept("a", None), empty("bcd")].concat();
    assert_eq!(
        first(all.clone(), volumes()),
        "a",
        "the others would make a network of their own"
    );
    all[0].created = at(995);
    assert_eq!(
        first(all, volumes()),
        "the first quorum set is delayed briefly, in case more validators are created"
    );
}

#[test]
fn a_member_by_its_name_alone_has_not_run() {
    // With `--address-mode dns` a validator joins when its StatefulSet exists.
    let mut all = new_validators("abcd");
    let mut record = workload_mut(&mut member("a", "10.0.0.1")).member.take().unwrap();
    record.never_voted = true;
    workload_mut(&mut all[0]).member = Some(record);
    assert_eq!(first(all, empty("abcd")), "abcd");
}

#[test]
fn the_volumes_are_read_first_and_only_then() {
    let waiting = snapshot(new_validators("ab"));
    let (set, held) = outcome(&waiting, &Volumes::Read(BTreeMap::new()));
    assert_eq!(set + &held, "waiting for the operator to read the namespace's PVCs");
    assert_eq!(pvc_namespaces(&waiting), ["stellar"].into());
    assert!(pvc_namespaces(&snapshot(network("ab"))).is_empty());
}

#[test]
fn the_newest_set_on_the_volumes_goes_on_whoever_comes_first() {
    assert_eq!(first(new_validators("a"), kept("abcd", Some("abcd"))), "abcd");
    let mut volumes = [kept("a", Some("a")), kept("bcd", Some("abcd"))].concat();
    volumes[2].record.as_mut().unwrap().quorum.as_mut().unwrap().since = Time(at(5));
    assert_eq!(first(new_validators("a"), volumes), "abcd");
    let one_lost = [kept("abc", Some("abcd")), empty("d")].concat();
    assert_eq!(first(new_validators("abcd"), one_lost), "abcd");
}

#[test]
fn no_first_set_leaves_out_a_volume_or_a_pod_of_unknown_origin() {
    let mut alone = new_validators("a");
    let held = first(alone.clone(), kept("abcd", None));
    assert!(held.starts_with("the claim data-b-0 may hold a ledger"), "{held}");
    approve(&mut alone[0], &held);
    assert_eq!(first(alone, kept("abcd", None)), "a");
    assert_eq!(first(new_validators("abcd"), kept("abcd", None)), "abcd");

    let mut orphans = snapshot(vec![validator('a', None)]);
    orphans.keys_without_node.insert(("stellar".to_owned(), "b".to_owned()));
    let (set, held) = outcome(&orphans, &Volumes::Ignored);
    assert!(
        set.is_empty() && held.starts_with("the validator b runs without a StellarNode"),
        "{set} {held}"
    );
}

#[test]
fn volumes_of_other_groups_and_programs_hold_nothing() {
    type Change = fn(&mut Volume);
    let changes: [Change; 3] = [
        |volume| volume.record.as_mut().unwrap().network = "another".to_owned(),
        |volume| volume.record.as_mut().unwrap().list = "another".to_owned(),
        |volume| (volume.record, volume.is_labelled) = (None, false),
    ];
    for change in changes {
        let mut volumes = kept("xy", Some("xy"));
        volumes.iter_mut().for_each(change);
        assert_eq!(first(new_validators("ab"), volumes), "ab");
    }
}
