//! The client for the API server. An operator at rest makes few calls, because its watches last long.
//!
//! A dead watch is noticed before its end. TCP's keepalive finds a lost connection. A watch can also hang on a live
//! connection, such as one through a proxy: [`Watches::replace`] is for that. [`Pages`] sizes the pages of lists. The
//! rest of this client is kube's own.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::{Request, Response};
use futures::{FutureExt as _, StreamExt as _};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kube::Config;
use kube::client::retry::RetryPolicy;
use kube::client::{ClientBuilder, ConfigExt as _};
use tokio::sync::watch;
use tokio::time::timeout;
use tower::retry::RetryLayer;
use tower::timeout::Timeout;
use tower::util::BoxCloneSyncService;
use tower::{ServiceBuilder, ServiceExt as _};
use tower_layer::Layer;
use tower_service::Service;

use super::pages::Pages;
use super::proxy;

/// How long a connection is silent before TCP asks whether the other side is there, and how often it then asks. A load
/// balancer forgets a connection that is silent for a few minutes.
const KEEPALIVE: Duration = Duration::from_secs(20);
const KEEPALIVE_RETRIES: u32 = 3;
/// Longest time for a connection, and for an answer that is no watch. It is longer than any deadline of a call: it is
/// for the lists that begin a watch.
const ANSWER_TIME: Duration = Duration::from_secs(75);
/// How long an unused connection stays open. A burst of reconciles opens dozens, and each keeps its buffers. The leader
/// renews its Lease more often, so one connection stays.
const IDLE_TIME: Duration = Duration::from_secs(8);
/// Most bytes of a connection's read buffer, and so of the headers of an answer. A watch keeps the buffer of its largest
/// burst, and hyper's default allows 408 KiB.
const READ_BUFFER: usize = 64 << 10;

type BoxError = Box<dyn Error + Send + Sync>;

/// A service that sends requests to the API server.
pub(super) trait Calls:
    Service<Request<kube::client::Body>, Response = Response<Body>, Error = BoxError, Future: Send + 'static>
    + Send
    + 'static
{
}

impl<S> Calls for S where
    S: Service<Request<kube::client::Body>, Response = Response<Body>, Error = BoxError, Future: Send + 'static>
        + Send
        + 'static
{
}

/// The client for this API server; this makes no call yet. The operator adds [`Watches`] as a layer.
pub(super) fn client(config: Config) -> kube::Result<ClientBuilder<impl Calls + use<>>> {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_keepalive(Some(KEEPALIVE));
    connector.set_keepalive_interval(Some(KEEPALIVE));
    connector.set_keepalive_retries(Some(KEEPALIVE_RETRIES));
    let connector = config.rustls_https_connector_with_connector(proxy::connector(&config, connector)?)?;
    // A proxy or a server can accept a connection and never finish the handshake.
    let connector = Timeout::new(connector, config.connect_timeout.unwrap_or(ANSWER_TIME));
    // Without a timer, the pool never closes the connections that no call needs.
    let pool = legacy::Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_TIME)
        .http1_max_buf_size(READ_BUFFER)
        .build(BoxCloneSyncService::new(connector));
    let service = ServiceBuilder::new()
        .map_response(|answer: Response<Incoming>| answer.map(Body::new))
        .layer(config.base_uri_layer())
        .layer(RetryLayer::new(RetryPolicy::server_retry()))
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(pool);
    let send = move |request| service.clone().oneshot(request).boxed();
    let pages = Pages::default();
    let service = tower::service_fn(move |request| pages.call(request, send.clone()));
    Ok(ClientBuilder::new(service, config.default_namespace))
}

/// All watches of a client.
#[derive(Clone, Debug, Default)]
pub struct Watches(watch::Sender<()>);

impl Watches {
    /// Ends the connection of every watch. kube then continues each where it was.
    pub fn replace(&self) {
        self.0.send_replace(());
    }

    /// Reports each replacement.
    pub(super) fn subscribe(&self) -> watch::Receiver<()> {
        self.0.subscribe()
    }
}

