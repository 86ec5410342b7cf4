//! Reads the objects of a namespace's networks and of their operator.
//!
//! Objects stay raw JSON, so that a report also has those that this program cannot parse.

use std::collections::BTreeSet;

use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Event, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client, Resource};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::{Content, Report};
use crate::commands::network::workloads;
use crate::commands::peers::access;
use crate::controller::Scope;
use crate::crd::StellarNode;
use crate::kubernetes::api::deadline;
use crate::labels;
use crate::util::error_chain::on_one_line;

const PAGE_SIZE: u32 = 500;

/// The most objects of one kind in a report.
const MAX_OBJECTS: usize = 2000;

/// Events have no labels, so those of other applications have to be read too.
const MAX_PAGES: usize = 40;

/// This annotation repeats the object.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// The pods whose logs belong in the report.
pub(super) struct FoundPods {
    /// The pods of StellarNodes, user-managed nodes and friendbots.
    pub(super) node_pods: Vec<Pod>,
    pub(super) operator_pods: Vec<Pod>,
}

/// Adds a file for each kind of object, and returns the pods among them.
pub(super) async fn collect(client: &Client, namespace: &str, report: &mut Report) -> FoundPods {
    let mut lister = Lister {
        client,
        namespace,
        directory: "objects",
        report,
    };
    let node_pods = Box::pin(lister.add_networks()).await;

    let scope = Scope::Namespaces([namespace.to_owned()].into());
    let operator_namespace = access::operator_namespace(client, &scope).await.ok().flatten();
    lister.namespace = operator_namespace.as_deref().unwrap_or(namespace);
    lister.directory = "objects/operator";
    let operator_pods = Box::pin(lister.add_operator(&node_pods)).await;

    FoundPods {
        node_pods: parse_pods(&node_pods),
        operator_pods: parse_pods(&operator_pods),
    }
}

struct Lister<'a> {
    client: &'a Client,
    namespace: &'a str,
    directory: &'static str,
    report: &'a mut Report,
}

