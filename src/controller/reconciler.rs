//! The reconcile function and the error policy of the StellarNode controller.
//!
//! A reconcile reads the node's objects, decides what to change, applies the writes and reports the status. The steps
//! are implemented in [`node`](super::node), and this module connects them.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use kube::core::error_boundary::InvalidObject;
use kube::runtime::controller::Action;
use kube::runtime::events::EventType;
use kube::{Resource as _, ResourceExt as _};
use serde_json::Value;

use super::apply::{ApplyError, StatusPatcher};
use super::cached_node::CachedNode;
use super::exclusivity::Claims;
use super::node::apply::Writer;
use super::node::decide::{Answer, Built, Decision, RETRY, Settings, conclude, decide};
use super::node::memos::Memos;
use super::node::read::Reader;
use super::node::refusals;
use super::node::rpc_preflight::RpcPreflight;
use super::node::stored::Stored;
use super::node::volume::Retention;
use super::resources::BuildSettings;
use super::status::events::{EventReason, Events};
use super::status::node::NodeReport;
use super::status::{self, cache::StatusCache};
use crate::admission::rules::pasted_seeds;
use crate::crd::{StellarNode, StorageStatus};
use crate::peers::NodeId;
use crate::util::clock;
use crate::util::survive::survive;

/// The delay before retrying a reconcile that panicked. Every attempt is logged.
const PANIC_RETRY_DELAY: Duration = Duration::from_secs(60);

/// How many times one reconcile may read, decide and write. Another pass is needed after adopting a StatefulSet,
/// removing a PVC's owner or changing a Deployment. Any remaining work is left to the next reconcile.
const MAX_PASSES: usize = 3;

/// The state that all reconciles share.
pub(crate) struct Context {
    pub(crate) build: BuildSettings,
    pub(crate) settings: Settings,
    pub(crate) reader: Reader,
    pub(crate) writer: Writer,
    pub(crate) patcher: StatusPatcher,
    pub(crate) events: Events,
    /// The seeds and databases of the validators that this process has started.
    pub(crate) claims: Claims,
    /// Recently written statuses, which the watch may not have delivered yet.
    pub(crate) statuses: StatusCache,
    /// What earlier reconciles of each node have seen: its spec, and the failures that determine its backoff.
    pub(crate) memos: Memos,
}

/// Reconciles one StellarNode. A panic is caught, so that it does not affect other nodes.
///
/// Fails if the API server does not respond, or an object changed after it was read. [`on_error`] schedules the retry.
pub(crate) async fn reconcile(node: Arc<CachedNode>, context: Arc<Context>) -> Result<Action, ApplyError> {
    let action = match survive(Box::pin(reconcile_cached(&node, &context))).await {
        Some(result) => result?,
        None => {
            let name = node.meta().name.as_deref().unwrap_or_default();
            let namespace = node.meta().namespace.as_deref().unwrap_or_default();
            tracing::error!(
                node = name,
                namespace,
                "the reconcile of a StellarNode panicked; will retry"
            );
            Action::requeue(PANIC_RETRY_DELAY)
        }
    };

    // Reset the backoff for API errors. This also applies after a panic, which has its own fixed delay.
    context.memos.record_success(&node);
    Ok(action)
}

async fn reconcile_cached(cached: &CachedNode, context: &Context) -> Result<Action, ApplyError> {
    let node = match cached.as_node() {
        Ok(node) => node,
        Err(invalid) => return reconcile_unreadable(invalid, context).await,
    };

    if context.memos.has_new_spec(cached) {
        warn_of_exposed_seed(node, &context.events)?;
    }

    // A recovery stops a Horizon or RPC node by having it reconciled as if it were suspended.
    let is_stopped_by_recovery = cached.is_stopped_by_recovery() && !node.spec.suspended;
    let mut node = Cow::Borrowed(node);
    if is_stopped_by_recovery {
        node.to_mut().spec.suspended = true;
    }

    let earlier_failures = context.memos.failures(cached);
    Box::pin(reconcile_node(&node, is_stopped_by_recovery, earlier_failures, context)).await
}

