//! The reconciles of the StellarNode controller.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use serde_json::{Value, json};

use super::api::{Object, Store};
use super::kubernetes::replicas;
use super::world::{Millis, World, whole_second};
use crate::controller::exclusivity::seeds::Present;
use crate::controller::exclusivity::{self, Contest};
use crate::controller::model::options::PodSecurity;
use crate::controller::node::decide::{Built, Settings, decide};
use crate::controller::node::stored::{Orphan, Stored};
use crate::controller::node::write::{Change, Write};
use crate::controller::observe::cached_node::{CachedNode, base_nodes};
use crate::controller::resources::{self, BuildSettings};
use crate::crd::StellarNode;
use crate::labels;
use crate::peers::NodeId;

const IMAGE: &str = "stellar-operator:1";

#[derive(Clone, Default)]
pub(super) struct Reconciler {
    /// Whether only a test starts a reconcile.
    pub(super) is_manual: bool,
    /// For each StellarNode, the state in which its last reconcile had nothing to do.
    idle: BTreeMap<NodeId, Value>,
    /// The version of the API server at which none had.
    idle_at: Option<u64>,
}

/// What goes wrong in one reconcile.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Fault {
    /// The operator dies before this write, or the API server refuses it.
    pub(super) ends_before: Option<usize>,
    /// Another program writes the StatefulSet between the read and the write.
    pub(super) is_overtaken: bool,
}

/// The objects of a node. Building them costs more than a cycle, so they are remembered.
fn built(node: &Object<CachedNode>) -> Rc<Built> {
    thread_local! {
        static KNOWN: RefCell<BTreeMap<String, Rc<Built>>> = RefCell::default();
    }
    let (metadata, quorum) = (&node["metadata"], &node["status"]["peers"]["quorum"]);
    let inputs = [
        &metadata["namespace"],
        &metadata["uid"],
        &metadata["annotations"][labels::RESTART],
        &node["spec"],
        &quorum["validators"],
    ];
    let build = || {
        let settings = BuildSettings {
            operator_image: IMAGE.to_owned(),
            cluster_domain: "cluster.local".to_owned(),
            pod_security: PodSecurity::default(),
        };
        match Built::new(node.cached().as_node().unwrap(), &settings) {
            Built::Invalid(error) => panic!("{error:?}"),
            built => Rc::new(built),
        }
    };
    KNOWN.with_borrow_mut(|known| Rc::clone(known.entry(inputs.map(Value::to_string).concat()).or_insert_with(build)))
}

impl World {
    pub(super) fn reconcile_changed(&mut self) {
        let version = self.api.nodes.version + self.api.sets.version + self.api.services.version;
        if self.reconciler.is_manual
            || self.now < self.operator.away_until
            || self.reconciler.idle_at.replace(version) == Some(version)
        {
            return;
        }
        for (id, node) in self.api.nodes.all.clone() {
            let set = self.api.sets.get(&id);
            let is_waiting = node["spec"]["suspended"] == false && set.as_ref().is_none_or(|set| replicas(set) == 0);
            let set = set.map(|set| json!([set.uid(), set.owner(), replicas(&set), set["status"]["replicas"]]));
            let status = &node["status"];
            let state = json!([
                node["metadata"]["generation"],
                status["peers"]["quorum"]["since"],
                status["conditions"][0].is_object(),
                set
            ]);
            if is_waiting {
                self.reconciler.idle_at = None;
            } else if self.reconciler.idle.get(&id) == Some(&state) {
                continue;
            }
            if self.reconcile(&id, Fault::default()) == 0 {
                self.reconciler.idle.insert(id, state);
            }
        }
    }

