use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response};
use futures::stream;
use kube::Client;
use kube::runtime::reflector::store;
use proptest::prelude::*;
use serde_json::{Value, from_value, json};
use tokio::sync::broadcast;
use tokio::time::{sleep, timeout};

use super::*;
use crate::controller::observe::deleted_pvcs::PvcMetadata;
use crate::controller::observe::trim::Cached;
use crate::controller::{Caches, Scope};
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::util::clock;

const MOMENT: Duration = Duration::from_secs(1);

fn object(name: &str, instance: &str, more: &Value) -> Value {
    let mut object = json!({ "metadata": {
        "name": name, "namespace": "n", "uid": name, "resourceVersion": "2", "labels": { labels::INSTANCE: instance },
    } });
    json_patch::merge(&mut object, more);
    object
}

/// The caches of an empty cluster, and the events of its watches. Each event names a part of its watch's URI.
struct Cluster(Caches, broadcast::Sender<(&'static str, String)>);

const PODS: &str = "labelSelector=app.kubernetes.io%2Finstance";

impl Cluster {
    async fn start() -> Self {
        let events = broadcast::Sender::<(&'static str, String)>::new(16);
        let source = events.clone();
        let service = tower::service_fn(move |request: Request<kube::client::Body>| {
            let uri = request.uri().to_string();
            let body = if uri.contains("watch=true") {
                Body::from_stream(stream::unfold(
                    (source.subscribe(), uri),
                    |(mut events, uri)| async move {
                        loop {
                            let (watch, line) = events.recv().await.ok()?;
                            if uri.contains(watch) && !uri.contains("managed-by") {
                                return Some((Ok::<_, Infallible>(line), (events, uri)));
                            }
                        }
                    },
                ))
            } else {
                Body::from(r#"{"metadata":{"resourceVersion":"1"},"items":[]}"#)
            };
            std::future::ready(Ok::<_, Infallible>(Response::new(body)))
        });
        let cluster = Self(Caches::start(&Client::new(service, "n"), &Scope::All, "n"), events);
        assert!(cluster.has_news().await);
        cluster
    }

    async fn has_news(&self) -> bool {
        sleep(MOMENT).await;
        timeout(MOMENT, self.0.changed()).await.is_ok()
    }

    /// Whether this event starts a cycle.
    async fn sends(&self, watch: &'static str, change: &str, object: &Value) -> bool {
        let event = json!({ "type": change, "object": object });
        self.1.send((watch, format!("{event}\n"))).unwrap();
        self.has_news().await
    }
}

#[tokio::test(start_paused = true)]
async fn foreign_objects_count_from_the_moment_that_a_node_takes_their_name() {
    let cluster = Cluster::start().await;
    let owner = json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "a", "uid": "a", "controller": true });
    let pod =
        json!({ "metadata": { "ownerReferences": [owner] }, "status": { "phase": "Running", "podIP": "10.0.0.1" } });
    let foreign = [
        (PODS, object("a-0", "a", &pod)),
        ("/statefulsets", object("a", "a", &json!({ "spec": { "replicas": 1 } }))),
        (
            "/configmaps",
            object(labels::DEFAULT_PEERS_CONFIG_MAP, "other", &json!({})),
        ),
    ];
    for (watch, object) in &foreign {
        assert!(!cluster.sends(watch, "ADDED", object).await, "{watch}");
    }
    assert!(cluster.0.all_pods().is_empty());

    let config = json!({ "seedSecretRef": "seed" });
    let spec = json!({ "nodeType": "Validator", "network": "testnet", "version": "27", "validatorConfig": config });
    assert!(
        cluster
            .sends("/stellarnodes", "ADDED", &object("a", "a", &json!({ "spec": spec })))
            .await
    );
    let seen = || {
        let snapshot = cluster.0.snapshot(clock::now());
        let validator = &snapshot.validators[0];
        (
            validator.pod.as_ref().and_then(|pod| pod.ip.clone()),
            validator.workload.is_some(),
            snapshot.lists.len(),
        )
    };
    assert_eq!(seen(), (Some("10.0.0.1".to_owned()), true, 1));
    for (watch, own) in &foreign {
        for change in ["MODIFIED", "DELETED"] {
            assert!(
                !cluster.sends(watch, change, &object("b", "b", &json!({}))).await,
                "{watch}"
            );
            assert!(cluster.sends(watch, change, own).await, "{watch}");
        }
    }
    assert_eq!(seen(), (None, false, 0));
}

#[tokio::test(start_paused = true)]
async fn a_namespace_starts_a_cycle_only_for_its_pause() {
    let cluster = Cluster::start().await;
    for (pause, is_news, paused) in [("false", false, 0), ("true", true, 1), ("false", true, 0)] {
        let metadata = json!({ "name": "n", "resourceVersion": "2", "annotations": { labels::PAUSE_RESTARTS: pause } });
        assert_eq!(
            cluster
                .sends("/namespaces?", "MODIFIED", &json!({ "metadata": metadata }))
                .await,
            is_news
        );
        assert_eq!(cluster.0.snapshot(clock::now()).paused_namespaces.len(), paused);
    }
}

#[test]
fn a_seed_a_key_or_a_guest_counts_under_any_name() {
    fn is_stored<K: Cached + DeserializeOwned>(more: &Value) -> bool {
        let mut object: K = from_value(object("a", "a", more)).unwrap();
        object.trim();
        matches!(object.placement(), Placement::Store)
    }
    for (key, counts) in [(labels::SEED_KEY, true), ("password", false)] {
        let variable = json!({ "name": "A", "valueFrom": { "secretKeyRef": { "name": "s", "key": key } } });
        let pod = json!({ "spec": { "containers": [{ "name": "a", "env": [variable] }] } });
        assert_eq!(is_stored::<Pod>(&pod), counts);
        assert_eq!(
            is_stored::<StatefulSet>(&json!({ "spec": { "template": pod } })),
            counts
        );
    }
    let labelled = |label: &str| json!({ "metadata": { "labels": { label: "list" } } });
    assert!(is_stored::<Pod>(&labelled(labels::JOINED)));
    assert!(is_stored::<StatefulSet>(
        &json!({ "spec": { "template": labelled(labels::JOIN) } })
    ));
    assert!(is_stored::<Pod>(
        &json!({ "status": { "initContainerStatuses": [{ "name": labels::RENDER_CONTAINER }] } })
    ));
}

proptest! {
    #[test]
    fn store_and_shelf_together_equal_a_plain_store(
        steps in proptest::collection::vec((0..5, "[a-c]", "[xy]", any::<bool>()), 1..20),
    ) {
        let ((plain, mut all), (rest, mut writer)) = (store::<Pod>(), store::<Pod>());
        let cache = SplitStore::new(rest);
        for (version, (change, name, instance, is_user_managed)) in steps.into_iter().enumerate() {
            let labels = json!({ labels::JOINED: is_user_managed.then_some("list") });
            let more = json!({ "metadata": { "resourceVersion": version.to_string(), "labels": labels } });
            let pod: Pod = from_value(object(&name, &instance, &more)).unwrap();
            let names = HashSet::from(["x", "y"].map(|name| NameDigest::in_namespace_of(&pod, name)));
            let events = match change {
                0 => vec![Event::Delete(pod)],
                1 => vec![Event::Init, Event::InitApply(pod)],
                2 => vec![Event::Init, Event::InitApply(pod), Event::InitDone],
                _ => vec![Event::Apply(pod)],
            };
            for event in events {
                all.apply_watcher_event(&event);
                if let Some(event) = cache.lock().route_event(event, Pod::placement).store_event {
                    writer.apply_watcher_event(&event);
                }
            }
            let [found, expected] = [cache.read(&names), plain.state()].map(|mut pods| {
                pods.sort_by_key(|pod| pod.metadata.name.clone());
                format!("{pods:?}")
            });
            prop_assert_eq!(found, expected);
            prop_assert_eq!(cache.versions(), SplitStore::new(plain.clone()).versions());
            let packed = cache.lock();
            prop_assert_eq!(packed.current.skeletons.len(), packed.current.entries.len().min(1));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pvc_is_cached_only_while_it_is_being_deleted() {
    const PVCS: &str = "/persistentvolumeclaims";
    let cluster = Cluster::start().await;
    let spec = json!({ "nodeType": "SorobanRpc", "network": "testnet", "version": "27" });
    let pod = json!({
        "metadata": { "labels": { labels::NAME: labels::STELLAR_NODE, labels::COMPONENT: labels::SOROBAN_RPC } },
        "spec": { "volumes": [{ "name": "data", "persistentVolumeClaim": { "claimName": "rpc-data" } }] },
    });
    let node = object("rpc", "rpc", &json!({ "spec": spec }));
    cluster.sends("/stellarnodes", "ADDED", &node).await;
    cluster.sends(PODS, "ADDED", &object("rpc-x", "rpc", &pod)).await;
    let reported_pvcs = || {
        let observed = cluster.0.observe(clock::now());
        let deleted = observed.consumer_pods.into_values().filter_map(|pods| pods.deleted_pvc);
        deleted.flat_map(|deleted| deleted.pvcs.clone()).collect::<Vec<_>>()
    };
    assert!(reported_pvcs().is_empty());

    let in_use = object("rpc-data", "", &json!({}));
    let terminating = json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" } });
    let cached: PvcMetadata = serde_json::from_value(in_use.clone()).unwrap();
    assert!(matches!(cached.placement(), Placement::Nowhere));
    assert!(!cluster.sends(PVCS, "ADDED", &in_use).await);
    assert!(
        !cluster
            .sends(PVCS, "MODIFIED", &object("other", "", &terminating))
            .await
    );

    let deleted = object("rpc-data", "", &terminating);
    assert!(cluster.sends(PVCS, "MODIFIED", &deleted).await);
    assert_eq!(reported_pvcs(), ["rpc-data"]);

    assert!(cluster.sends(PVCS, "DELETED", &deleted).await);
    assert!(reported_pvcs().is_empty());
}
