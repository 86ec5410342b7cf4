//! Tests which proxy the program uses to reach the API server.
//!
//! One mock on loopback plays the API server and each kind of proxy. It records the handshakes, and forwards nothing.

use std::process::Stdio;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio_rustls::TlsAcceptor;

/// The first byte of a TLS handshake.
const TLS: u8 = 22;
/// The first byte of a SOCKS 5 handshake.
const SOCKS: u8 = 5;
/// An API server with a reserved name that never resolves, so that only a proxy can accept it.
const REMOTE: &str = "https://cluster.invalid";
/// An API server on loopback. In all URLs and routes, `MOCK` stands for the address of the mock.
const LOCAL: &str = "https://MOCK";

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// The settings that decide how the program connects. An empty string means that the setting is absent.
#[derive(Clone, Copy)]
struct Settings {
    /// `server` in the kubeconfig.
    server: &'static str,
    /// `proxy-url` in the kubeconfig.
    proxy_url: &'static str,
    /// `NAME=VALUE` pairs, separated by spaces.
    environment: &'static str,
}

impl Settings {
    fn new(server: &'static str) -> Self {
        Self {
            server,
            proxy_url: "",
            environment: "",
        }
    }

    fn proxy_url(self, proxy_url: &'static str) -> Self {
        Self { proxy_url, ..self }
    }

    fn env(self, environment: &'static str) -> Self {
        Self { environment, ..self }
    }
}

struct Mock {
    listener: TcpListener,
    kubeconfig: NamedTempFile,
    authority: NamedTempFile,
    tls: TlsAcceptor,
}

impl Mock {
    async fn new() -> Self {
        let certified =
            rcgen::generate_simple_self_signed(["cluster.invalid", "127.0.0.1"].map(str::to_owned)).unwrap();
        let key = PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
        let tls = ServerConfig::builder_with_provider(stellar_k8s::tls::provider::install())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth();
        let tls = tls
            .with_single_cert(vec![certified.cert.der().clone()], key.into())
            .unwrap();
        let authority = NamedTempFile::new().unwrap();
        std::fs::write(&authority, certified.cert.pem()).unwrap();
        Self {
            listener: TcpListener::bind("127.0.0.1:0").await.unwrap(),
            kubeconfig: NamedTempFile::new().unwrap(),
            authority,
            tls: Arc::new(tls).into(),
        }
    }

    fn address(&self) -> String {
        self.listener.local_addr().unwrap().to_string()
    }

    fn program(&self, arguments: &str, settings: Settings) -> Command {
        let fill_in = |text: &str| text.replace("MOCK", &self.address());
        let cluster = json!({
            "server": fill_in(settings.server),
            "proxy-url": fill_in(settings.proxy_url),
            "certificate-authority": self.authority.path(),
        });
        let kubeconfig = json!({
            "current-context": "a",
            "contexts": [{ "name": "a", "context": { "cluster": "b" } }],
            "clusters": [{ "name": "b", "cluster": cluster }],
        });
        std::fs::write(&self.kubeconfig, kubeconfig.to_string()).unwrap();

        let mut command = Command::new(env!("CARGO_BIN_EXE_stellar-operator"));
        command.env_clear().env("KUBECONFIG", self.kubeconfig.path());
        let environment = fill_in(settings.environment);
        command.envs(environment.split(' ').filter_map(|pair| pair.split_once('=')));
        command
            .args(arguments.split(' '))
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }

    /// Runs the program, and returns the handshakes that precede its first API request: `CONNECT host:443, TLS`
    /// is an HTTP tunnel with TLS inside, and `TLS` alone is a direct connection.
    async fn route_of(&self, mut program: Command) -> String {
        tokio::select! {
            biased;
            route = self.route() => route.join(", ").replace(&self.address(), "MOCK"),
            output = program.output() => panic!("the program made no request: {output:?}"),
        }
    }

    async fn route(&self) -> Vec<String> {
        let mut stream: BufReader<Box<dyn Stream>> = BufReader::new(Box::new(self.listener.accept().await.unwrap().0));
        let mut route = Vec::new();
        loop {
            match stream.fill_buf().await.unwrap()[0] {
                TLS => {
                    stream = BufReader::new(Box::new(self.tls.accept(stream).await.unwrap()));
                    route.push("TLS".to_owned());
                }
                SOCKS => route.push(accept_socks(&mut stream).await),
                // The first letter of `CONNECT`.
                b'C' => route.push(accept_connect(&mut stream).await),
                _ => return route,
            }
        }
    }
}

