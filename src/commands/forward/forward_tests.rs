//! Tests the HTTP proxy of `forward`, with fake pods that listen on the loopback address.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use axum::body::{Body, to_bytes};
use axum::http::{Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::{JoinHandle, JoinSet};

use super::routes::Server;
use super::tunnels::{ConnectError, Servers};
use super::*;

/// Stands in for the pods of a network, which a test can start and replace.
#[derive(Default)]
struct FakeNetwork {
    /// The address of each server's ready pod.
    pods: Mutex<BTreeMap<Server, Option<SocketAddr>>>,
    /// The requests that arrived, without the pings.
    requests: Mutex<Vec<String>>,
    connect_attempts: AtomicUsize,
    connect_attempted: Notify,
    /// Signalled when the proxy closes a connection to a pod.
    client_closed: Notify,
}

impl Servers for Arc<FakeNetwork> {
    type Stream = TcpStream;

    fn has(&self, server: Server) -> bool {
        self.pods.lock().unwrap().contains_key(&server)
    }

    async fn open(&self, server: Server) -> Result<TcpStream, ConnectError> {
        let pod = self.pods.lock().unwrap().get(&server).copied();
        self.connect_attempts.fetch_add(1, SeqCst);
        self.connect_attempted.notify_waiters();
        let address = pod.ok_or(ConnectError::Absent)?.ok_or(ConnectError::NotReady)?;
        TcpStream::connect(address)
            .await
            .map_err(|_| ConnectError::Unresponsive)
    }
}

impl FakeNetwork {
    /// Starts a pod that sends `response` to each request. If `response` is empty, the pod closes the connection.
    async fn start_pod(self: &Arc<Self>, server: Server, response: &str) -> JoinHandle<()> {
        let listener = self.listen(server).await;
        let network = Arc::clone(self);
        let response = response.to_owned();
        tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(Arc::clone(&network).serve_connection(server, stream, response.clone()));
            }
        })
    }

    async fn listen(&self, server: Server) -> tokio::net::TcpListener {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.pods.lock().unwrap().insert(server, listener.local_addr().ok());
        listener
    }

    async fn serve_connection(self: Arc<Self>, server: Server, stream: TcpStream, response: String) {
        let mut stream = BufReader::new(stream);
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                if stream.read_line(&mut head).await.unwrap_or(0) == 0 {
                    return self.client_closed.notify_one();
                }
            }

            // The proxy pings a new connection before it sends a request.
            if head.starts_with("OPTIONS * ") {
                stream.write_all(ok_response("").as_bytes()).await.unwrap();
                continue;
            }

            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
            stream.read_exact(&mut body).await.unwrap();
            let request = format!("{server} {head}{}", String::from_utf8(body).unwrap());
            self.requests.lock().unwrap().push(request);

            if response.is_empty() {
                return;
            }
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }

    /// Starts the proxy on a free port, and returns that port.
    fn start_proxy(self: &Arc<Self>, connect_timeout: Duration) -> u16 {
        let (port, listeners) = listen(0).unwrap();
        let routes = proxy::router(Tunnels::new(Arc::clone(self), connect_timeout));
        tokio::spawn(serve(listeners, routes));
        port
    }
}

fn ok_response(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// Sends a GET, or a POST if there is a body.
async fn send(port: u16, host: &str, path: &str, body: &str) -> Response<Body> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .unwrap();
    tokio::spawn(connection);

    let request = Request::builder()
        .method(if body.is_empty() { "GET" } else { "POST" })
        .uri(path)
        .header("host", format!("{host}:{port}"))
        .header("accept-encoding", "gzip");
    let request = request.body(Body::from(body.to_owned())).unwrap();
    sender.send_request(request).await.unwrap().map(Body::new)
}

/// Sends a request for `localhost`, and returns the status and the body of the response.
async fn fetch(port: u16, path: &str, body: &str) -> (StatusCode, String) {
    let (head, body) = send(port, "localhost", path, body).await.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    (head.status, String::from_utf8(body.into()).unwrap())
}

