//! Waits for reflector stores to become *complete*, which means that they have received their initial list.

use std::future::pending;
use std::time::Duration;

use futures::FutureExt as _;
use kube::Resource;
use kube::runtime::reflector::Store;

/// How often an incomplete store is checked.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the store at `index` as a slice, which is empty if the kind is not watched.
///
/// A watched kind has one store for each *part* of the operator's scope: a namespace, or the whole cluster.
pub(super) fn for_part<S>(stores: &[S], index: usize) -> &[S] {
    stores.get(index..=index).unwrap_or_default()
}

pub(crate) fn is_complete<K>(store: &Store<K>) -> bool
where
    K: Resource<DynamicType = ()> + Clone + 'static,
{
    matches!(store.wait_until_ready().now_or_never(), Some(Ok(())))
}

/// Waits until all of the stores are complete. Never returns if a store's watch ends before that.
///
/// This has to poll, because a store wakes only its most recent waiter (`DelayedInit` in kube-runtime).
pub(crate) async fn wait_for_stores<K>(stores: &[Store<K>])
where
    K: Resource<DynamicType = ()> + Clone + 'static,
{
    for store in stores {
        loop {
            match tokio::time::timeout(POLL_INTERVAL, store.wait_until_ready()).await {
                Ok(Ok(())) => break,
                Ok(Err(_writer_dropped)) => pending::<()>().await,
                Err(_timed_out) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::runtime::reflector::store;
    use kube::runtime::watcher;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn all_waiters_return_when_store_becomes_complete() {
        let (reader, mut writer) = store::<ConfigMap>();
        let stores = [reader];
        let fill = async {
            tokio::task::yield_now().await;
            // A store wakes only its most recent waiter, and this check counts as a waiter too.
            assert!(!is_complete(&stores[0]), "the initial list has not arrived");
            writer.apply_watcher_event(&watcher::Event::Init);
            writer.apply_watcher_event(&watcher::Event::InitDone);
        };

        let two_waiters = async { tokio::join!(wait_for_stores(&stores), wait_for_stores(&stores), fill) };

        assert!(
            tokio::time::timeout(Duration::from_secs(3600), two_waiters)
                .await
                .is_ok()
        );
    }
}