/// Accepts an HTTP CONNECT request. Returns its method, its target and any credentials in base64.
async fn accept_connect(stream: &mut BufReader<impl Stream>) -> String {
    let mut head = String::new();
    while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    let credentials = head
        .lines()
        .filter_map(|line| line.strip_prefix("Proxy-Authorization: Basic "));
    head.split(' ').take(2).chain(credentials).collect::<Vec<_>>().join(" ")
}

/// Accepts a SOCKS 5 handshake (RFC 1928) for a host name, without authentication. Returns its target.
async fn accept_socks(stream: &mut impl Stream) -> String {
    stream.read_exact(&mut [0; 3]).await.unwrap();
    stream.write_all(&[SOCKS, 0]).await.unwrap();
    stream.read_exact(&mut [0; 4]).await.unwrap();
    let mut host = vec![0; stream.read_u8().await.unwrap().into()];
    stream.read_exact(&mut host).await.unwrap();
    let port = stream.read_u16().await.unwrap();
    stream.write_all(&[SOCKS, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await.unwrap();
    format!("SOCKS {}:{port}", String::from_utf8(host).unwrap())
}

#[tokio::test]
async fn kubeconfig_and_environment_choose_the_proxy() {
    let local = Settings::new(LOCAL);
    let remote = Settings::new(REMOTE);
    let tunnel = "CONNECT cluster.invalid:443, TLS";

    for (case, settings, expected_route) in [
        ("loopback skips the proxy", local.env("HTTPS_PROXY=http://MOCK"), "TLS"),
        (
            "proxy-url overrides NO_PROXY",
            local.proxy_url("http://MOCK").env("HTTPS_PROXY=http://MOCK NO_PROXY=*"),
            "CONNECT MOCK, TLS",
        ),
        ("lower case, no scheme", remote.env("https_proxy=MOCK"), tunnel),
        (
            "NO_PROXY names the proxy and ends in a comma",
            remote.env("HTTPS_PROXY=http://MOCK NO_PROXY=127.0.0.1,"),
            tunnel,
        ),
        (
            "credentials in proxy-url",
            remote.proxy_url("http://a:b%40@MOCK"),
            // `a:b@` in base64.
            "CONNECT cluster.invalid:443 YTpiQA==, TLS",
        ),
        (
            "proxy with TLS",
            remote.proxy_url("https://MOCK"),
            "TLS, CONNECT cluster.invalid:443, TLS",
        ),
        (
            "SOCKS in proxy-url overrides HTTPS_PROXY",
            remote.proxy_url("socks5://MOCK").env("HTTPS_PROXY=http://MOCK"),
            "SOCKS cluster.invalid:443, TLS",
        ),
        (
            "API server without TLS",
            Settings::new("http://cluster.invalid").env("HTTP_PROXY=http://MOCK"),
            "CONNECT cluster.invalid:80",
        ),
    ] {
        for arguments in ["config a", "config a --context a"] {
            let mock = Mock::new().await;

            let route = mock.route_of(mock.program(arguments, settings)).await;

            assert_eq!(route, expected_route, "{case}: {arguments}");
        }
    }
}

#[tokio::test]
async fn every_command_that_calls_the_cluster_uses_the_proxy() {
    let settings = Settings::new(REMOTE).env("HTTPS_PROXY=http://MOCK");
    let run = "run --webhook-listen 127.0.0.1:0 --probe-listen 127.0.0.1:0";

    for arguments in [
        "peers",
        "wait",
        "restart a",
        "recover",
        "soroban-limits",
        "forward --port 0",
        run,
    ] {
        let mock = Mock::new().await;

        let route = mock.route_of(mock.program(arguments, settings)).await;

        assert_eq!(route, "CONNECT cluster.invalid:443, TLS", "{arguments}");
    }
}

#[tokio::test]
async fn error_names_the_proxy_but_not_its_password() {
    for (case, proxy_url) in [
        ("unsupported scheme", "ftp://a:hush@MOCK"),
        ("proxy hangs up", "http://a:hush@MOCK"),
    ] {
        let mock = Mock::new().await;
        let hang_up = async { while mock.listener.accept().await.is_ok() {} };
        let mut program = mock.program("config a", Settings::new(REMOTE).proxy_url(proxy_url));

        let stderr = tokio::select! {
            output = program.output() => String::from_utf8(output.unwrap().stderr).unwrap(),
            () = hang_up => panic!("the mock ended"),
        };

        assert!(stderr.contains(&mock.address()), "{case}: {stderr}");
        assert!(!stderr.contains("hush"), "{case}: {stderr}");
    }
}
