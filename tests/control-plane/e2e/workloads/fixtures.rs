//! A ResourceQuota that makes the API server refuse objects.

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, TestEnv, wait_for};

/// Limits this resource to `count` objects in the namespace, and waits until the quota is enforced.
pub(super) async fn set_quota(env: &TestEnv, resource: &str, count: &str) {
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "few" },
        "spec": { "hard": { resource: count } },
    });
    env.apply(&quota.to_string());
    wait_for("the quota to be enforced", DEFAULT_TIMEOUT, async || {
        let quota = env.get("resourcequota/few")?;
        (quota["status"]["hard"][resource] == count && quota["status"]["used"].is_object()).then_some(())
    })
    .await;
}
