//! Horizon's environment (stellar/stellar-horizon `internal/flags.go`) and its readiness probe.

use serde_json::{Value, json};

use super::{Server, env, probe_by};
use crate::controller::resources::BuildError;
use crate::crd::HorizonConfig;
use crate::labels;

/// The official image, without a tag.
pub(in crate::controller::resources) const IMAGE: &str = "stellar/stellar-horizon";

/// The environment. The database's URL stays in its Secret.
pub(super) fn environment(server: &Server<'_>, config: &HorizonConfig) -> Result<Vec<Value>, BuildError> {
    let own_core = format!("http://localhost:{}", labels::HTTP_PORT);
    let database_key = config
        .database_secret_key
        .as_deref()
        .unwrap_or(labels::DATABASE_URL_KEY);
    let core_url = config.stellar_core_url.as_deref().unwrap_or(&own_core);
    let mut all = vec![
        json!({
            "name": "DATABASE_URL",
            "valueFrom": {
                "secretKeyRef": { "name": config.database_secret_ref, "key": database_key },
            },
        }),
        env("STELLAR_CORE_URL", core_url),
        env("INGEST", bool_text(config.enable_ingest)),
        env(
            "APPLY_MIGRATIONS",
            bool_text(config.enable_ingest && config.auto_migration),
        ),
        env("PORT", &labels::API_PORT.to_string()),
        env("ADMIN_PORT", &labels::ADMIN_PORT.to_string()),
    ];
    all.extend(
        server
            .friendbot()
            .and_then(|url| server.unless_given("FRIENDBOT_URL", url)),
    );
    all.extend(server.common_env()?);
    Ok(all)
}

fn bool_text(value: bool) -> &'static str {
    if value { "true" } else { "false" }
}

/// Ready while the database answers and the core is in sync, which is Horizon's own definition of healthy. One that
/// ingests must also have its first state: until then `/health` passes, and accounts and offers answer 503.
pub(super) fn readiness(config: &HorizonConfig) -> Value {
    if config.enable_ingest {
        let get = format!("curl -sf -m 2 -o /dev/null http://127.0.0.1:{}", labels::API_PORT);
        return probe_by(&format!("{get}/health && {get}/offers?limit=1"));
    }
    json!({
        "httpGet": { "path": "/health", "port": labels::API_PORT_NAME },
        "periodSeconds": 10,
        "timeoutSeconds": 5,
    })
}
