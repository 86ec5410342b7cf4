//! Passes each request on to its server, at most once, and streams the answer back.
//!
//! `Host` stays as the client sent it, because Horizon builds its links from it. The servers answer CORS themselves.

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

/// Largest request, and largest answer in which friendbot's URL is replaced. quickstart takes requests of 1 MiB.
pub(super) const MAX_BODY_BYTES: usize = 4 << 20;

/// The headers that concern one connection (RFC 9110, 7.6.1), and `Expect`: the body is read here.
#[rustfmt::skip]
const OF_THE_CONNECTION: [&str; 7] = [
    "connection", "proxy-connection", "keep-alive", "te", "transfer-encoding", "upgrade", "expect",
];

/// Why a client gets no answer of a server.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("the header Host must name localhost or an IP address")]
    Host,
    #[error("the path cannot be read")]
    Path(#[from] InvalidUri),
    #[error("the request is incomplete, or larger than {} MiB", MAX_BODY_BYTES >> 20)]
    Body,
    #[error("the request was not sent to {0}")]
    NotSent(Server, #[source] ConnectError),
    #[error("the answer of {0} broke off. The request may have arrived, so it was not sent again")]
    BrokeOff(Server, #[source] axum::BoxError),
}

impl Failure {
    /// A problem as Horizon and friendbot write it (RFC 9457): stellar-cli shows its `detail`.
    fn answer(&self) -> Response {
        let status = match self {
            Self::Host => StatusCode::MISDIRECTED_REQUEST,
            Self::Path(_) => StatusCode::BAD_REQUEST,
            Self::Body => StatusCode::PAYLOAD_TOO_LARGE,
            Self::NotSent(..) => StatusCode::SERVICE_UNAVAILABLE,
            Self::BrokeOff(..) => StatusCode::BAD_GATEWAY,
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
    let handler = |State(tunnels): State<Arc<Tunnels<S>>>, request: Request| async move {
        let answer = pass_on(&tunnels, request).await;
        answer.unwrap_or_else(|failure| failure.answer())
    };
    Router::new().fallback(handler).with_state(Arc::new(tunnels))
}

async fn pass_on<S: Servers>(tunnels: &Arc<Tunnels<S>>, request: Request) -> Result<Response, Failure> {
    let (mut head, body) = request.into_parts();
    let host = local_host(&head.headers).ok_or(Failure::Host)?;
    let body = to_bytes(body, MAX_BODY_BYTES).await.map_err(|_| Failure::Body)?;
    let (server, path) = routes::route(head.uri.path());
    let advertisement = Advertisement::for_request(server, &head.method, &path, &body);
    let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    head.uri = format!("{path}{query}").parse()?;
    head.version = Version::HTTP_11;
    end_to_end(&mut head.headers);
    if advertisement.is_some() {
        head.headers.remove(header::ACCEPT_ENCODING);
    }

    let mut tunnel = tunnels
        .acquire(server)
        .await
        .map_err(|why| Failure::NotSent(server, why))?;
    let answer = tunnel.send_request(Request::from_parts(head, body.into())).await;
    let answer = answer.map_err(|error| Failure::BrokeOff(server, error.into()))?;
    tunnels.release(server, tunnel);

    let mut answer = answer.map(Body::new);
    end_to_end(answer.headers_mut());
    // A server of testnet names the friendbot of testnet, and is right.
    match advertisement.filter(|_| tunnels.servers.has(Server::Friendbot)) {
        None => Ok(answer),
        Some(advertisement) => {
            let answer = with_own_friendbot(answer, advertisement, &host).await;
            answer.map_err(|error| Failure::BrokeOff(server, error.into_inner()))
        }
    }
}

async fn with_own_friendbot(answer: Response, kind: Advertisement, host: &Authority) -> Result<Response, axum::Error> {
    let (mut head, body) = answer.into_parts();
    let body = to_bytes(body, MAX_BODY_BYTES).await?;
    let body = kind.rewrite(host, &body).map_or(body, Into::into);
    let length = HeaderValue::from(body.len());
    head.headers.insert(header::CONTENT_LENGTH, length);
    Ok(Response::from_parts(head, body.into()))
}

fn local_host(headers: &HeaderMap) -> Option<Authority> {
    let host = Authority::try_from(headers.get(header::HOST)?.as_bytes());
    host.ok().filter(routes::is_local)
}

fn end_to_end(headers: &mut HeaderMap) {
    for name in OF_THE_CONNECTION {
        headers.remove(name);
    }
}
