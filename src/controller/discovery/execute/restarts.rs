//! Restarts the holder of a restart slot, after checking once more that this is safe.
//!
//! The group's pods and quorum reports are read again, and a second plan is made from them. If that plan no longer
//! contains the step, the restart fails with [`ApplyError::Outdated`] and is left to a later cycle. The write to a
//! StatefulSet is still built from the cycle's original plan and state (`self.plan` and `self.observed`).

use tokio::time::Instant;

use super::{Execution, Executor};
use crate::controller::apply::ApplyError;
use crate::controller::discovery::apply::quorum_set_restart;
use crate::controller::discovery::decide::make_plan;
use crate::controller::discovery::{apply, diagnostics, identity_reports, maintenance, quorum_reports};
use crate::controller::model::snapshot::{Cause, Slot};
use crate::controller::observe::observed::Observed;
use crate::controller::peering::groups;
use crate::controller::rollout::plan::Step;
use crate::controller::user_managed::UserManagedWrite;

impl Execution<'_> {
    /// Restarts the holder of `slot`, provided that this restart (`step`) is still planned with fresh pods and reports.
    ///
    /// The caches alone are not enough: while a watch is broken, a validator that went down still appears to vote.
    pub(super) async fn take_down(&self, step: &Step, slot: &Slot) -> Result<(), ApplyError> {
        let mut fresh = self.observe_group_again(slot).await?;

        // The holder's maintenance report shows whether its organisation's validators in other clusters are voting.
        let requested_at = Instant::now();
        let has_maintenance_report = maintenance::refresh_report(&mut fresh, &slot.uid).await;
        let fresh_plan = make_plan(&fresh, &self.executor.config.options);
        if !fresh_plan.slots.values().any(|slots| slots.steps.contains(step)) {
            return Err(ApplyError::Outdated);
        }

        // A user-managed node that is protected, or is one of several replicas, keeps its template.
        if slot.deletes_pod() {
            return self.delete_user_managed_pod(&fresh, slot).await;
        }

        // If the plan relies on the maintenance report, abandon the restart once the report is too old. A late restart
        // could overlap with that of a validator in another cluster.
        let write = Box::pin(self.restart(slot));
        let has_remote_org_members = fresh_plan.organisations.reporters.contains(&slot.node);
        let depends_on_report = has_maintenance_report && has_remote_org_members;
        if !depends_on_report {
            return write.await;
        }
        maintenance::while_report_is_fresh(requested_at, write)
            .await
            .unwrap_or(Err(ApplyError::Outdated))
    }

    /// Returns this cycle's state with fresh pods and quorum reports for the group of `slot`.
    ///
    /// Fails if a user-managed node no longer matches the status recorded on its StatefulSet, which planning relies on.
    async fn observe_group_again(&self, slot: &Slot) -> Result<Observed, ApplyError> {
        let Executor {
            client, caches, config, ..
        } = self.executor;

        // A group can span namespaces, and the pods of all of them are read again.
        let groups = groups::form(&self.observed.snapshot, &config.options);
        let namespaces = groups
            .iter()
            .filter(|group| group.includes(&slot.group))
            .map(|group| group.id.namespace.as_str())
            .chain([slot.node.namespace.as_str()])
            .collect();
        let now = self.observed.snapshot.now;

        // Polling takes seconds if a port is blocked, so the pods are read afterwards to keep them fresh.
        let quorum_reports = quorum_reports::refresh_group(self.observed, self.plan, slot).await;
        let objects = caches.observe_with_fresh_pods(client, &namespaces, now).await?;
        let mut fresh = self.observed.with_objects_from(objects);
        fresh.quorum_reports = Some(quorum_reports.into());
        self.executor.probe_results.mark_reachable_pods(&mut fresh.snapshot);

        // A stellar-core that was hanging may have recovered, and then needs no restart.
        diagnostics::refresh_hang(&mut fresh, &slot.node).await;

        if !identity_reports::confirm_recorded_statuses(&fresh, slot, &namespaces).await {
            return Err(ApplyError::Outdated);
        }

        Ok(fresh)
    }

    /// Restarts the holder of `slot` by updating its StatefulSet.
    async fn restart(&self, slot: &Slot) -> Result<(), ApplyError> {
        let Executor {
            client, caches, config, ..
        } = self.executor;

        // A new generated quorum set is loaded in a separate restart, ahead of any pending spec change.
        if self.observed.roster.get(&slot.node).loads_only_quorum_set(slot.cause) {
            return Box::pin(quorum_set_restart::restart(
                client,
                &self.observed.snapshot,
                self.plan,
                slot,
            ))
            .await;
        }
        // Any other cause, such as new peers or a hang, needs only a new pod with the same spec.
        if slot.cause != Cause::SpecChanged {
            return apply::restart(client, &self.observed.snapshot, self.plan, slot).await;
        }

        // `SpecChanged` also covers a restart that the user requested. A user's StatefulSet gets only that request in
        // its template, whereas a StellarNode's StatefulSet is rebuilt from the spec.
        if let Some((validator, user_managed)) = self.observed.find_user_managed(&slot.uid) {
            let write = UserManagedWrite::restart(validator, user_managed).ok_or(ApplyError::Outdated)?;
            return apply::patch_user_managed(client, &write).await;
        }

        let node = caches.cached_node(&slot.node).ok_or(ApplyError::Outdated)?;
        let node = node.as_node().map_err(|_| ApplyError::Outdated)?;
        apply::roll_out(client, &self.observed.snapshot, slot, node, &config.settings).await
    }
}
