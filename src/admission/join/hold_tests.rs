//! Tests the webhook's side of protection for a user-managed StatefulSet.
//!
//! The webhook places a *hold*: it sets the update strategy to `OnDelete` and saves the user's strategy, so that only
//! the operator replaces pods.

use super::fixtures::{
    POD_ANNOTATIONS, SET_ANNOTATIONS, admit, admit_create, admit_update, annotate, check_set, merge_at,
    try_admit_update, update_warnings, user_set, with_changed_template, without_join_label, without_pvc,
};
use super::*;
use crate::admission::context::NoContext;
use crate::admission::validate::validate;
use crate::kubernetes::join::RELEASED;

fn rolling_update() -> Value {
    json!({ "type": "RollingUpdate", "rollingUpdate": { "partition": 0 } })
}

/// Returns a stored StatefulSet with four running pods and no join label.
fn unjoined() -> Value {
    let stored = json!({
        "metadata": { "generation": 1 },
        "spec": { "replicas": 4, "updateStrategy": rolling_update() },
        "status": { "observedGeneration": 1, "replicas": 4, "updatedReplicas": 4 },
    });
    merge_at(without_join_label(user_set()), "", &stored)
}

/// Returns [`unjoined`] with the join label, and with the annotations for protection at `path`.
fn protected_at(path: &str) -> Value {
    let joined = merge_at(unjoined(), "/spec/template", &user_set()["spec"]["template"]);
    merge_at(
        joined,
        path,
        &json!({ labels::PROTECT: "true", labels::DISTINCT_SEEDS: "true" }),
    )
}

fn protected() -> Value {
    protected_at(SET_ANNOTATIONS)
}

fn is_held(set: &Value) -> bool {
    set["spec"]["updateStrategy"] == json!({ "type": "OnDelete" })
        && hold::read_hold(&set.into()).is_some_and(|held| held.strategy == rolling_update())
}

/// Returns what the webhook stores when the operator asks to end the hold.
fn request_release(stored: &Value) -> Value {
    let request = annotate(stored.clone(), &json!({ labels::HELD: RELEASED }));
    admit_update(&merge_at(request, "/spec/updateStrategy", &rolling_update()), stored)
}

#[test]
fn hold_ends_only_when_operator_releases_it_after_all_pods_are_updated() {
    for path in [SET_ANNOTATIONS, POD_ANNOTATIONS] {
        // Protection places the hold. The API server may call the webhook twice for one request.
        let held = admit_update(&protected_at(path), &unjoined());
        assert!(is_held(&held), "{path}");
        assert!(check_set(&held).warnings.is_empty(), "{path}");
        assert_eq!(admit_update(&held, &unjoined()), held, "{path}");

        // Neither the user nor the operator can end the hold while protection is requested.
        // The operator's record of a member must also survive these updates.
        let held = annotate(held, &json!({ "stellar.org/member.3": "a record" }));
        let strategy_reset = merge_at(held.clone(), "/spec/updateStrategy", &rolling_update());
        assert_eq!(admit_update(&protected_at(path), &held), held, "{path}");
        assert_eq!(admit_update(&strategy_reset, &held), held, "{path}");
        assert!(is_held(&request_release(&held)), "{path}");

        // Removing the label and the annotations restores the template, but keeps the hold.
        let leaving = admit_update(&unjoined(), &held);
        assert!(is_held(&leaving), "{path}");
        assert_eq!(leaving["spec"]["template"], unjoined()["spec"]["template"], "{path}");
        assert_eq!(admit_update(&unjoined(), &leaving), leaving, "{path}");

        // The release takes effect only once every pod has that template.
        for status in [json!({ "updatedReplicas": 3 }), json!({ "observedGeneration": 0 })] {
            let unfinished = merge_at(leaving.clone(), "/status", &status);
            assert!(is_held(&request_release(&unfinished)), "{path}: {status}");
        }
        assert_eq!(request_release(&leaving), unjoined(), "{path}");
    }
}

