//! A client for the HTTP commands of the stellar-core in the same pod. Every request is limited in time and size.

use axum::http::{Method, Uri};
use serde_json::Value;

use super::scp_queue::{self, ScpQueue};
use super::voting::Silence;
use crate::util::error_chain::on_one_line;
use crate::util::http::client::{RequestError, request};

/// The default size limit. `/info` takes less than 4 KiB, and `/peers` about 600 bytes for each peer.
const MAX_RESPONSE_BYTES: usize = 256 * 1024;

/// The client. All commands go to the host and port of `info_url`.
#[derive(Clone, Debug)]
pub(super) struct StellarCore {
    info_url: Uri,
}

/// A command did not get a usable response.
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    #[error("the URL has no host: set --info-url to a URL such as http://127.0.0.1:11626/info")]
    NoHost,
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl StellarCore {
    pub(super) fn new(info_url: Uri) -> Self {
        Self { info_url }
    }

    /// Returns the body of `/info`. `Silence` covers every failure, including an unusable response.
    pub(super) async fn info(&self) -> Result<String, Silence> {
        let path = self.info_url.path_and_query().map_or("/", |path| path.as_str());
        self.command(path).await.map_err(|error| error.classify())
    }

    /// Sends a command, such as `/peers`, and returns the response body.
    pub(super) async fn command(&self, path: &str) -> Result<String, CommandError> {
        self.get(path, MAX_RESPONSE_BYTES).await
    }

    /// Fetches the queue of consensus messages. Returns `None` on any error; `RUN_STANDALONE` disables the command.
    pub(super) async fn scp_queue(&self) -> Option<ScpQueue> {
        ScpQueue::parse(&self.get(scp_queue::COMMAND, scp_queue::MAX_RESPONSE_BYTES).await.ok()?)
    }

    async fn get(&self, path: &str, max_bytes: usize) -> Result<String, CommandError> {
        let host = self.info_url.host().ok_or(CommandError::NoHost)?;
        let port = self.info_url.port_u16().unwrap_or(80);
        Ok(request(Method::GET, (host, port), path, max_bytes).await?)
    }
}

impl CommandError {
    /// Decides whether this error means that stellar-core is not running (`Gone`) or may only be busy (`Unanswered`).
    ///
    /// The kernel accepts connections even for a busy process, so a refused connection means that stellar-core is not
    /// running. An error status, or a body that is oversized, cut off or not UTF-8, is treated in the same way.
    ///
    /// A timeout is inconclusive. So is `Http`, which covers both a broken connection and a reply that is not HTTP. If
    /// the process has exited, the next poll is refused.
    fn classify(&self) -> Silence {
        let reason = format!("stellar-core's /info cannot be read: {}", on_one_line(self));
        match self {
            Self::Request(RequestError::Connect(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                Silence::Gone(reason)
            }
            Self::Request(RequestError::Connect(_) | RequestError::Http(_) | RequestError::Timeout(_)) => {
                Silence::Unanswered(reason)
            }
            _ => Silence::Gone(reason),
        }
    }
}

pub(super) fn as_u32(value: &Value) -> Option<u32> {
    u32::try_from(value.as_u64()?).ok()
}

/// Returns the status messages in the `info` object, such as `Publishing 3 queued checkpoints`.
pub(super) fn status_messages(info: &Value) -> impl Iterator<Item = &str> {
    info["status"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}

/// Returns all peers in one section of the `/peers` response, such as `authenticated_peers`.
pub(super) fn inbound_and_outbound(section: &Value) -> impl Iterator<Item = &Value> {
    [&section["inbound"], &section["outbound"]]
        .into_iter()
        .filter_map(Value::as_array)
        .flatten()
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;
    use crate::pod::health::fixtures::{closed_port, http_ok, mock_core};

    #[tokio::test]
    async fn info_failure_says_why_and_whether_core_may_only_be_busy() {
        let response = Arc::new(Mutex::new(http_ok("{}")));
        let core = StellarCore::new(mock_core(Arc::clone(&response)).await);
        assert_eq!(core.info().await, Ok("{}".to_owned()));

        let too_long = http_ok(&"x".repeat(MAX_RESPONSE_BYTES + 1));
        let streamed = format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(2 * MAX_RESPONSE_BYTES));
        let not_found = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n".to_owned();
        let ssh_banner = "SSH-2.0\r\n\r\n".to_owned();
        for (case, raw_response, reason, may_be_busy) in [
            ("body too long", too_long, "length limit", false),
            (
                "too long, without Content-Length",
                Some(streamed),
                "length limit",
                false,
            ),
            ("error status", Some(not_found), "404", false),
            ("not HTTP", Some(ssh_banner), "cannot be read", true),
            ("connection closed", Some(String::new()), "cannot be read", true),
            ("no response", None, "did not answer within 2 s", true),
        ] {
            *response.lock().unwrap() = raw_response;

            let failure = core.info().await.unwrap_err();

            assert!(failure.reason().contains(reason), "{case}: {failure:?}");
            assert_eq!(matches!(failure, Silence::Unanswered(_)), may_be_busy, "{case}");
        }
    }

    #[tokio::test]
    async fn info_reports_core_as_gone_when_connection_is_refused() {
        let (_socket, address) = closed_port();
        let core = StellarCore::new(format!("http://{address}/info").parse().unwrap());

        let failure = core.info().await.unwrap_err();

        assert!(matches!(failure, Silence::Gone(_)), "{failure:?}");
        assert!(failure.reason().contains("cannot be read"), "{failure:?}");
    }
}
