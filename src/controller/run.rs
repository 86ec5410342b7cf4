//! Starts discovery and the StellarNode controller: the watches that trigger a reconcile, and the clients of each part.

use std::sync::Arc;

use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, future, stream};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::PartialObjectMeta;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::controller::{self, Controller};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher::watcher;
use kube::{Client, ResourceExt as _};
use tokio::task::JoinSet;

use super::apply::{StatusPatcher, recorder};
use super::discovery::{self, Executor};
use super::exclusivity::Claims;
use super::model::options::{Options, Spacing};
use super::model::scope::ScopePart;
use super::node::apply::Writer;
use super::node::decide::Settings;
use super::node::memos::Memos;
use super::node::read::Reader;
use super::observe::api_of;
use super::observe::cached_node::CachedNode;
use super::observe::caches::Caches;
use super::observe::catch_up::{Cache, IfForbidden};
use super::observe::stores::wait_for_stores;
use super::resources::BuildSettings;
use super::status::cache::StatusCache;
use super::status::events::Events;
use super::{ControllerConfig, reconciler};
use crate::kubernetes::api::watch_config;
use crate::labels;

/// The most StellarNodes that are reconciled at once. Each holds its objects in memory, and one whose API calls hang
/// must not delay the others.
const RECONCILES_AT_ONCE: u16 = 64;

/// Runs discovery and the StellarNode controller. Returns only after one of them panicked; the caller then restarts
/// both. Every replica fills the caches, because its webhook reads them. The work on a namespace waits for its own.
pub async fn run_controller(client: Client, config: ControllerConfig, caches: Arc<Caches>) {
    run_with_spacing(client, config, Spacing::default(), caches).await;
}

/// The same, with the setting that the released [`ControllerConfig`] lacks.
pub(crate) async fn run_with_spacing(client: Client, config: ControllerConfig, spacing: Spacing, caches: Arc<Caches>) {
    let executor = Executor::with_spacing(client.clone(), Arc::clone(&caches), config.clone(), spacing);
    // A task of its own, so that neither of the two blocks the other.
    let discovery = task(discovery::run(executor));
    let ControllerConfig {
        scope,
        options,
        settings,
        ..
    } = config;
    let parts = scope.parts();
    let nodes = async {
        if options.no_node_controller {
            tracing::info!("StellarNodes are left to another operator");
            future::pending::<()>().await;
        } else {
            let all = parts.iter().zip(caches.node_stores());
            let all = all.map(|(part, nodes)| reconcile_nodes(&client, part, nodes, &caches, &settings, &options));
            all.collect::<FuturesUnordered<_>>().next().await;
        }
    };
    first_to_end(nodes, discovery).await;
}

/// A task of its own, which ends with what it is in.
fn task(work: impl Future<Output = ()> + Send + 'static) -> JoinSet<()> {
    let mut alone = JoinSet::new();
    alone.spawn(work);
    alone
}

/// Waits until one of the two ends, and ends the other.
async fn first_to_end(nodes: impl Future<Output = ()>, mut discovery: JoinSet<()>) {
    tokio::select! {
        () = nodes => tracing::error!("the StellarNode controller ended"),
        ended = discovery.join_next() => tracing::error!(?ended, "discovery ended"),
    }
}

/// The node that an object belongs to by its label: a claim that is retained has no owner.
fn node_of(object: &PartialObjectMeta<PersistentVolumeClaim>) -> Option<ObjectRef<CachedNode>> {
    let node = object.labels().get(labels::INSTANCE)?;
    Some(ObjectRef::new(node).within(&object.namespace()?))
}

/// The StellarNode controller of the whole cluster, or of one namespace.
async fn reconcile_nodes(
    client: &Client,
    part: &ScopePart,
    nodes: &Store<CachedNode>,
    caches: &Arc<Caches>,
    settings: &BuildSettings,
    options: &Options,
) {
    wait_for_stores(std::slice::from_ref(nodes)).await;
    Cache::new(nodes, part).catch_up(client, IfForbidden::Wait).await;
    let (events, reporting) = Events::new(recorder(client.clone()), Arc::clone(caches));
    let _reporting = task(reporting.run());
    let context = Arc::new(reconciler::Context {
        build: settings.clone(),
        settings: Settings {
            operator_image: settings.operator_image.clone(),
            look_again: options.look_again,
        },
        reader: Reader::new(client.clone(), nodes.clone()),
        writer: Writer::new(client.clone(), events.clone()),
        patcher: StatusPatcher::new(client.clone()),
        events,
        claims: Claims::default(),
        memos: Memos::new(nodes.clone()),
        statuses: StatusCache::from_cached_nodes(vec![nodes.clone()]),
    });
    let owned = watch_config().labels(labels::OURS);
    let claims = watcher(
        api_of::<PartialObjectMeta<PersistentVolumeClaim>>(part, client),
        owned.clone(),
    );
    let claims = claims.default_backoff().touched_objects();
    // Several objects of a node often change within moments: one reconcile for all of them.
    let together = controller::Config::default()
        .debounce(options.settle)
        .concurrency(RECONCILES_AT_ONCE);
    // The caches watch StellarNodes and StatefulSets. The other kinds are watched here, by their metadata alone.
    let controller = Controller::for_stream(stream::pending(), nodes.clone())
        .with_config(together)
        .reconcile_on(caches.triggers(nodes.clone()))
        .owns(api_of::<Deployment>(part, client), owned.clone())
        .owns(api_of::<Service>(part, client), owned.clone())
        .owns(api_of::<ConfigMap>(part, client), owned.clone())
        .owns(api_of::<PodDisruptionBudget>(part, client), owned)
        .watches_stream(claims, |claim| node_of(&claim));
    controller
        .run(reconciler::reconcile, reconciler::on_error, context)
        .for_each(|result| {
            if let Err(error) = result {
                tracing::debug!(%error, "a reconcile did not end well");
            }
            future::ready(())
        })
        .await;
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_work_ends_with_discovery() {
        let ended = task(async { panic!("a defect outside of a cycle") });
        let work = first_to_end(std::future::pending(), ended);
        let soon = Duration::from_secs(60);
        assert!(tokio::time::timeout(soon, work).await.is_ok());
    }
}