impl Lister<'_> {
    /// Returns the pods.
    async fn add_networks(&mut self) -> Vec<Value> {
        let everything = [ListParams::default()];
        let ours = [with_labels(labels::OURS)];

        let nodes = self.add::<StellarNode>(&everything, |_| true).await;
        let node_names: Vec<String> = nodes.iter().map(|node| name_of(node).to_owned()).collect();

        // If this fails, so does the list of Deployments below, which notes the cause.
        let friendbots = workloads::list_friendbots(self.client, self.namespace, &node_names).await;
        let friendbots = friendbots.unwrap_or_default();
        let friendbot_names = friendbots
            .iter()
            .filter_map(|friendbot| friendbot.metadata.name.as_ref());
        let by_name = friendbot_names.map(|name| with_name(name));
        let queries: Vec<ListParams> = by_name.chain(ours.clone()).collect();
        let deployments = self.add::<Deployment>(&queries, |_| true).await;

        let mut selectors = workloads::foreign_pod_selectors(&node_names);
        selectors.push(workloads::application_selector(&friendbots));
        let queries: Vec<ListParams> = selectors.iter().map(|selector| with_labels(selector)).collect();
        let pods = self.add::<Pod>(&queries, |_| true).await;

        let queries = [with_labels(labels::OURS), with_labels(labels::JOINED)];
        let stateful_sets = self.add::<StatefulSet>(&queries, |_| true).await;

        // The Services for partners come from `init`, so they have no label of ours.
        let for_partners = node_names
            .iter()
            .map(|node| with_name(&labels::partners_service_name(node)));
        let queries: Vec<ListParams> = ours.clone().into_iter().chain(for_partners).collect();
        self.add::<Service>(&queries, |_| true).await;
        self.add::<ConfigMap>(&ours, |_| true).await;
        self.add::<PodDisruptionBudget>(&ours, |_| true).await;

        // A retained PVC has no pod, and a user-managed one has no label of ours.
        let mounted: BTreeSet<&str> = pods.iter().flat_map(claim_names).collect();
        let is_relevant = |claim: &Value| {
            mounted.contains(name_of(claim)) || claim["metadata"]["labels"][labels::NAME] == labels::STELLAR_NODE
        };
        let claims = self.add::<PersistentVolumeClaim>(&everything, is_relevant).await;

        let objects = [&nodes, &deployments, &stateful_sets, &pods, &claims];
        let names: BTreeSet<&str> = objects.into_iter().flatten().map(name_of).collect();
        self.add::<Event>(&everything, |event| concerns(event, &names)).await;
        pods
    }

    /// Adds the operator's own objects, but not the slots of other networks than those of `node_pods`. Returns its pods.
    async fn add_operator(&mut self, node_pods: &[Value]) -> Vec<Value> {
        let network_of = |object: &Value| object["metadata"]["labels"][labels::NETWORK].clone();
        let networks: Vec<Value> = node_pods.iter().map(network_of).collect();
        let slots = [with_labels(labels::LISTS_AND_SLOTS)];
        self.add::<Lease>(&slots, |lease| networks.contains(&network_of(lease)))
            .await;

        let operator = [with_labels(&format!("{}={}", labels::NAME, labels::OPERATOR))];
        self.add::<Pod>(&operator, |_| true).await
    }

    /// Writes the objects that any of `queries` selects and `is_relevant` accepts into one file, and returns them.
    async fn add<K>(&mut self, queries: &[ListParams], is_relevant: impl Fn(&Value) -> bool) -> Vec<Value>
    where
        K: Resource<DynamicType = ()>,
    {
        let resource = ApiResource::erase::<K>(&());
        let path = format!("{}/{}.json", self.directory, resource.plural);
        let api = Api::namespaced_with(self.client.clone(), self.namespace, &resource);

        let mut objects = Vec::new();
        for query in queries {
            if let Err(cause) = list_into(&api, query, &is_relevant, &mut objects).await {
                self.report.add_missing(path.clone(), cause);
                break;
            }
        }

        if !objects.is_empty() {
            self.report.files.push((path, Content::Json(json!(objects))));
        }
        objects
    }
}

/// Returns the cause if the list is incomplete.
async fn list_into(
    api: &Api<DynamicObject>,
    query: &ListParams,
    is_relevant: impl Fn(&Value) -> bool,
    objects: &mut Vec<Value>,
) -> Result<(), String> {
    let mut params = query.clone().limit(PAGE_SIZE);
    for _ in 0..MAX_PAGES {
        let page = deadline(api.list(&params)).await.map_err(|error| on_one_line(&error))?;
        objects.extend(page.items.into_iter().map(trim).filter(&is_relevant));

        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(());
        }
        if objects.len() >= MAX_OBJECTS {
            break;
        }
    }
    Err("the namespace has too many objects of this kind, so the report has only some".to_owned())
}

fn trim(mut object: DynamicObject) -> Value {
    object.metadata.managed_fields = None;
    if let Some(annotations) = &mut object.metadata.annotations {
        annotations.remove(LAST_APPLIED);
    }
    json!(object)
}

fn with_labels(selector: &str) -> ListParams {
    ListParams::default().labels(selector)
}

fn with_name(name: &str) -> ListParams {
    ListParams::default().fields(&format!("metadata.name={name}"))
}

fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

fn claim_names(pod: &Value) -> impl Iterator<Item = &str> {
    let volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    volumes.filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str())
}

/// Returns `true` if the Event is about an object with one of these names, or about its ReplicaSets or earlier pods.
fn concerns(event: &Value, names: &BTreeSet<&str>) -> bool {
    let name = event["involvedObject"]["name"].as_str().unwrap_or_default();
    let mut prefixes = name.match_indices('-').map(|(end, _)| &name[..end]);
    names.contains(name) || prefixes.any(|prefix| names.contains(prefix))
}

fn parse_pods(pods: &[Value]) -> Vec<Pod> {
    pods.iter().filter_map(|pod| Pod::deserialize(pod).ok()).collect()
}
