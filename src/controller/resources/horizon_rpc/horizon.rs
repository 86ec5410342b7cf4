//! Horizon's environment (stellar/stellar-horizon `internal/flags.go`) and its readiness probe.

use serde_json::{Value, json};

use super::{ConsumerInput, env, script_probe};
use crate::controller::resources::BuildError;
use crate::crd::HorizonConfig;
use crate::labels;

/// The official image, without a tag.
pub(in crate::controller::resources) const IMAGE: &str = "stellar/stellar-horizon";

/// The file in which the readiness probe notes that this pod has seen an ingested state.
const HAD_STATE: &str = "/tmp/had-state";

/// The environment. The database's URL stays in its Secret.
pub(super) fn environment(server: &ConsumerInput<'_>, config: &HorizonConfig) -> Result<Vec<Value>, BuildError> {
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
            .and_then(|url| server.default_env("FRIENDBOT_URL", url)),
    );
    all.extend(server.common_env()?);
    Ok(all)
}

fn bool_text(value: bool) -> &'static str {
    if value { "true" } else { "false" }
}

/// Ready while the database answers and the core is in sync, which is Horizon's own definition of healthy. One that
/// ingests must also have its first state: until then `/health` passes, and accounts and offers answer 503.
///
/// All replicas share that state, and serve history without it. So a pod stops asking once it has seen it, and accepts
/// the 500 of an invalid one (`StateMiddleware`). 429 is the rate limit of 127.0.0.1, which a port-forward can use up.
pub(super) fn readiness(config: &HorizonConfig) -> Value {
    if config.enable_ingest {
        let port = labels::API_PORT;
        return script_probe(&format!(
            "status() {{ curl -s -m 2 -o /dev/null -w '%{{http_code}}' \"http://127.0.0.1:{port}/$1\"; }}\n\
             case $(status health) in 200 | 429) ;; *) exit 1 ;; esac\n\
             test -e {HAD_STATE} && exit\n\
             case $(status 'offers?limit=1') in 200) touch {HAD_STATE} ;; 429 | 500) ;; *) exit 1 ;; esac"
        ));
    }
    json!({
        "httpGet": { "path": "/health", "port": labels::API_PORT_NAME },
        "periodSeconds": 10,
        "timeoutSeconds": 5,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CURL: &str = "curl() { case $* in */health) echo $HEALTH ;; */offers*) echo $OFFERS ;; esac; }\n";

    #[test]
    fn the_state_that_replicas_share_delays_only_the_start_of_a_pod() {
        let config = serde_json::from_value(json!({ "databaseSecretRef": "db" })).unwrap();
        let (probe, scratch) = (readiness(&config), tempfile::tempdir().unwrap());
        let script = CURL.to_owned() + &probe["exec"]["command"][2].as_str().unwrap().replace("/tmp/", "./");
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", &script]).current_dir(&scratch);
        for (health, offers, is_ready) in [
            ("200", "000", false),
            ("200", "500", true),
            ("429", "429", true),
            ("200", "503", false),
            ("200", "200", true),
            ("200", "503", true),
            ("503", "200", false),
            ("000", "200", false),
        ] {
            let answers = [("HEALTH", health), ("OFFERS", offers)];
            assert_eq!(shell.envs(answers).status().unwrap().success(), is_ready, "{answers:?}");
        }
    }
}
