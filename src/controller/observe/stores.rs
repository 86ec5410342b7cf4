//! Waits for reflector caches to fill.

use std::future::pending;
use std::time::Duration;

use futures::FutureExt as _;
use kube::Resource;
use kube::runtime::reflector::Store;

/// How often a cache is checked that is still filling.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) fn is_complete<K>(store: &Store<K>) -> bool
where
    K: Resource<DynamicType = ()> + Clone + 'static,
{
    matches!(store.wait_until_ready().now_or_never(), Some(Ok(())))
}

/// Waits until these caches are complete; forever if the watch of one has ended.
///
/// A store wakes only its last waiter (`DelayedInit` of kube-runtime), so each waiter polls.
pub(crate) async fn wait_for_stores<K>(stores: &[Store<K>])
where
    K: Resource<DynamicType = ()> + Clone + 'static,
{
    for store in stores {
        loop {
            match tokio::time::timeout(POLL_INTERVAL, store.wait_until_ready()).await {
                Ok(Ok(())) => break,
                Ok(Err(_)) => pending::<()>().await,
                Err(_) => {}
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
    async fn all_waiters_go_on_when_a_cache_is_complete() {
        let (reader, mut writer) = store::<ConfigMap>();
        let stores = [reader];
        let fill = async {
            tokio::task::yield_now().await;
            assert!(!is_complete(&stores[0]), "is_complete replaces no waiter");
            writer.apply_watcher_event(&watcher::Event::Init);
            writer.apply_watcher_event(&watcher::Event::InitDone);
        };
        let all = async { tokio::join!(wait_for_stores(&stores), wait_for_stores(&stores), fill) };
        let hour = Duration::from_secs(3600);
        assert!(tokio::time::timeout(hour, all).await.is_ok());
    }
}
