//! The program's way to the API server. One port on loopback plays the server and each kind of proxy, and forwards
//! nothing.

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

/// The first byte of each handshake.
const TLS: u8 = 22;
const SOCKS: u8 = 5;
/// A reserved name, which only the proxy is told.
const REMOTE: &str = "https://cluster.invalid";
const LOCAL: &str = "https://HERE";

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

struct Mock {
    listener: TcpListener,
    kubeconfig: NamedTempFile,
    authority: NamedTempFile,
    tls: TlsAcceptor,
}

impl Mock {
    async fn new() -> Self {
        let made = rcgen::generate_simple_self_signed(["cluster.invalid", "127.0.0.1"].map(str::to_owned)).unwrap();
        let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        let tls = ServerConfig::builder().with_no_client_auth();
        let tls = tls.with_single_cert(vec![made.cert.der().clone()], key.into()).unwrap();
        let authority = NamedTempFile::new().unwrap();
        std::fs::write(&authority, made.cert.pem()).unwrap();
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

    /// The program with this cluster and environment, in which `HERE` stands for the mock.
    fn program(&self, arguments: &str, server: &str, proxy_url: &str, environment: &str) -> Command {
        let filled = |text: &str| text.replace("HERE", &self.address());
        let cluster = json!({
            "server": filled(server), "proxy-url": filled(proxy_url), "certificate-authority": self.authority.path(),
        });
        let kubeconfig = json!({
            "current-context": "a",
            "contexts": [{ "name": "a", "context": { "cluster": "b" } }],
            "clusters": [{ "name": "b", "cluster": cluster }],
        });
        std::fs::write(&self.kubeconfig, kubeconfig.to_string()).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_stellar-operator"));
        command.env_clear().env("KUBECONFIG", self.kubeconfig.path());
        command.envs(filled(environment).split(' ').filter_map(|pair| pair.split_once('=')));
        command
            .args(arguments.split(' '))
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }

    /// The handshakes of the program's first connection, up to its first call.
    async fn route_of(&self, mut program: Command) -> String {
        tokio::select! {
            biased;
            route = self.route() => route.join(", ").replace(&self.address(), "HERE"),
            output = program.output() => panic!("it made no call: {output:?}"),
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
                SOCKS => route.push(socks(&mut stream).await),
                b'C' => route.push(connect(&mut stream).await),
                _ => return route,
            }
        }
    }
}

async fn connect(stream: &mut BufReader<impl Stream>) -> String {
    let mut head = String::new();
    while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    let credentials = head
        .lines()
        .filter_map(|line| line.strip_prefix("Proxy-Authorization: Basic "));
    head.split(' ').take(2).chain(credentials).collect::<Vec<_>>().join(" ")
}

/// RFC 1928, for a host name and without authentication.
async fn socks(stream: &mut impl Stream) -> String {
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
async fn the_kubeconfig_and_the_environment_choose_the_route() {
    let tunnel = "CONNECT cluster.invalid:443, TLS";
    for (server, proxy_url, environment, route) in [
        (LOCAL, "", "HTTPS_PROXY=http://HERE", "TLS"),
        (
            LOCAL,
            "http://HERE",
            "HTTPS_PROXY=http://HERE NO_PROXY=*",
            "CONNECT HERE, TLS",
        ),
        (REMOTE, "", "https_proxy=HERE", tunnel),
        (REMOTE, "", "HTTPS_PROXY=http://HERE NO_PROXY=127.0.0.1,", tunnel),
        (
            REMOTE,
            "http://a:b%40@HERE",
            "",
            "CONNECT cluster.invalid:443 YTpiQA==, TLS",
        ),
        (REMOTE, "https://HERE", "", "TLS, CONNECT cluster.invalid:443, TLS"),
        (
            REMOTE,
            "socks5://HERE",
            "HTTPS_PROXY=http://HERE",
            "SOCKS cluster.invalid:443, TLS",
        ),
        (
            "http://cluster.invalid",
            "",
            "HTTP_PROXY=http://HERE",
            "CONNECT cluster.invalid:80",
        ),
    ] {
        for arguments in ["config a", "config a --context a"] {
            let mock = Mock::new().await;
            let program = mock.program(arguments, server, proxy_url, environment);
            assert_eq!(mock.route_of(program).await, route, "{proxy_url} {environment}");
        }
    }
}

#[tokio::test]
async fn every_cluster_command_takes_the_proxy() {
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
        let program = mock.program(arguments, REMOTE, "", "HTTPS_PROXY=http://HERE");
        assert_eq!(
            mock.route_of(program).await,
            "CONNECT cluster.invalid:443, TLS",
            "{arguments}"
        );
    }
}

#[tokio::test]
async fn an_error_names_the_proxy_without_its_password() {
    for proxy_url in ["ftp://a:hush@HERE", "http://a:hush@HERE"] {
        let mock = Mock::new().await;
        let hang_up = async { while mock.listener.accept().await.is_ok() {} };
        let mut program = mock.program("config a", REMOTE, proxy_url, "");
        let said = tokio::select! {
            output = program.output() => String::from_utf8(output.unwrap().stderr).unwrap(),
            () = hang_up => panic!("the mock ended"),
        };
        assert!(said.contains(&mock.address()) && !said.contains("hush"), "{said}");
    }
}
