//! `--live`: what the stellar-core of each validator says now, from the metrics of its pod's `health` container.
//!
//! The API server passes the question on, with the rights of the caller.

use std::time::Duration;

use axum::http::Request;
use futures::{AsyncReadExt as _, StreamExt as _, stream};
use kube::Client;
use serde::Serialize;
use tokio::time::timeout;

use super::access;
use super::rows::Row;
use crate::labels;
use crate::pod::health::metrics::STATES;
use crate::util::error_chain::on_one_line;

/// Pods that are asked at once.
const AT_ONCE: usize = 16;
/// Time limit for one answer.
const PATIENCE: Duration = Duration::from_secs(5);
/// Largest part of an answer that is read; all metrics of a validator have some 8 KiB.
const LARGEST: u64 = 64 << 10;

/// What a stellar-core says now. A field is `None` if its pod does not know it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Live {
    pub(crate) state: Option<&'static str>,
    /// The other members of its group to which it has a connection.
    pub(crate) connected: Option<u64>,
    /// The other members of its group.
    pub(crate) others: Option<u64>,
    /// Its last ledger.
    pub(crate) ledger: Option<u64>,
    /// The age of that ledger in seconds.
    pub(crate) ledger_age: Option<u64>,
}

#[derive(Debug, thiserror::Error)]
enum LiveError {
    #[error("your account may not get pods/proxy there, as the ClusterRole edit may")]
    Forbidden,
    #[error("the API server does not reach its container {}", labels::HEALTH_CONTAINER)]
    Call(#[source] kube::Error),
    #[error("its answer broke off")]
    Read(#[from] std::io::Error),
    #[error("no answer within {} s", PATIENCE.as_secs())]
    Late,
    #[error("the request cannot be built")]
    Request(#[from] axum::http::Error),
}

/// Adds to each row what the stellar-core in its pod says. Warns of each pod that does not answer.
pub(crate) async fn fill_in(client: &Client, rows: &mut [Row]) {
    let all = stream::iter(rows);
    all.for_each_concurrent(AT_ONCE, |row| async {
        let Some(pod) = &row.pod else { return };
        let answer = timeout(PATIENCE, metrics(client, &row.namespace, pod)).await;
        match answer.unwrap_or(Err(LiveError::Late)) {
            Ok(text) => row.live = Some(read(&text)),
            Err(error) => tracing::warn!("{}/{pod} was not asked: {}", row.namespace, on_one_line(&error)),
        }
    })
    .await;
}

async fn metrics(client: &Client, namespace: &str, pod: &str) -> Result<String, LiveError> {
    let port = labels::HEALTH_PORT;
    let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}:{port}/proxy/metrics");
    let answer = client.request_stream(Request::get(path).body(Vec::new())?).await;
    let answer = answer.map_err(|error| match error {
        kube::Error::Api(status) if status.code == access::FORBIDDEN => LiveError::Forbidden,
        error => LiveError::Call(error),
    })?;
    let mut text = Vec::new();
    answer.take(LARGEST).read_to_end(&mut text).await?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

fn read(text: &str) -> Live {
    let value = |name: &str| text.lines().find_map(|line| sample(line, name));
    let mut states = STATES.iter();
    let state = states.find(|(name, _)| value(&format!("stellar_core_{name}")) == Some(1));
    Live {
        state: state.map(|(_, state)| *state),
        connected: value("stellar_health_group_peers_connected"),
        others: value("stellar_health_group_peers"),
        ledger: value("stellar_core_ledger_num"),
        ledger_age: value("stellar_core_ledger_age"),
    }
}

/// The value in a line of this metric, with or without labels.
fn sample(line: &str, name: &str) -> Option<u64> {
    let rest = line.strip_prefix(name)?;
    let value = match rest.strip_prefix('{') {
        Some(labels) => labels.rsplit_once("} ")?.1,
        None => rest.strip_prefix(' ')?,
    };
    value.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metrics_of_a_pod_are_read() {
        let text = "# HELP stellar_core_ledger_num Number of the last closed ledger.\n\
                    stellar_core_ledger_num{build=\"v26\",network=\"A {Network} ; 2026\"} 81\n\
                    stellar_core_ledger_age{build=\"v26\"} 3\n\
                    stellar_core_booting{build=\"v26\"} 0\n\
                    stellar_core_synced{build=\"v26\"} 1\n\
                    stellar_health_group_peers 4\n\
                    stellar_health_group_peers_connected 3\n";
        let expected = Live {
            state: Some("Synced"),
            connected: Some(3),
            others: Some(4),
            ledger: Some(81),
            ledger_age: Some(3),
        };
        assert_eq!(read(text), expected);
        assert_eq!(read("<html>\nstellar_core_ledger_num many\n"), Live::default());
    }
}
