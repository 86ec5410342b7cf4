//! Holds a protected guest at `OnDelete`, so that only the operator replaces its pods.
//!
//! The hold outlasts the annotation [`PROTECT`](labels::PROTECT) and the label: removing them can change the pod template.

use serde::Deserialize as _;
use serde_json::{Value, json};

use super::settings;
use super::template::set_metadata;
use crate::admission::stateful_set::{is_operator_managed, join_label};
use crate::admission::verdict::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::join::{AdmissionRecord, HoldRecord, RELEASED, partition};
use crate::kubernetes::names::is_dns_label;
use crate::labels;
use crate::ledger::to_text;
use crate::util::json::Json;

const ON_DELETE: &str = "OnDelete";
const ROLLING_UPDATE: &str = "RollingUpdate";
/// Most bytes of a strategy as JSON. The API server never validates one that admission replaces.
const LONGEST_STRATEGY: usize = 200;

pub(super) fn read_hold(object: &Json<'_>) -> Option<HoldRecord> {
    HoldRecord::parse(object["metadata"]["annotations"][labels::HELD].as_str()?)
}

pub(crate) fn is_protection_requested(object: &Json<'_>) -> bool {
    join_label(object).is_some() && settings::is_true(object, labels::PROTECT)
}

/// Begins, keeps or ends the hold of `set`, the copy of `object`. Returns the hold that it has then. `unchanged` is such a
/// copy of `old`. Both lack what admission added.
pub(super) fn update(
    set: &mut Value,
    object: &Json<'_>,
    old: Option<&Json<'_>>,
    unchanged: Option<&Value>,
    wanted: Option<&AdmissionRecord>,
) -> Result<Option<HoldRecord>, FieldError> {
    let (stored, sent) = (old.and_then(read_hold), read_hold(object));
    let is_released = is_operator_managed(object) || object["metadata"]["annotations"][labels::HELD] == RELEASED;
    let lasts = stored.is_some() && !(is_released && old.is_some_and(|old| replaces_nothing(object, old)));
    if lasts && is_operator_managed(object) {
        let message = format!(
            "the operator still replaces its pods for {}: first run `stellar-operator wait`",
            labels::PROTECT
        );
        return Err(FieldError::forbidden("spec.updateStrategy", message));
    }
    let was_only_labelled = stored
        .as_ref()
        .map_or(old.is_some_and(|old| join_label(old).is_none()), |held| {
            held.is_only_labelled
        });
    let is_only_labelled =
        was_only_labelled && unchanged.is_some_and(|unchanged| users_template(unchanged) == users_template(set));
    // A second call for one request brings the hold of the first.
    let before = sent.or(stored);
    let strategy = own_strategy(&set["spec"]["updateStrategy"], before.as_ref());
    let pods = wanted.or(before.as_ref().map(|before| &before.pods));
    let Some(pods) = pods.filter(|_| lasts || is_protection_requested(object)) else {
        if before.is_some() {
            set["spec"]["updateStrategy"] = strategy;
        }
        set_metadata(set, "annotations", labels::HELD, None);
        return Ok(None);
    };
    let pods = AdmissionRecord {
        pull_secret: None,
        ..pods.clone()
    };
    let ledger_volume = match (wanted, old) {
        (None, Some(old)) => last_ledger_volume(old),
        _ => None,
    };
    let held = HoldRecord {
        strategy,
        pods,
        ledger_volume,
        is_only_labelled,
    };
    // All of it: Kubernetes refuses `OnDelete` beside the defaulted `rollingUpdate`.
    set["spec"]["updateStrategy"] = json!({ "type": ON_DELETE });
    set_metadata(set, "annotations", labels::HELD, Some(&to_text(&held)));
    Ok(Some(held))
}

/// The pod spec of a StatefulSet, with the labels and annotations of its template that are not the operator's.
fn users_template(set: &Value) -> (&Value, Vec<(&String, &Value)>) {
    let template = &set["spec"]["template"];
    let all = ["labels", "annotations"]
        .into_iter()
        .filter_map(|kind| template["metadata"][kind].as_object())
        .flatten();
    let users = all.filter(|(name, _)| name.split_once('/').is_none_or(|(prefix, _)| prefix != labels::GROUP));
    (&template["spec"], users.collect())
}

/// The update strategy that the user wants, given the one in a request.
fn own_strategy(sent: &Value, before: Option<&HoldRecord>) -> Value {
    let strategy = match before {
        Some(before) if sent["type"] == ON_DELETE => {
            // A patch of the partition alone arrives with the operator's `OnDelete`.
            let rolling = &sent["rollingUpdate"];
            if rolling["partition"].is_number() && partition(sent) != partition(&before.strategy) {
                json!({ "type": ROLLING_UPDATE, "rollingUpdate": rolling })
            } else {
                before.strategy.clone()
            }
        }
        _ => sent.clone(),
    };
    if strategy.is_object() && strategy.to_string().len() <= LONGEST_STRATEGY {
        strategy
    } else {
        json!({ "type": ROLLING_UPDATE })
    }
}

fn last_ledger_volume(old: &Json<'_>) -> Option<String> {
    let named = settings::ledger_volume(old).filter(|name| is_dns_label(name));
    named.map(str::to_owned).or_else(|| read_hold(old)?.ledger_volume)
}

/// Whether each pod already has the template of this request. The admission policy asks the same.
fn replaces_nothing(object: &Json<'_>, old: &Json<'_>) -> bool {
    let count = |name: &str| old["status"][name].as_i64().unwrap_or_default();
    object["spec"]["template"] == old["spec"]["template"]
        && old["metadata"]["generation"].as_i64() == Some(count("observedGeneration"))
        && count("updatedReplicas") == count("replicas")
}

/// With `OnDelete`, a pod below the partition gets the newest template whenever it is deleted. The message has no number, so
/// a stored partition can change.
pub(super) fn check_partition(object: &Json<'_>, verdict: &mut Verdict) {
    if !is_protection_requested(object) {
        return;
    }
    let sent = Value::deserialize(&object["spec"]["updateStrategy"]).unwrap_or_default();
    if partition(&own_strategy(&sent, read_hold(object).as_ref())) > 0 {
        let message = format!(
            "with {}, an evicted pod below the partition gets the new template: write 0, which updates all pods one at a time, or \
             remove that annotation",
            labels::PROTECT
        );
        verdict.error(FieldError::forbidden(
            "spec.updateStrategy.rollingUpdate.partition",
            message,
        ));
    }
}