/// Reads, decides and writes for up to [`MAX_PASSES`] passes, and then reports the status.
async fn reconcile_node(
    node: &StellarNode,
    is_stopped_by_recovery: bool,
    earlier_failures: u32,
    context: &Context,
) -> Result<Action, ApplyError> {
    let id = NodeId::new(node.namespace().unwrap_or_default(), node.name_any());

    // The upstream is the set of validators that the operator chooses for a Horizon or RPC node to follow. `None` means
    // that the node needs no such choice. An error does not fail the reconcile: without an upstream the spec counts as
    // invalid, and the status names the real cause.
    let upstream = context.reader.upstream(node);
    let desired = match &upstream {
        Some(Ok(upstream)) => {
            let deployment = context.reader.deployment(node).await?;
            Built::for_consumer(node, upstream, deployment.as_ref(), &context.build)
        }
        Some(Err(_)) | None => Built::new(node, &context.build),
    };

    let mut pass = 1;
    loop {
        let (mut stored, start_guard) = context.reader.read(node, &desired, &context.claims).await?;
        if let Some(preflight) = RpcPreflight::for_node(node, &desired, &stored) {
            stored.is_preflight_skipped = Box::pin(context.writer.start_preflight(&id, &preflight)).await;
        }

        stored.missing_upstream = upstream.as_ref().and_then(|upstream| upstream.as_ref().err()).cloned();
        stored.is_stopped_by_recovery = is_stopped_by_recovery;

        let decision = decide(node, &desired, &stored, &context.settings);
        context.writer.confirm_owner(node, &decision.writes).await?;

        // `start_guard` locks the validator's seed and database until the writes are done, so that no other validator
        // starts with them meanwhile. `claim` records this node as their user.
        let acquires_seed_or_database = decision.starts;
        if acquires_seed_or_database && let Some(guard) = &start_guard {
            guard.claim(node);
        }
        let mut result = context.writer.apply(&id, &decision.writes).await;
        drop(start_guard);

        if let Ok(outcome) = &result
            && outcome.refused.is_none()
        {
            if decision.again && pass < MAX_PASSES {
                pass += 1;
                continue;
            }
            if let Some(stateful_set) = refusals::pending_stateful_set(node, &desired, &stored) {
                let dry_run = context.writer.dry_run(&id, &stateful_set).await;
                result = dry_run.map(|refused| Answer {
                    refused,
                    ..outcome.clone()
                });
            }
        }

        return match result {
            Ok(outcome) => finish(node, decision, outcome, &stored, context).await,
            Err(error) => {
                // The reconcile fails even if the error is reported, so that it is retried with the usual backoff.
                if let Some(outcome) = refusals::lasting_refusal(&error, earlier_failures) {
                    finish(node, decision, outcome, &stored, context).await?;
                }
                Err(error)
            }
        };
    }
}

/// Reports the status after the last pass, and returns when to reconcile the node again.
async fn finish(
    node: &StellarNode,
    decision: Decision,
    mut outcome: Answer,
    stored: &Stored,
    context: &Context,
) -> Result<Action, ApplyError> {
    outcome.refused = outcome.refused.map(|message| refusals::explain(message, node));

    let (report, requeue_after) = conclude(node, decision, &outcome, stored, &context.settings);
    let requeue_after = requeue_after.or_else(|| time_until_stalled(node));
    if let Some(report) = report {
        write_status(node, &report, context).await?;
    }
    Ok(requeue_after.map_or_else(Action::await_change, Action::requeue))
}

/// Warns if a secret seed was pasted into the node.
///
/// The webhook refuses a new seed, but the node may have been stored without that check. The webhook would then warn
/// only at the node's next update, which may never come.
fn warn_of_exposed_seed(node: &StellarNode, events: &Events) -> Result<(), ApplyError> {
    let id = NodeId::new(node.namespace().unwrap_or_default(), node.name_any());
    let object = serde_json::to_value(node)?;

    if let Some(warning) = pasted_seeds::first_warning(&(&object).into()) {
        let reason = EventReason::SeedExposed.as_str();
        tracing::warn!(node = id.name, namespace = id.namespace, reason, "{warning}");
        events.report(&id, EventType::Warning, reason, "Validate", warning);
    }
    Ok(())
}

