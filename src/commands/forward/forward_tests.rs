//! The proxy between a client and servers on the loopback.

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

/// A network whose pods a test replaces.
#[derive(Default)]
struct Network {
    /// The address of each server's ready pod.
    pods: Mutex<BTreeMap<Server, Option<SocketAddr>>>,
    /// The requests that arrived, without the pings.
    arrived: Mutex<Vec<String>>,
    attempts: AtomicUsize,
    attempted: Notify,
    /// A client closed a stream.
    left: Notify,
}

impl Servers for Arc<Network> {
    type Stream = TcpStream;

    fn has(&self, server: Server) -> bool {
        self.pods.lock().unwrap().contains_key(&server)
    }

    async fn open(&self, server: Server) -> Result<TcpStream, ConnectError> {
        let pod = self.pods.lock().unwrap().get(&server).copied();
        self.attempts.fetch_add(1, SeqCst);
        self.attempted.notify_waiters();
        let address = pod.ok_or(ConnectError::Absent)?.ok_or(ConnectError::NotReady)?;
        TcpStream::connect(address)
            .await
            .map_err(|_| ConnectError::Unresponsive)
    }
}

impl Network {
    /// Starts a pod that gives each request this answer. It closes the connection if the answer is empty.
    async fn start(self: &Arc<Self>, server: Server, answer: &str) -> JoinHandle<()> {
        let listener = self.listen(server).await;
        let (network, answer) = (Arc::clone(self), answer.to_owned());
        tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(Arc::clone(&network).answer(server, stream, answer.clone()));
            }
        })
    }

    async fn listen(&self, server: Server) -> tokio::net::TcpListener {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.pods.lock().unwrap().insert(server, listener.local_addr().ok());
        listener
    }

    async fn answer(self: Arc<Self>, server: Server, stream: TcpStream, answer: String) {
        let mut stream = BufReader::new(stream);
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                if stream.read_line(&mut head).await.unwrap_or(0) == 0 {
                    return self.left.notify_one();
                }
            }
            if head.starts_with("OPTIONS * ") {
                stream.write_all(ok("").as_bytes()).await.unwrap();
                continue;
            }
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
            stream.read_exact(&mut body).await.unwrap();
            let request = format!("{server} {head}{}", String::from_utf8(body).unwrap());
            self.arrived.lock().unwrap().push(request);
            if answer.is_empty() {
                return;
            }
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    }

    fn arrived(&self) -> Vec<String> {
        self.arrived.lock().unwrap().clone()
    }

    /// Serves it at a free port.
    fn forward(self: &Arc<Self>, connect_timeout: Duration) -> u16 {
        let (port, listeners) = listen(0).unwrap();
        let routes = proxy::router(Tunnels::new(Arc::clone(self), connect_timeout));
        tokio::spawn(serve(listeners, routes));
        port
    }
}