impl<S> Layer<S> for Watches {
    type Service = Limited<S>;

    fn layer(&self, inner: S) -> Limited<S> {
        let watches = self.clone();
        Limited { inner, watches }
    }
}

/// A service whose answers end in time.
#[derive(Clone, Debug)]
pub struct Limited<S> {
    inner: S,
    watches: Watches,
}

impl<S, A, B> Service<Request<A>> for Limited<S>
where
    S: Service<Request<A>, Response = Response<B>, Future: Send + 'static>,
    S::Error: Into<BoxError>,
    B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, BoxError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, request: Request<A>) -> Self::Future {
        let query = request.uri().query().unwrap_or_default();
        let is_watch = query.split('&').any(|pair| pair == "watch=true");
        let mut replaced = self.watches.subscribe();
        let answer = self.inner.call(request);
        Box::pin(async move {
            if is_watch {
                let answer = timeout(ANSWER_TIME, answer).await?.map_err(Into::into)?;
                let end = async move { drop(replaced.changed().await) };
                return Ok(
                    answer.map(|body| Body::from_stream(Body::new(body).into_data_stream().take_until(Box::pin(end))))
                );
            }
            // It arrives whole or not at all: kube logs the text of an answer that it cannot parse.
            let whole = async {
                let (head, body) = answer.await.map_err(Into::into)?.into_parts();
                let body = Body::new(body).collect().await?.to_bytes();
                Ok(Response::from_parts(head, Body::from(body)))
            };
            timeout(ANSWER_TIME, whole).await?
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// The answer of an API server that sends a line, and then nothing more.
    async fn silent(watches: &Watches, uri: &str) -> Result<Response<Body>, BoxError> {
        let service = tower::service_fn(|_: Request<()>| async {
            let line = stream::iter([Ok::<_, BoxError>("{}\n")]).chain(stream::pending());
            Ok::<_, BoxError>(Response::new(Body::from_stream(line)))
        });
        let request = Request::get(uri).body(()).unwrap();
        watches.layer(service).call(request).await
    }

    /// `forward` and `soroban-limits` need WebSockets.
    #[tokio::test]
    async fn a_connection_through_a_proxy_can_be_upgraded() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut config = Config::new(format!("http://{}", listener.local_addr().unwrap()).parse().unwrap());
        config.proxy_url = Some(config.cluster_url.clone());
        config.root_cert = Some(Vec::new());
        tokio::spawn(async move {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            for answer in ["HTTP/1.1 200 OK\r\n\r\n", "HTTP/1.1 101 Switching Protocols\r\n\r\n!"] {
                while stream.read_line(&mut String::new()).await.unwrap() > "\r\n".len() {}
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        let request = Request::get("/")
            .header("upgrade", "websocket")
            .body(Vec::new().into())
            .unwrap();
        let answer = client(config).unwrap().build().send(request).await.unwrap();
        let mut upgraded = TokioIo::new(hyper::upgrade::on(answer).await.unwrap());
        assert_eq!(upgraded.read_u8().await.unwrap(), b'!');
    }

    #[tokio::test(start_paused = true)]
    async fn a_watch_lasts_until_it_is_replaced() {
        let watches = Watches::default();
        let mut body = silent(&watches, "/api/v1/pods?&watch=true").await.unwrap().into_body();
        assert!(body.frame().await.is_some());
        let hour = Duration::from_secs(3600);
        assert!(timeout(hour, body.frame()).await.is_err());
        watches.replace();
        assert!(body.frame().await.is_none());
        let mut next = silent(&watches, "/api/v1/pods?&watch=true").await.unwrap().into_body();
        assert!(next.frame().await.is_some());
        assert!(timeout(hour, next.frame()).await.is_err(), "it is a new one");
    }

    #[tokio::test(start_paused = true)]
    async fn any_other_answer_arrives_whole_or_fails() {
        let error = silent(&Watches::default(), "/api/v1/pods").await.unwrap_err();
        assert!(error.is::<tokio::time::error::Elapsed>(), "{error}");
    }
}