#[test]
fn enabling_protection_keeps_template_and_ends_the_advice_to_protect() {
    let unprotected = admit_create(&user_set());

    let protected = admit_update(&annotate(user_set(), &json!({ labels::PROTECT: "true" })), &unprotected);

    assert_eq!(protected["spec"]["template"], unprotected["spec"]["template"]);
    let template_change_warnings = |old: &Value| update_warnings(&with_changed_template(old.clone()), old).concat();
    assert!(template_change_warnings(&unprotected).contains(labels::PROTECT));
    assert!(!template_change_warnings(&protected).contains(labels::PROTECT));
}

#[test]
fn update_is_refused_when_it_would_lose_a_pod_or_its_ledger() {
    let held = admit_create(&protected());
    let mid_rollout = merge_at(held.clone(), "/status/updatedReplicas", &json!(1));
    let adopted = merge_at(
        mid_rollout.clone(),
        "/metadata/labels",
        &json!({ labels::MANAGED_BY: labels::OPERATOR }),
    );
    let shared_seed = annotate(protected(), &json!({ labels::DISTINCT_SEEDS: null }));

    #[rustfmt::skip]
    let cases = [
        ("pods may share a seed", held, shared_seed, labels::DISTINCT_SEEDS),
        ("too many pods", unjoined(), merge_at(protected(), "/spec/replicas", &json!(33)), "at most 32"),
        ("joining without a PVC", without_pvc(unjoined()), without_pvc(protected()), labels::ACCEPT_DATA_LOSS),
        ("leaving without a PVC", admit_create(&without_pvc(protected())), without_pvc(unjoined()),
            labels::ACCEPT_DATA_LOSS),
        ("adoption during a rollout", mid_rollout, adopted, "stellar-operator wait"),
    ];
    for (case, old, new, message) in cases {
        let error = try_admit_update(&new, &old).expect_err(case);

        assert!(error.message.contains(message), "{case}: {error}");
    }
}

#[test]
fn validation_reports_ordered_ready_policy_and_invalid_protect_value() {
    for (path, value, message) in [
        ("/spec/podManagementPolicy", json!("OrderedReady"), "with Parallel"),
        (SET_ANNOTATIONS, json!({ labels::PROTECT: "yes" }), "unsupported value"),
    ] {
        let verdict = check_set(&merge_at(protected(), path, &value));

        assert!(format!("{verdict:?}").contains(message), "{value}: {verdict:?}");
    }
}

#[test]
fn protection_refuses_a_new_partition_but_tolerates_a_stored_partition() {
    let with_partition =
        |set, partition: u8| merge_at(set, "/spec/updateStrategy/rollingUpdate/partition", &json!(partition));
    let held = admit_create(&protected());
    let partitioned = admit_create(&with_partition(protected(), 3));

    // The last column is the partition that the hold saves, or `None` if the request is refused.
    #[rustfmt::skip]
    let cases = [
        ("a creation", with_partition(protected_at(POD_ANNOTATIONS), 1), None, None),
        ("new protection", with_partition(protected(), 3), Some(&with_partition(unjoined(), 3)), None),
        ("a new partition", with_partition(protected(), 3), Some(&held), None),
        ("a patch of the partition alone", with_partition(held.clone(), 3), Some(&held), None),
        ("an unchanged apply", with_partition(protected(), 3), Some(&partitioned), Some(3)),
        ("an edit", with_changed_template(partitioned.clone()), Some(&partitioned), Some(3)),
        ("a lower partition", with_partition(partitioned.clone(), 2), Some(&partitioned), Some(2)),
        ("partition removed", with_partition(partitioned.clone(), 0), Some(&partitioned), Some(0)),
        ("leaving", with_partition(unjoined(), 3), Some(&held), Some(3)),
    ];
    for (case, request, old, expected) in cases {
        let new = admit(&request, old, "").expect(case);

        let verdict = validate(&(&new).into(), old.map(Json::from).as_ref(), &NoContext);

        let saved = crate::kubernetes::join::partition(&hold::read_hold(&(&new).into()).unwrap().strategy);
        assert_eq!(verdict.passes().then_some(saved), expected, "{case}: {verdict:?}");
    }
}