/// Returns the time until a blocked Horizon or RPC node counts as `Stalled`. No watch event marks that moment.
fn time_until_stalled(node: &StellarNode) -> Option<Duration> {
    let (_, stalled_at) = status::readiness::consumer_stall(node)?;
    Duration::try_from(stalled_at.duration_since(clock::now())).ok()
}

/// Writes the controller's part of the status if it changed, and emits Events for new warnings.
async fn write_status(node: &StellarNode, report: &NodeReport, context: &Context) -> Result<(), ApplyError> {
    let latest = context.statuses.freshest(node);
    let Some(part) = status::node_part(&latest, report, clock::now()) else {
        return Ok(());
    };

    let response = context.patcher.controllers_part(&node.metadata, &part).await?;
    context.statuses.record(response);
    context.events.warn_of(&latest, &report.conditions);
    Ok(())
}

/// Handles a node that cannot be parsed. The error is reported in its status, and its objects are left alone, except
/// that a `Retain` policy for its PVC is still enforced.
async fn reconcile_unreadable(invalid: &InvalidObject, context: &Context) -> Result<Action, ApplyError> {
    let metadata = &invalid.metadata;
    let id = NodeId::new(
        metadata.namespace.clone().unwrap_or_default(),
        metadata.name.clone().unwrap_or_default(),
    );
    tracing::warn!(
        node = id.name,
        namespace = id.namespace,
        error = invalid.error,
        "StellarNode cannot be parsed; its objects are left unchanged until the spec is corrected"
    );

    let Some(stored) = context.reader.untyped_node(&id.namespace, &id.name).await? else {
        return Ok(Action::await_change());
    };
    let storage = retain_pvc(&id, metadata.uid.as_deref(), &stored.data["spec"], context).await?;

    let mut stored_status = stored.data["status"].clone();
    if let Some(storage) = storage
        && stored_status.is_object()
    {
        stored_status["storage"] = serde_json::to_value(storage)?;
    }
    if let Some(part) = status::unreadable_part(invalid, &stored_status, clock::now()) {
        context.patcher.controllers_part(metadata, &part).await?;
    }

    Ok(Action::await_change())
}

/// Removes the node's owner reference from its PVC if the PVC must be retained. Returns the resulting `status.storage`.
async fn retain_pvc(
    id: &NodeId,
    uid: Option<&str>,
    spec: &Value,
    context: &Context,
) -> Result<Option<StorageStatus>, ApplyError> {
    let requested_retention = Retention::asked(&id.name, spec);
    let (Some(uid), Some(retention)) = (uid, requested_retention) else {
        return Ok(None);
    };

    let pvc = context.reader.pvc(&id.namespace, &retention).await?;
    let Some(remove_owner) = retention.owner_removal(pvc.as_ref(), uid) else {
        return Ok(retention.effective_status(pvc.as_ref(), uid));
    };

    context.writer.apply(id, &[remove_owner]).await?;
    let pvc = context.reader.pvc(&id.namespace, &retention).await?;
    Ok(retention.effective_status(pvc.as_ref(), uid))
}

/// Schedules the retry of a failed reconcile. Conflicts are routine and short-lived, so only other errors back off.
#[allow(clippy::needless_pass_by_value, reason = "the signature is kube's")]
pub(crate) fn on_error(node: Arc<CachedNode>, error: &ApplyError, context: Arc<Context>) -> Action {
    let name = node.meta().name.clone().unwrap_or_default();
    let namespace = node.meta().namespace.clone().unwrap_or_default();
    let is_conflict = error.is_conflict();
    let error = error as &dyn std::error::Error;

    if is_conflict {
        tracing::debug!(
            node = name,
            namespace,
            error,
            "the StellarNode or one of its objects changed during the reconcile; will retry"
        );
        Action::requeue(RETRY)
    } else {
        tracing::warn!(
            node = name,
            namespace,
            error,
            "failed to reconcile the StellarNode; will retry"
        );
        Action::requeue(context.memos.record_failure(&node))
    }
}