    /// Runs one reconcile, and returns the number of its writes.
    pub(super) fn reconcile(&mut self, id: &NodeId, fault: Fault) -> usize {
        let Some(object) = self.api.nodes.get(id) else { return 0 };
        let cached = object.cached();
        let Ok(node) = &cached.base.0 else { return 0 };
        let settings = Settings {
            operator_image: IMAGE.to_owned(),
            look_again: self.operator.options.look_again,
        };
        let decision = decide(node, &built(&object), &self.read(id, node), &settings);
        if fault.is_overtaken {
            self.api.sets.patch(
                id,
                &json!({ "metadata": { "annotations": { "another": self.api.version().to_string() } } }),
            );
        }
        let before = self.api.sets.get(id);
        let writes = decision.writes.iter().take(fault.ends_before.unwrap_or(usize::MAX));
        let written = writes.take_while(|write| {
            let id = NodeId::new(&id.namespace, &write.name);
            match &*write.resource.kind {
                "StatefulSet" => apply(&mut self.api.sets, &id, write, self.now),
                "ConfigMap" => apply(&mut self.api.configs, &id, write, self.now),
                "Service" => apply(&mut self.api.services, &id, write, self.now),
                _ => panic!("{write:?}"),
            }
        });
        let written = written.count();
        if written > 0 {
            self.check_reconcile(id, before.as_deref());
        }
        written
    }

    fn read(&self, id: &NodeId, node: &StellarNode) -> Stored {
        let named = |name: String| NodeId::new(&id.namespace, name);
        let mut stored = Stored {
            stateful_set: self.api.sets.get(id).map(|set| set.parse()),
            service: self
                .api
                .services
                .get(&named(labels::headless_service_name(&id.name)))
                .map(|service| service.parse()),
            config_map: self
                .api
                .configs
                .get(&named(labels::config_map_name(&id.name)))
                .map(|config| config.parse()),
            ..Stored::default()
        };
        if stored.stateful_set.is_none() {
            stored.orphan = self.template_of_orphan(id).cloned().map(Orphan::Template);
        }
        let kinds = exclusivity::taken_into_use(!node.spec.suspended, stored.stateful_set.as_ref());
        if !kinds.is_empty() {
            let nodes = base_nodes(&self.api.nodes.cached());
            let rivals = exclusivity::all_rivals(node, &nodes).into_iter();
            let stateful_sets = rivals
                .filter_map(|rival| Some((rival.clone(), self.api.sets.get(&named(rival))?.parse())))
                .collect();
            let mut present = Present::default();
            present.add_stateful_sets(self.api.sets.cached().into_iter().map(Arc::unwrap_or_clone).collect());
            present.add_pods(self.api.pods.cached().into_iter().map(Arc::unwrap_or_clone).collect());
            stored.contest = Contest {
                stateful_sets,
                kinds,
                nodes,
                present: present.into(),
                ..Contest::default()
            };
        }
        stored
    }

    pub(super) fn template_of_orphan(&self, set: &NodeId) -> Option<&Value> {
        let pod = self
            .api
            .pods
            .get(&NodeId::new(&set.namespace, labels::pod_name(&set.name)))
            .filter(|pod| pod.owner().is_none())?;
        Some(&self.controllers.revisions.get(pod.label(labels::REVISION)?)?["spec"]["template"])
    }

    /// What discovery writes in the slot of a StellarNode.
    pub(super) fn apply_template(&mut self, node: &Object<CachedNode>, id: &NodeId) {
        let built = built(node);
        let Built::Validator(objects) = &*built else {
            panic!("{id} is no validator")
        };
        let mut set = objects.stateful_set.clone();
        resources::keep_what_never_changes(&mut set, &self.api.sets.all[id].parse());
        let config = NodeId::new(&id.namespace, labels::config_map_name(&id.name));
        self.api
            .configs
            .set(&config, "data", objects.config_map["data"].clone());
        let mut patch = json!({ "spec": {} });
        patch["spec"]["template"] = set["spec"]["template"].take();
        self.api.sets.patch(id, &patch);
    }
}

/// Whether the API server accepts the write. It is a conflict if the object has changed since it was read.
fn apply<K>(store: &mut Store<K>, id: &NodeId, write: &Write, now: Millis) -> bool {
    let is_foreign = store
        .get(id)
        .is_some_and(|stored| stored.label(labels::MANAGED_BY) != Some(labels::OPERATOR));
    let is_written = match &write.change {
        Change::Apply(object, _, None) => store.create(id, object.clone(), whole_second(now)),
        Change::Apply(object, _, version) => {
            store.patch(id, &json!({ "metadata": { "resourceVersion": version } })) && store.patch(id, object)
        }
        Change::Metadata(patch, _) => store.patch(id, patch),
        Change::Delete(_) => panic!("R12: {write:?}"),
    };
    assert!(!is_written || !is_foreign, "R7: {write:?}");
    is_written
}
