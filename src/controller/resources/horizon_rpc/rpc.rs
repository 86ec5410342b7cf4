//! Stellar RPC's environment (stellar-rpc `cmd/stellar-rpc/internal/config/options.go`) and its readiness probe.

use serde_json::Value;

use super::{ConsumerInput, DATA_DIR, env, script_probe};
use crate::controller::resources::BuildError;
use crate::crd::SorobanConfig;
use crate::labels;

/// The official image, without a tag.
pub(in crate::controller::resources) const IMAGE: &str = "stellar/stellar-rpc";
/// `default-events-limit` of stellar-rpc, which refuses to start with a lower maximum.
const DEFAULT_EVENTS: i32 = 100;

pub(super) fn environment(server: &ConsumerInput<'_>, config: &SorobanConfig) -> Result<Vec<Value>, BuildError> {
    let mut all = vec![
        env("ENDPOINT", &format!("0.0.0.0:{}", labels::API_PORT)),
        env("ADMIN_ENDPOINT", &format!("0.0.0.0:{}", labels::ADMIN_PORT)),
        env("DB_PATH", &format!("{DATA_DIR}/stellar-rpc.sqlite")),
        env("MAX_EVENTS_LIMIT", &config.max_events_per_request.to_string()),
    ];
    if config.max_events_per_request < DEFAULT_EVENTS {
        all.push(env("DEFAULT_EVENTS_LIMIT", &config.max_events_per_request.to_string()));
    }
    if let Some(friendbot) = config.friendbot_url.as_deref().or(server.friendbot()) {
        all.push(env("FRIENDBOT_URL", friendbot));
    }
    // Without it, the program uses its own captive core.
    if let Some(url) = &config.stellar_core_url {
        all.push(env("STELLAR_CORE_URL", url));
    }
    all.extend(server.common_env()?);
    Ok(all)
}

/// Ready while it has a recent ledger and its captive core is in sync. After a restart it calls itself healthy before
/// that, while reads fail. The health check is a JSON-RPC method and needs a POST, which `httpGet` cannot send.
pub(super) fn readiness() -> Value {
    let question = r#"{"jsonrpc":"2.0","id":1,"method":"getHealth"}"#;
    script_probe(&format!(
        "curl -sf -m 2 -H 'Content-Type: application/json' -d '{question}' http://127.0.0.1:{} | grep -q '\"healthy\"' && \
         curl -sf -m 2 http://127.0.0.1:{}/info | grep -q 'Synced!'",
        labels::API_PORT,
        labels::HTTP_PORT
    ))
}