#[tokio::test]
async fn each_server_gets_its_requests_with_query_body_and_host() {
    let network = Arc::<FakeNetwork>::default();
    let port = network.start_proxy(CONNECT_TIMEOUT);

    for (server, path, body, request_line) in [
        (Server::Horizon, "/ledgers?order=desc", "", "GET /ledgers?order=desc"),
        (Server::Rpc, "/rpc", r#"{"method":"getHealth"}"#, "POST /"),
        (Server::Archive, "/archive/ledger/1", "", "GET /peers/ledger/1"),
        (Server::Friendbot, "/friendbot?addr=G%41", "", "GET /?addr=G%41"),
    ] {
        network.start_pod(server, &ok_response(request_line)).await;

        let response = fetch(port, path, body).await;

        assert_eq!(response, (StatusCode::OK, request_line.to_owned()), "{server}");
        let request = network.requests().pop().unwrap();
        assert!(
            request.starts_with(&format!("{server} {request_line} HTTP/1.1")),
            "{request}"
        );
        assert!(request.contains(&format!("host: localhost:{port}\r\n")), "{request}");
        assert!(request.ends_with(&format!("\r\n\r\n{body}")), "{request}");
    }
}

#[tokio::test]
async fn friendbot_url_in_responses_is_rewritten_to_the_proxy_port() {
    let get_network = r#"{"method":"getNetwork"}"#;
    let rpc_body = r#"{"result":{"friendbotUrl":"URL"}}"#;
    let horizon_body = r#"{"_links":{"friendbot":{"href":"URL{?addr}"}}}"#;
    let network = Arc::<FakeNetwork>::default();
    network.start_pod(Server::Rpc, &ok_response(rpc_body)).await;
    network.start_pod(Server::Horizon, &ok_response(horizon_body)).await;
    let ports = [
        network.start_proxy(CONNECT_TIMEOUT),
        network.start_proxy(CONNECT_TIMEOUT),
    ];

    let (_, body) = fetch(ports[0], "/rpc", get_network).await;
    assert_eq!(body, rpc_body, "the URL stays while the network has no friendbot");

    network.start_pod(Server::Friendbot, &ok_response("")).await;
    for port in ports {
        let url = format!("http://localhost:{port}/friendbot");
        assert_eq!(fetch(port, "/rpc", get_network).await.1, rpc_body.replace("URL", &url));
        assert_eq!(fetch(port, "/", "").await.1, horizon_body.replace("URL", &url));
    }
    // The proxy could not rewrite a compressed response, so it must not ask for compression.
    assert!(!network.requests().concat().contains("gzip"));
}

#[tokio::test]
async fn event_stream_is_forwarded_unbuffered_and_closes_with_its_client() {
    let network = Arc::<FakeNetwork>::default();
    let endless = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n9\r\ndata: 1\n\n\r\n";
    network.start_pod(Server::Horizon, endless).await;

    let mut stream = send(network.start_proxy(CONNECT_TIMEOUT), "localhost", "/ledgers", "").await;
    let event = stream.frame().await.unwrap().unwrap();
    assert_eq!(event.into_data().unwrap(), "data: 1\n\n");

    drop(stream);
    network.client_closed.notified().await;
}

#[tokio::test]
async fn request_waits_for_the_replacement_of_a_stopped_pod() {
    let network = Arc::<FakeNetwork>::default();
    let first_pod = network.start_pod(Server::Rpc, &ok_response("first")).await;
    let port = network.start_proxy(CONNECT_TIMEOUT);
    for _ in 0..3 {
        assert_eq!(fetch(port, "/rpc", "a").await.1, "first");
    }
    assert!(
        network.connect_attempts.load(SeqCst) < 3,
        "the proxy reuses a connection"
    );
    first_pod.abort();
    first_pod.await.unwrap_err();

    // A port-forward to a pod whose server has stopped accepts the connection, and then closes it.
    let stopping_pod = network.listen(Server::Rpc).await;
    #[expect(clippy::async_yields_async, reason = "the test awaits the pod's request later")]
    let replace_pod = async {
        drop(stopping_pod.accept().await);
        network.pods.lock().unwrap().insert(Server::Rpc, None);
        network.connect_attempted.notified().await;
        network.start_pod(Server::Rpc, &ok_response("second")).await
    };
    let (response, _) = tokio::join!(fetch(port, "/rpc", "b"), replace_pod);

    assert_eq!(response, (StatusCode::OK, "second".to_owned()));
    assert_eq!(network.requests().len(), 4);
}

#[tokio::test]
async fn request_that_may_have_arrived_is_not_sent_again() {
    let network = Arc::<FakeNetwork>::default();
    let no_response = "";
    network.start_pod(Server::Friendbot, no_response).await;

    let (status, body) = fetch(network.start_proxy(CONNECT_TIMEOUT), "/friendbot?addr=G", "").await;

    assert_eq!(status, StatusCode::BAD_GATEWAY);
    assert!(body.contains("may have arrived"), "{body}");
    assert_eq!(network.requests().len(), 1);
}

#[tokio::test]
async fn request_without_a_ready_pod_gets_503_with_the_reason() {
    let network = Arc::<FakeNetwork>::default();
    network.pods.lock().unwrap().insert(Server::Rpc, None);

    #[rustfmt::skip]
    let cases = [
        ("pod not ready", Duration::ZERO, "/rpc", "not sent to RPC: the service has no ready pod"),
        ("no such server", CONNECT_TIMEOUT, "/", "not sent to Horizon: this network has no pod for that service"),
    ];
    for (case, connect_timeout, path, reason) in cases {
        let (status, body) = fetch(network.start_proxy(connect_timeout), path, "").await;

        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{case}");
        let problem: Value = serde_json::from_str(&body).unwrap();
        assert!(
            problem["detail"].as_str().unwrap().contains(reason),
            "{case}: {problem}"
        );
    }
    assert_eq!(network.connect_attempts.load(SeqCst), 2, "neither request is retried");
}

#[tokio::test]
async fn request_with_foreign_host_or_huge_body_reaches_no_server() {
    let network = Arc::<FakeNetwork>::default();
    network.start_pod(Server::Rpc, &ok_response("")).await;
    let port = network.start_proxy(CONNECT_TIMEOUT);

    let foreign = send(port, "example.org", "/rpc", "a").await;
    assert_eq!(foreign.status(), StatusCode::MISDIRECTED_REQUEST);

    let (status, _) = fetch(port, "/rpc", &"a".repeat(proxy::MAX_BODY_BYTES + 1)).await;
    assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE);

    assert_eq!(network.connect_attempts.load(SeqCst), 0);
}

#[tokio::test]
async fn listen_binds_only_loopback_and_fails_when_any_address_is_in_use() {
    let (port, mut listeners) = listen(0).unwrap();

    // There is one listener per IP version. The port stays taken until the last is closed.
    while let Some(listener) = listeners.first() {
        assert!(listener.local_addr().unwrap().ip().is_loopback());
        assert!(matches!(listen(port), Err(ForwardError::PortInUse(_))));
        listeners.remove(0);
    }
}
