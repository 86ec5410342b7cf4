//! Executes what a plan does about upgrades: the annotations of pods, and the condition `Upgraded`.

use kube::runtime::events::EventType;
use serde_json::json;

use super::{Execution, all};
use crate::controller::discovery::apply;
use crate::controller::discovery::unwritten::lines;
use crate::controller::model::votes::{CONDITION, Standing, UpgradedReason};
use crate::controller::status;
use crate::labels;
use crate::peers::NodeId;
use crate::util::clock;

impl Execution<'_> {
    pub(super) async fn upgrades(&self) {
        let plan = &self.plan.upgrades;
        let parameters = plan
            .parameters
            .iter()
            .map(|(node, text)| self.parameters(node, text.as_deref()));
        let statuses = plan
            .statuses
            .iter()
            .map(|(node, standing)| self.standing(node, standing));
        let reminders = plan.reminders.iter().map(|node| self.remind(node));
        tokio::join!(
            all(parameters.collect()),
            all(statuses.collect()),
            all(reminders.collect())
        );
    }

    async fn parameters(&self, node: &NodeId, text: Option<&str>) {
        let Some(pod) = self.validator(node).and_then(|one| one.pod.as_ref()) else {
            return;
        };
        let annotations = json!({ labels::UPGRADES: text });
        let result = apply::annotate(&self.executor.client, &node.namespace, pod, annotations).await;
        if self.succeeded(result, node, &lines::UPGRADES).is_some() {
            tracing::info!(validator = %node, upgrades = text, "its pod has new upgrades to vote for");
        }
    }

    async fn standing(&self, id: &NodeId, standing: &Standing) {
        let Some(node) = self.executor.caches.node(id) else {
            return;
        };
        let part = status::upgrades_part(&node, standing, clock::now());
        let result = self
            .executor
            .status_patcher()
            .upgrades_part(&node.metadata, &part)
            .await;
        let Some(now) = self
            .succeeded(result, id, &lines::UPGRADED)
            .and(standing.condition.as_ref())
        else {
            return;
        };
        let mut before = node.status.iter().flat_map(|status| &status.conditions);
        let is_known = before.any(|one| one.r#type == CONDITION && one.reason == now.reason.as_str());
        if !is_known && matches!(now.reason, UpgradedReason::Refused | UpgradedReason::ProtocolZero) {
            self.events
                .report(id, EventType::Warning, now.reason.as_str(), CONDITION, &now.message);
        }
    }
}
