//! Forwards each request to Horizon, RPC, friendbot or the archive at most once, and streams the response back.
//!
//! Requests travel through [`Tunnels`], a pool of port-forwarded connections. Responses are passed on as they are,
//! unless they are an [`Advertisement`], which has the URL of friendbot, the service that funds test accounts. That URL
//! is rewritten to point at this proxy.
//!
//! The `Host` header is passed on unchanged, because Horizon builds its links from it. The servers handle CORS.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::uri::{Authority, InvalidUri};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Version, header};
use axum::response::{IntoResponse as _, Response};
use serde_json::json;

use super::routes::{self, Advertisement, Server};
use super::tunnels::{ConnectError, Servers, Tunnels};
use crate::util::error_chain::on_one_line;

/// The size limit for requests, and for responses that are rewritten. For comparison, the `stellar/quickstart` image
/// accepts requests of up to 1 MiB.
pub(super) const MAX_BODY_BYTES: usize = 4 << 20;

/// The hop-by-hop headers (RFC 9110, 7.6.1), and `Expect`, because the proxy has already read the body.
#[rustfmt::skip]
const HOP_BY_HOP_HEADERS: [&str; 7] = [
    "connection", "proxy-connection", "keep-alive", "te", "transfer-encoding", "upgrade", "expect",
];

/// The reason why the proxy has no server response to return.
#[derive(Debug, thiserror::Error)]
enum ProxyError {
    #[error("the Host header must be localhost or an IP address")]
    Host,
    #[error("the request path is invalid")]
    Path(#[from] InvalidUri),
    #[error("the request is incomplete, or larger than {} MiB", MAX_BODY_BYTES >> 20)]
    Body,
    #[error("the request was not sent to {0}")]
    NotSent(Server, #[source] ConnectError),
    #[error("the response from {0} was interrupted. The request may have arrived, so it was not sent again")]
    Interrupted(Server, #[source] axum::BoxError),
}

impl ProxyError {
    /// Logs the error and formats it as Horizon and friendbot would (RFC 9457), so that stellar-cli shows its `detail`.
    fn to_response(&self) -> Response {
        let status = match self {
            Self::Host => StatusCode::MISDIRECTED_REQUEST,
            Self::Path(_) => StatusCode::BAD_REQUEST,
            Self::Body => StatusCode::PAYLOAD_TOO_LARGE,
            Self::NotSent(..) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Interrupted(..) => StatusCode::BAD_GATEWAY,
        };
        let detail = on_one_line(self);
        tracing::warn!("{detail}");

        let problem = json!({ "status": status.as_u16(), "title": status.canonical_reason(), "detail": detail });
        let headers = [
            (header::CONTENT_TYPE, "application/problem+json"),
            (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
        ];
        (status, headers, problem.to_string()).into_response()
    }
}

pub(super) fn router<S: Servers>(tunnels: Tunnels<S>) -> Router {
    Router::new().fallback(handle::<S>).with_state(Arc::new(tunnels))
}

async fn handle<S: Servers>(State(tunnels): State<Arc<Tunnels<S>>>, request: Request) -> Response {
    forward(&tunnels, request)
        .await
        .unwrap_or_else(|error| error.to_response())
}

async fn forward<S: Servers>(tunnels: &Arc<Tunnels<S>>, request: Request) -> Result<Response, ProxyError> {
    let (mut head, body) = request.into_parts();
    let host = trusted_host_header(&head.headers).ok_or(ProxyError::Host)?;
    let body = to_bytes(body, MAX_BODY_BYTES).await.map_err(|_| ProxyError::Body)?;

    let (server, path) = routes::route(head.uri.path());
    let advertisement = Advertisement::for_request(server, &head.method, &path, &body);
    let query = head.uri.query().map_or_default(|query| format!("?{query}"));
    head.uri = format!("{path}{query}").parse()?;
    head.version = Version::HTTP_11;
    remove_hop_by_hop_headers(&mut head.headers);
    if advertisement.is_some() {
        // The response must be uncompressed, so that friendbot's URL can be rewritten.
        head.headers.remove(header::ACCEPT_ENCODING);
    }

    let mut tunnel = tunnels
        .acquire(server)
        .await
        .map_err(|error| ProxyError::NotSent(server, error))?;
    let response = tunnel.send_request(Request::from_parts(head, body.into())).await;
    let response = response.map_err(|error| ProxyError::Interrupted(server, error.into()))?;
    // The pool reuses the tunnel only after the response body has been read.
    tunnels.release(server, tunnel);

    let mut response = response.map(Body::new);
    remove_hop_by_hop_headers(response.headers_mut());

    // Without a local friendbot, the advertised URL is already correct. On testnet, for example, it is the public one.
    if let Some(advertisement) = advertisement
        && tunnels.servers.has(Server::Friendbot)
    {
        return rewrite_friendbot_url(response, advertisement, &host)
            .await
            .map_err(|error| ProxyError::Interrupted(server, error.into_inner()));
    }

    Ok(response)
}

async fn rewrite_friendbot_url(
    response: Response,
    advertisement: Advertisement,
    host: &Authority,
) -> Result<Response, axum::Error> {
    let (mut head, body) = response.into_parts();
    let mut body = to_bytes(body, MAX_BODY_BYTES).await?;
    if let Some(rewritten) = advertisement.rewrite(host, &body) {
        body = rewritten.into();
    }

    let length = HeaderValue::from(body.len());
    head.headers.insert(header::CONTENT_LENGTH, length);
    Ok(Response::from_parts(head, body.into()))
}

/// Returns the `Host` header, unless it could be the result of DNS rebinding.
fn trusted_host_header(headers: &HeaderMap) -> Option<Authority> {
    let host = Authority::try_from(headers.get(header::HOST)?.as_bytes());
    host.ok().filter(routes::is_local)
}

fn remove_hop_by_hop_headers(headers: &mut HeaderMap) {
    for name in HOP_BY_HOP_HEADERS {
        headers.remove(name);
    }
}
