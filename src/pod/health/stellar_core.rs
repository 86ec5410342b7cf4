//! The HTTP commands of the stellar-core in the same pod, with limits on time and size.

use axum::http::{Method, Uri};

use super::scp_queue::{self, ScpQueue};
use super::voting::Silence;
use crate::util::error_chain::on_one_line;
use crate::util::http::client::{RequestError, request};

/// Largest accepted answer in bytes; `/info` is below 4 KiB, and `/peers` has 600 bytes for each peer.
const LARGEST: usize = 256 * 1024;

/// stellar-core's HTTP port, by the URL of its `/info`.
#[derive(Clone, Debug)]
pub(super) struct StellarCore {
    info_url: Uri,
}

/// A command got no usable answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    #[error("the URL has no host: give one such as http://127.0.0.1:11626/info with --info-url")]
    NoHost,
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl StellarCore {
    pub(super) fn new(info_url: Uri) -> Self {
        Self { info_url }
    }

    /// The answer of `/info`.
    pub(super) async fn info(&self) -> Result<String, Silence> {
        let path = self.info_url.path_and_query().map_or("/", |path| path.as_str());
        self.command(path).await.map_err(|error| error.silence())
    }

    /// The answer of a command, such as `/peers`. It is one GET.
    pub(super) async fn command(&self, path: &str) -> Result<String, CommandError> {
        self.get(path, LARGEST).await
    }

    /// `None` without a usable answer; with `RUN_STANDALONE`, stellar-core lacks the command.
    pub(super) async fn scp_queue(&self) -> Option<ScpQueue> {
        ScpQueue::parse(&self.get(scp_queue::COMMAND, scp_queue::MAX_RESPONSE_BYTES).await.ok()?)
    }

    async fn get(&self, path: &str, largest: usize) -> Result<String, CommandError> {
        let host = self.info_url.host().ok_or(CommandError::NoHost)?;
        let port = self.info_url.port_u16().unwrap_or(80);
        Ok(request(Method::GET, (host, port), path, largest).await?)
    }
}

impl CommandError {
    /// A connection that breaks off may belong to a process that ends; the next one is then refused. A busy main thread
    /// does not refuse connections, since the kernel accepts them.
    fn silence(&self) -> Silence {
        let reason = format!("stellar-core's /info cannot be read: {}", on_one_line(self));
        match self {
            Self::Request(RequestError::Connect(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                Silence::Gone(reason)
            }
            Self::Request(RequestError::Connect(_) | RequestError::Http(_) | RequestError::Timeout) => {
                Silence::Unanswered(reason)
            }
            _ => Silence::Gone(reason),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::{Arc, Mutex};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// A stand-in for stellar-core: answers each connection with these bytes; `None` is silence.
    pub(crate) async fn stand_in(answer: Arc<Mutex<Option<String>>>) -> Uri {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/info", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let mut silent = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                let answer = answer.lock().unwrap().clone();
                match answer {
                    None => silent.push(stream),
                    Some(text) => {
                        let mut request = [0; 1024];
                        let _ = stream.read(&mut request).await;
                        let _ = stream.write_all(text.as_bytes()).await;
                    }
                }
            }
        });
        url.parse().unwrap()
    }

    pub(crate) fn ok(body: &str) -> Option<String> {
        Some(format!(
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        ))
    }

    #[tokio::test]
    async fn a_request_is_bounded_in_time_and_size() {
        let answer = Arc::new(Mutex::new(ok("{}")));
        let core = StellarCore::new(stand_in(Arc::clone(&answer)).await);
        assert_eq!(core.info().await, Ok("{}".to_owned()));
        for (text, reason) in [
            (ok(&"x".repeat(LARGEST + 1)), "length limit"),
            (
                Some(format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(2 * LARGEST))),
                "length limit",
            ),
            (
                Some("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n".to_owned()),
                "404",
            ),
            (Some("SSH-2.0\r\n\r\n".to_owned()), "cannot be read"),
            (Some(String::new()), "cannot be read"),
            (None, "did not answer within 2 s"),
        ] {
            *answer.lock().unwrap() = text;
            let heard = core.info().await.unwrap_err();
            assert!(heard.reason().contains(reason), "{reason}: {heard:?}");
            // Only a complete silence may mean a busy process.
            let busy = matches!(heard, Silence::Unanswered(_));
            assert_eq!(busy, !reason.contains("length") && reason != "404", "{heard:?}");
        }
        let closed = StellarCore::new("http://127.0.0.1:1/info".parse().unwrap());
        let heard = closed.info().await.unwrap_err();
        assert!(
            matches!(&heard, Silence::Gone(reason) if reason.contains("cannot be read")),
            "{heard:?}"
        );
    }
}
