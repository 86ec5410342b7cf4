//! Reads the peer lists of the test's namespace.
//!
//! It reads `peers.json`: a list of some 5,000 validators has no `KNOWN_PEERS`, and two pods may have the same address.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::ListParams;
use stellar_k8s::labels;
use stellar_k8s::peers::PeerList;
use test_kit::TestEnv;

fn peers_json(list: &ConfigMap) -> &str {
    let json = list.data.as_ref().and_then(|data| data.get(labels::PEERS_JSON));
    json.map_or("", String::as_str)
}

pub(crate) fn contains(list: &ConfigMap, address: &str) -> bool {
    peers_json(list).contains(&format!("\"{address}\""))
}

/// The number of addresses in each list.
pub(crate) async fn lengths(env: &TestEnv) -> Vec<usize> {
    let lists: Api<ConfigMap> = Api::namespaced(env.cluster().client().await, env.namespace());
    let lists = lists.list(&ListParams::default().labels(labels::NETWORK)).await;
    let lists = lists.expect("the lists can be read");
    let count = |list: &ConfigMap| {
        let members = PeerList::parse(peers_json(list)).map_or(Vec::new(), |list| list.members);
        members.iter().filter(|member| member.address.is_some()).count()
    };
    lists.iter().map(count).collect()
}
