//! The stages of a network's start, and what each waits for. Pure.

use k8s_openapi::api::apps::v1::Deployment;
use kube::ResourceExt as _;
use strum::VariantArray as _;

use crate::commands::network::{self, Component, Role, SelectedNetwork};
use crate::controller::model::conditions::ConditionType;
use crate::controller::model::ledger_condition::{self, LedgerCondition, LedgerReason};
use crate::controller::model::severity::{Condition, Severity};
use crate::controller::model::upgrade_votes;
use crate::controller::observe::blocked::find_blocker;
use crate::crd::{self, CompleteNode, NodeType};
use crate::kubernetes::watched::Pod;
use crate::labels;

const NO_POD: &str = "it has no ready pod yet";

/// What was read of a namespace, which may have several networks.
#[derive(Debug, Default)]
pub(super) struct Namespace {
    pub(super) name: String,
    pub(super) nodes: Vec<CompleteNode>,
    /// The names of the StellarNodes that cannot be parsed.
    pub(super) unreadable: Vec<String>,
    pub(super) deployments: Vec<Deployment>,
    pub(super) pods: Vec<Pod>,
}

/// What must become true. A network has only the goals of its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Goal {
    Operator,
    Consensus,
    Protocol,
    Serves(Role),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Stage {
    pub(super) goal: Goal,
    /// `None` once the goal is reached.
    pub(super) blocker: Option<Blocker>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Blocker {
    pub(super) message: String,
    /// Whether it would wait even if the earlier stages were done.
    pub(super) is_fault: bool,
    /// The command that says more, for a wait that lasts.
    pub(super) logs: Option<String>,
}

impl Blocker {
    fn usual(object: &str, why: &str) -> Self {
        let why = format!("{object}: {why}");
        Self {
            message: why,
            is_fault: false,
            logs: None,
        }
    }

    fn fault(object: &str, why: &str) -> Self {
        let why = format!("{object}: {why}");
        Self {
            message: why,
            is_fault: true,
            logs: None,
        }
    }
}

impl Namespace {
    pub(super) fn components(&self) -> Vec<Component> {
        let nodes = self.nodes.iter().map(|node| Component::from_node(&node.base));
        nodes.chain(self.deployments.iter().filter_map(as_friendbot)).collect()
    }
}

fn as_friendbot(deployment: &Deployment) -> Option<Component> {
    let pod = deployment.spec.as_ref()?.template.metadata.as_ref()?;
    Component::from_friendbot(&deployment.name_any(), pod.labels.as_ref()?)
}

/// The stages of a network, in the order of a start. It is usable when none waits.
pub(super) fn for_network(namespace: &Namespace, chosen: &SelectedNetwork) -> Vec<Stage> {
    let nodes = namespace
        .nodes
        .iter()
        .map(|node| (Component::from_node(&node.base), node));
    let nodes = chosen.filter(nodes.collect());
    let friendbots = namespace.deployments.iter();
    let friendbots = friendbots.filter_map(|deployment| Some((as_friendbot(deployment)?, deployment)));
    let friendbots = chosen.filter(friendbots.collect());
    let with = |role: Role| -> Vec<&CompleteNode> {
        let nodes = nodes.iter().filter(|(member, _)| member.role == role);
        nodes.map(|(_, node)| *node).collect()
    };

    let mut stages = Vec::new();
    let mut add = |goal, waits| stages.push(Stage { goal, blocker: waits });
    let all: Vec<&CompleteNode> = nodes.iter().map(|(_, node)| *node).collect();
    add(Goal::Operator, operator(namespace, &chosen.name, &all));
    let validators = with(Role::Validator);
    if !validators.is_empty() {
        add(Goal::Consensus, consensus(&validators, &namespace.pods));
    }
    if validators.iter().any(|node| tells_protocol(node)) {
        add(Goal::Protocol, protocol(&validators));
    }
    for role in [Role::Rpc, Role::Horizon] {
        let servers = with(role);
        if !servers.is_empty() {
            add(Goal::Serves(role), unless_any(&servers, &namespace.pods, serves));
        }
    }
    if let Some((_, deployment)) = friendbots.first() {
        add(Goal::Serves(Role::Friendbot), friendbot(deployment, &namespace.pods));
    }
    stages
}

/// The status of a node says nothing of a spec that the operator has not seen.
fn operator(namespace: &Namespace, name: &str, nodes: &[&CompleteNode]) -> Option<Blocker> {
    let is_own = |node: &&String| Role::VARIANTS.iter().any(|role| role.network_name(node) == name);
    if let Some(node) = namespace.unreadable.iter().find(is_own) {
        let why = "it cannot be parsed, and its condition ConfigInvalid says why";
        return Some(Blocker::fault(node, why));
    }
    let Some(first) = nodes.first() else {
        return Some(Blocker::fault(&namespace.name, "the network has no StellarNode there"));
    };
    if nodes.iter().all(|node| network::is_unseen(&node.base)) {
        return Some(Blocker::fault(
            &first.name_any(),
            &network::unseen_message(&namespace.name),
        ));
    }
    let observed = |node: &CompleteNode| node.base.status.as_ref()?.observed_generation;
    let behind = nodes
        .iter()
        .find(|node| observed(node) < node.base.metadata.generation)?;
    let why = "no operator has seen its last change: check that one runs";
    Some(Blocker::usual(&behind.name_any(), why))
}

/// One validator that votes shows that a quorum does, so a network that lacks a spare one is usable.
fn consensus(validators: &[&CompleteNode], pods: &[Pod]) -> Option<Blocker> {
    let broken = validators.iter().find_map(|node| {
        let note = LedgerCondition::from_node(&node.base)?;
        // In these states a validator may still be Ready.
        let is_broken = matches!(note.reason, LedgerReason::Halted | LedgerReason::Forked);
        is_broken.then(|| Blocker::fault(&node.name_any(), &note.message))
    });
    let votes = |node: &CompleteNode| holds(node, ConditionType::Voting.as_str(), "True").is_some();
    broken.or_else(|| unless_any(validators, pods, votes))
}

fn tells_protocol(node: &CompleteNode) -> bool {
    node.added.spec.validator_config.upgrades.is_some() || condition(node, upgrade_votes::CONDITION).is_some()
}

/// A new network has protocol 0, which takes no transaction of an SDK. A vote for a later upgrade is no reason to wait.
fn protocol(validators: &[&CompleteNode]) -> Option<Blocker> {
    let has_protocol = |node: &&CompleteNode| match &node.added.status.ledger {
        Some(ledger) => ledger.protocol_version > 0,
        None => holds(node, upgrade_votes::CONDITION, "True").is_some(),
    };
    if validators.iter().any(has_protocol) {
        return None;
    }
    let node = validators.iter().find(|node| tells_protocol(node))?;
    let said = condition(node, upgrade_votes::CONDITION).map(|upgraded| upgraded.message.as_str());
    let why = said.unwrap_or("it has not reported its protocol yet");
    Some(Blocker::usual(&node.name_any(), why))
}

/// `Ready` alone would also be true of a server that is suspended.
fn serves(node: &CompleteNode) -> bool {
    let pods = node.base.status.as_ref().and_then(|status| status.ready_replicas);
    pods > Some(0) && holds(node, ConditionType::Ready.as_str(), "True").is_some()
}

/// `None` if one of the nodes is done. Otherwise what one waits for; a fault comes first.
fn unless_any(nodes: &[&CompleteNode], pods: &[Pod], is_done: impl Fn(&CompleteNode) -> bool) -> Option<Blocker> {
    if nodes.iter().any(|node| is_done(node)) {
        return None;
    }
    let waits = nodes.iter().map(|node| (node.base.spec.suspended, cause(node, pods)));
    let first = waits.min_by_key(|(is_suspended, wait)| (*is_suspended, !wait.is_fault));
    first.map(|(_, wait)| wait)
}

/// Why a node does not vote or serve, in the words of its most telling condition.
fn cause(node: &CompleteNode, pods: &[Pod]) -> Blocker {
    let (name, spec) = (node.name_any(), &node.base.spec);
    if spec.suspended {
        return Blocker::fault(&name, "spec.suspended is true");
    }
    if spec.node_type != NodeType::Validator && spec.replicas == 0 {
        return Blocker::fault(&name, "spec.replicas is 0");
    }
    let stored = Condition::stored(&node.base).map(|(one, _)| one);
    // Of those that only wait, these two say more than the pod does.
    let telling = stored.filter(|one| match one.severity {
        Severity::Healthy => false,
        Severity::Waiting => one.has_type(ConditionType::PodBlocked) || one.r#type == ledger_condition::CONDITION,
        Severity::NeedsUser => true,
    });
    if let Some(one) = telling.max_by_key(|one| {
        (
            one.severity,
            one.has_type(ConditionType::Stalled),
            one.has_type(ConditionType::PodBlocked),
        )
    }) {
        // The reason of `Stalled` is the condition that says more.
        let why = condition(node, one.reason).map_or(one.message, |cause| &cause.message);
        return Blocker {
            is_fault: one.severity == Severity::NeedsUser,
            ..Blocker::usual(&name, why)
        };
    }
    let is_own = |pod: &&Pod| pod.labels().get(labels::INSTANCE) == Some(&name);
    let container = pods.iter().filter(is_own).find_map(|pod| unready_container(&name, pod));
    let ready = holds(node, ConditionType::Ready.as_str(), "False").map(|ready| ready.message.as_str());
    container.unwrap_or_else(|| Blocker::usual(&name, ready.unwrap_or(NO_POD)))
}

/// Names the container that a pod waits for. `health` comes last: it is not ready while any other one is not.
fn unready_container(object: &str, pod: &Pod) -> Option<Blocker> {
    let status = pod.status.as_ref().filter(|_| !pod.has_ended())?;
    let all = status.init_container_statuses.iter().chain(&status.container_statuses);
    let unready = all.flatten().filter(|one| !one.ready).map(|one| one.name.as_str());
    let container = unready.min_by_key(|name| *name == labels::HEALTH_CONTAINER)?;
    let (namespace, pod) = (pod.namespace()?, pod.name_any());
    Some(Blocker {
        logs: Some(format!("kubectl logs -n {namespace} {pod} -c {container}")),
        ..Blocker::usual(object, &format!("container {container} is not ready yet"))
    })
}

fn friendbot(deployment: &Deployment, pods: &[Pod]) -> Option<Blocker> {
    let (name, status) = (deployment.name_any(), deployment.status.as_ref());
    if status.and_then(|status| status.available_replicas) > Some(0) {
        return None;
    }
    if deployment.spec.as_ref().and_then(|spec| spec.replicas) == Some(0) {
        return Some(Blocker::fault(&name, "spec.replicas is 0"));
    }
    let mut conditions = status.iter().flat_map(|status| &status.conditions).flatten();
    let refused = conditions.find(|one| one.type_ == "ReplicaFailure" && one.status == "True");
    let is_own = |pod: &&Pod| !pod.has_ended() && network::deployment_name(pod) == Some(name.as_str());
    let pod = pods.iter().find(is_own);
    let refused = refused.and_then(|one| one.message.clone());
    Some(match refused.or_else(|| Some(find_blocker(pod?)?.message)) {
        Some(fault) => Blocker::fault(&name, &fault),
        None => pod
            .and_then(|pod| unready_container(&name, pod))
            .unwrap_or_else(|| Blocker::usual(&name, NO_POD)),
    })
}

fn condition<'a>(node: &'a CompleteNode, r#type: &str) -> Option<&'a crd::Condition> {
    let conditions = &node.base.status.as_ref()?.conditions;
    conditions.iter().find(|one| one.r#type == r#type)
}

/// The condition, if it has this status.
fn holds<'a>(node: &'a CompleteNode, r#type: &str, status: &str) -> Option<&'a crd::Condition> {
    condition(node, r#type).filter(|one| one.status == status)
}