fn ok(body: &str) -> String {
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

async fn ask(port: u16, path: &str, body: &str) -> (StatusCode, String) {
    let (head, body) = send(port, "localhost", path, body).await.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    (head.status, String::from_utf8(body.into()).unwrap())
}

#[tokio::test]
async fn each_server_gets_its_requests_with_query_body_and_host() {
    let network = Arc::<Network>::default();
    let port = network.forward(CONNECT_TIMEOUT);
    for (server, path, body, line) in [
        (Server::Horizon, "/ledgers?order=desc", "", "GET /ledgers?order=desc"),
        (Server::Rpc, "/rpc", r#"{"method":"getHealth"}"#, "POST /"),
        (Server::Archive, "/archive/ledger/1", "", "GET /peers/ledger/1"),
        (Server::Friendbot, "/friendbot?addr=G%41", "", "GET /?addr=G%41"),
    ] {
        network.start(server, &ok(line)).await;
        assert_eq!(ask(port, path, body).await, (StatusCode::OK, line.to_owned()));
        let arrived = network.arrived().pop().unwrap();
        assert!(arrived.starts_with(&format!("{server} {line} HTTP/1.1")), "{arrived}");
        assert!(arrived.contains(&format!("host: localhost:{port}\r\n")), "{arrived}");
        assert!(arrived.ends_with(&format!("\r\n\r\n{body}")), "{arrived}");
    }
}

#[tokio::test]
async fn each_port_advertises_its_own_friendbot() {
    let network = Arc::<Network>::default();
    let (rpc, call) = (r#"{"result":{"friendbotUrl":"URL"}}"#, r#"{"method":"getNetwork"}"#);
    let root = r#"{"_links":{"friendbot":{"href":"URL{?addr}"}}}"#;
    network.start(Server::Rpc, &ok(rpc)).await;
    network.start(Server::Horizon, &ok(root)).await;
    let ports = [network.forward(CONNECT_TIMEOUT), network.forward(CONNECT_TIMEOUT)];
    assert_eq!(ask(ports[0], "/rpc", call).await.1, rpc, "it has no friendbot");

    network.start(Server::Friendbot, &ok("")).await;
    for port in ports {
        let url = format!("http://localhost:{port}/friendbot");
        assert_eq!(ask(port, "/rpc", call).await.1, rpc.replace("URL", &url));
        assert_eq!(ask(port, "/", "").await.1, root.replace("URL", &url));
    }
    assert!(!network.arrived().concat().contains("gzip"), "Horizon would compress");
}

#[tokio::test]
async fn an_event_arrives_before_its_stream_ends_and_the_stream_ends_with_its_client() {
    let network = Arc::<Network>::default();
    let endless = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n9\r\ndata: 1\n\n\r\n";
    network.start(Server::Horizon, endless).await;
    let mut stream = send(network.forward(CONNECT_TIMEOUT), "localhost", "/ledgers", "").await;
    let event = stream.frame().await.unwrap().unwrap();
    assert_eq!(event.into_data().unwrap(), "data: 1\n\n");
    drop(stream);
    network.left.notified().await;
}

#[tokio::test]
async fn a_request_waits_for_the_next_pod() {
    let network = Arc::<Network>::default();
    let first = network.start(Server::Rpc, &ok("first")).await;
    let port = network.forward(CONNECT_TIMEOUT);
    for _ in 0..3 {
        assert_eq!(ask(port, "/rpc", "a").await.1, "first");
    }
    assert!(network.attempts.load(SeqCst) < 3, "a connection is used again");
    first.abort();
    first.await.unwrap_err();

    // As a port-forward to a pod without its server: it opens, and then closes.
    let stopping = network.listen(Server::Rpc).await;
    #[expect(clippy::async_yields_async, reason = "the test awaits the pod's request later")]
    let replace = async {
        drop(stopping.accept().await);
        network.pods.lock().unwrap().insert(Server::Rpc, None);
        network.attempted.notified().await;
        network.start(Server::Rpc, &ok("second")).await
    };
    let (answer, _) = tokio::join!(ask(port, "/rpc", "b"), replace);
    assert_eq!(answer, (StatusCode::OK, "second".to_owned()));
    assert_eq!(network.arrived().len(), 4);
}

#[tokio::test]
async fn a_request_that_may_have_arrived_is_not_sent_again() {
    let network = Arc::<Network>::default();
    network.start(Server::Friendbot, "").await;
    let (status, problem) = ask(network.forward(CONNECT_TIMEOUT), "/friendbot?addr=G", "").await;
    assert_eq!((status, network.arrived().len()), (StatusCode::BAD_GATEWAY, 1));
    assert!(problem.contains("may have arrived"), "{problem}");
}

#[tokio::test]
async fn a_request_that_was_not_sent_says_why() {
    let network = Arc::<Network>::default();
    network.pods.lock().unwrap().insert(Server::Rpc, None);
    for (connect_timeout, path, why) in [
        (Duration::ZERO, "/rpc", "not sent to RPC: the service has no ready pod"),
        (
            CONNECT_TIMEOUT,
            "/",
            "not sent to Horizon: this network has no pod for that service",
        ),
    ] {
        let (status, problem) = ask(network.forward(connect_timeout), path, "").await;
        let problem: Value = serde_json::from_str(&problem).unwrap();
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(problem["detail"].as_str().unwrap().contains(why), "{problem}");
    }
    assert_eq!(network.attempts.load(SeqCst), 2, "neither waited");
}

#[tokio::test]
async fn a_foreign_host_and_a_huge_request_reach_no_server() {
    let network = Arc::<Network>::default();
    network.start(Server::Rpc, &ok("")).await;
    let port = network.forward(CONNECT_TIMEOUT);
    let foreign = send(port, "example.org", "/rpc", "a").await;
    assert_eq!(foreign.status(), StatusCode::MISDIRECTED_REQUEST);
    let (status, _) = ask(port, "/rpc", &"a".repeat(proxy::MAX_BODY_BYTES + 1)).await;
    assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE);
    assert_eq!(network.attempts.load(SeqCst), 0);
}

#[tokio::test]
async fn it_listens_on_the_loopback_and_shares_its_port_with_nobody() {
    let (port, mut listeners) = listen(0).unwrap();
    while let Some(listener) = listeners.first() {
        assert!(listener.local_addr().unwrap().ip().is_loopback());
        assert!(matches!(listen(port), Err(ForwardError::PortInUse(_))));
        listeners.remove(0);
    }
}
