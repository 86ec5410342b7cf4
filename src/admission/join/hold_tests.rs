//! The annotations for several pods and for protection.

use super::fixtures::{
    OF_PODS, OWN, admit, admit_create, admit_update, chart_stateful_set, merge_at, without_join_label,
};
use super::*;
use crate::admission::context::NoContext;
use crate::admission::validate::validate;
use crate::kubernetes::join::RELEASED;

fn rolling() -> Value {
    json!({ "type": "RollingUpdate", "rollingUpdate": { "partition": 0 } })
}

/// Four running pods without the label, as the API server stores them.
fn plain() -> Value {
    let stored = json!({
        "metadata": { "generation": 1 },
        "spec": { "replicas": 4, "updateStrategy": rolling() },
        "status": { "observedGeneration": 1, "replicas": 4, "updatedReplicas": 4 },
    });
    merge_at(without_join_label(chart_stateful_set("a")), "", &stored)
}

fn protected(place: &str) -> Value {
    let labelled = merge_at(plain(), "/spec/template", &chart_stateful_set("a")["spec"]["template"]);
    merge_at(
        labelled,
        place,
        &json!({ labels::PROTECT: "true", labels::DISTINCT_SEEDS: "true" }),
    )
}

fn is_held(set: &Value) -> bool {
    set["spec"]["updateStrategy"] == json!({ "type": "OnDelete" })
        && hold::read_hold(&set.into()).is_some_and(|held| held.strategy == rolling())
}

#[test]
fn only_the_operator_ends_a_hold_and_only_after_the_last_pod() {
    for place in [OWN, OF_PODS] {
        let stored = admit_update(&protected(place), &plain());
        assert!(is_held(&stored) && check(&(&stored).into()).warnings.is_empty());
        assert_eq!(admit_update(&stored, &plain()), stored, "a second call for one request");
        let stored = merge_at(stored, OWN, &json!({ "stellar.org/member.3": "a record" }));
        for again in [
            protected(place),
            merge_at(stored.clone(), "/spec/updateStrategy", &rolling()),
        ] {
            assert_eq!(admit_update(&again, &stored), stored);
        }
        let leaving = admit_update(&plain(), &stored);
        assert!(is_held(&leaving) && leaving["spec"]["template"] == plain()["spec"]["template"]);
        assert_eq!(admit_update(&plain(), &leaving), leaving);
        let release = |set: &Value| {
            let sent = merge_at(set.clone(), OWN, &json!({ labels::HELD: RELEASED }));
            admit_update(&merge_at(sent, "/spec/updateStrategy", &rolling()), set)
        };
        assert!(is_held(&release(&stored)), "it still asks for protection");
        for early in [json!({ "updatedReplicas": 3 }), json!({ "observedGeneration": 0 })] {
            assert!(
                is_held(&release(&merge_at(leaving.clone(), "/status", &early))),
                "{early}"
            );
        }
        assert_eq!(release(&leaving), plain());
    }
}

#[test]
fn protection_on_the_stateful_set_replaces_no_pod_and_ends_the_warning() {
    let unprotected = admit_create(&chart_stateful_set("a"));
    let stored = admit_update(
        &merge_at(chart_stateful_set("a"), OWN, &json!({ labels::PROTECT: "true" })),
        &unprotected,
    );
    assert_eq!(stored["spec"]["template"], unprotected["spec"]["template"]);
    let warns = [unprotected, stored].map(|old| {
        let new = merge_at(old.clone(), OF_PODS, &json!({ "a": "b" }));
        let mutation = mutate(&(&new).into(), Some(&(&old).into()), &Sidecar::default()).unwrap();
        mutation.warnings.concat().contains(labels::PROTECT)
    });
    assert_eq!(warns, [true, false]);
}

#[test]
fn what_would_lose_a_pod_or_its_ledger_is_refused() {
    let fleeting = |set| merge_at(set, "/spec/volumeClaimTemplates", &json!([]));
    let stored = admit_create(&protected(OWN));
    let outdated = merge_at(stored.clone(), "/status/updatedReplicas", &json!(1));
    let built = json!({ labels::MANAGED_BY: labels::OPERATOR });
    for (new, old, words) in [
        (
            merge_at(protected(OWN), OWN, &json!({ labels::DISTINCT_SEEDS: null })),
            stored,
            labels::DISTINCT_SEEDS,
        ),
        (
            merge_at(protected(OWN), "/spec/replicas", &json!(33)),
            plain(),
            "at most 32",
        ),
        (fleeting(protected(OWN)), fleeting(plain()), labels::ACCEPT_DATA_LOSS),
        (
            fleeting(plain()),
            admit_create(&fleeting(protected(OWN))),
            labels::ACCEPT_DATA_LOSS,
        ),
        (
            merge_at(outdated.clone(), "/metadata/labels", &built),
            outdated,
            "stellar-operator wait",
        ),
    ] {
        let refusal = admit(&new, Some(&old), "").unwrap_err();
        assert!(refusal.message.contains(words), "{words}: {refusal}");
    }
}

#[test]
fn check_names_what_works_against_the_annotations() {
    for (path, value, words) in [
        ("/spec/podManagementPolicy", json!("OrderedReady"), "with Parallel"),
        (OWN, json!({ labels::PROTECT: "yes" }), "unsupported value"),
    ] {
        let verdict = check(&(&merge_at(protected(OWN), path, &value)).into());
        assert!(format!("{verdict:?}").contains(words), "{words}: {verdict:?}");
    }
}

#[test]
fn only_a_stored_partition_passes_with_protection() {
    let pinned = |set, partition: u8| merge_at(set, "/spec/updateStrategy/rollingUpdate/partition", &json!(partition));
    let (held, stored) = (admit_create(&protected(OWN)), admit_create(&pinned(protected(OWN), 3)));
    for (name, sent, old, expected) in [
        ("a creation", pinned(protected(OF_PODS), 1), None, None),
        (
            "new protection",
            pinned(protected(OWN), 3),
            Some(&pinned(plain(), 3)),
            None,
        ),
        ("a new partition", pinned(protected(OWN), 3), Some(&held), None),
        (
            "a patch of the partition alone",
            pinned(held.clone(), 3),
            Some(&held),
            None,
        ),
        ("an unchanged apply", pinned(protected(OWN), 3), Some(&stored), Some(3)),
        (
            "an edit",
            merge_at(stored.clone(), OF_PODS, &json!({ "a": "b" })),
            Some(&stored),
            Some(3),
        ),
        ("a lower partition", pinned(stored.clone(), 2), Some(&stored), Some(2)),
        ("its removal", pinned(stored.clone(), 0), Some(&stored), Some(0)),
        ("leaving", pinned(plain(), 3), Some(&held), Some(3)),
    ] {
        let new = admit(&sent, old, "").unwrap();
        let verdict = validate(&(&new).into(), old.map(Json::from).as_ref(), &NoContext);
        let kept = crate::kubernetes::join::partition(&hold::read_hold(&(&new).into()).unwrap().strategy);
        assert_eq!(verdict.passes().then_some(kept), expected, "{name}: {verdict:?}");
    }
}
