//! `stellar-operator health` reports whether a validator really votes, which stellar-core's `/info` does not say.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The state behind stellar-core's `/info` and `/scp`.
struct FakeCore {
    state: &'static str,
    ledger: u64,
    ledgers_per_poll: u64,
    /// Seconds since the last ledger closed.
    ledger_age: u64,
    peers: u64,
    ledgers_behind: u64,
}

impl FakeCore {
    /// Returns `/scp`, which shows the network's ledger. The padding makes it as large as on a public network.
    fn scp(&self) -> String {
        let slot = self.ledger + self.ledgers_behind;
        let pending = ["a", "b"].map(|node| format!("{{ENV@{node} |  i: {slot} | EXTERNALIZE | h.n: 1 }}"));
        let queue = serde_json::json!({ slot.to_string(): { "pending": pending } });
        serde_json::json!({ "queue": queue, "scp": "x".repeat(500_000) }).to_string()
    }

    fn info(&mut self) -> String {
        self.ledger += self.ledgers_per_poll;
        let Self {
            state,
            ledger,
            ledger_age,
            peers,
            ..
        } = self;
        format!(
            r#"{{"info":{{"state":"{state}","startedOn":"2026-01-01T00:00:00Z","ledger":{{"num":{ledger},"age":{ledger_age}}},"peers":{{"authenticated_count":{peers}}}}}}}"#
        )
    }
}

/// Serves `core` over HTTP for the rest of the test, and returns the port.
fn serve(core: Arc<Mutex<FakeCore>>) -> u16 {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut request = [0; 4096];
            let _ = stream.read(&mut request);
            let body = if request.starts_with(b"GET /scp") {
                core.lock().unwrap().scp()
            } else {
                core.lock().unwrap().info()
            };
            let head = format!(
                "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
                body.len()
            );
            let _ = stream.write_all((head + &body).as_bytes());
        }
    });
    port
}

/// A `health` process, which is killed on drop.
struct Sidecar {
    child: Child,
    port: u16,
}

impl Sidecar {
    fn start(core_port: u16) -> Self {
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = free.local_addr().unwrap().port();
        drop(free);
        let child = Command::new(env!("CARGO_BIN_EXE_stellar-operator"))
            .env_clear()
            .args(["health", "--listen", &format!("127.0.0.1:{port}")])
            .args(["--info-url", &format!("http://127.0.0.1:{core_port}/info")])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Self { child, port }
    }

    /// Sends the kubelet's readiness probe. Returns `None` while the sidecar is not listening.
    fn probe_voting(&self) -> Option<String> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).ok()?;
        let request = b"GET /voting HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        stream.write_all(request).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        Some(response)
    }

    #[track_caller]
    fn wait_until_voting(&self) {
        self.wait_for_probe(200, "");
    }

    /// Waits until the response to the probe has `status` and contains `message`.
    #[track_caller]
    fn wait_for_probe(&self, status: u16, message: &str) {
        let start = Instant::now();
        loop {
            let response = self.probe_voting().unwrap_or_default();
            if response.starts_with(&format!("HTTP/1.1 {status} ")) && response.contains(message) {
                return;
            }
            assert!(
                start.elapsed() < TIMEOUT,
                "timed out waiting for {status} {message:?}: {response}"
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

impl Drop for Sidecar {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn voting_probe_passes_only_while_core_is_in_sync_and_has_peers() {
    let core = Arc::new(Mutex::new(FakeCore {
        state: "Catching up",
        ledger: 100,
        ledgers_per_poll: 1,
        ledger_age: 3,
        peers: 3,
        ledgers_behind: 0,
    }));
    let update_core = |update: fn(&mut FakeCore)| update(&mut core.lock().unwrap());

    let sidecar = Sidecar::start(serve(Arc::clone(&core)));
    // The ledger rises from 100, so only its first digit is known.
    sidecar.wait_for_probe(503, "catching up, ledger 1");

    // Right after a start, stellar-core says `Synced!` although no ledger has closed.
    update_core(|core| {
        core.state = "Synced!";
        core.ledger = 0;
        core.ledgers_per_poll = 0;
    });
    sidecar.wait_for_probe(503, "no ledger has closed yet");

    // Ledgers close. They only look old because the node's clock is ahead.
    update_core(|core| {
        core.ledger = 200;
        core.ledgers_per_poll = 1;
        core.ledger_age = 40;
    });
    sidecar.wait_until_voting();

    // A voting validator may lag by at most four ledgers.
    update_core(|core| core.ledgers_behind = 13);
    sidecar.wait_for_probe(503, "its network is at");
    update_core(|core| core.ledgers_behind = 0);
    sidecar.wait_until_voting();

    update_core(|core| core.peers = 0);
    sidecar.wait_for_probe(503, "no peer is connected");
    update_core(|core| core.peers = 1);
    sidecar.wait_until_voting();
}

fn voting_sidecar() -> Sidecar {
    let core = FakeCore {
        state: "Synced!",
        ledger: 100,
        ledgers_per_poll: 1,
        ledger_age: 1,
        peers: 3,
        ledgers_behind: 0,
    };
    let sidecar = Sidecar::start(serve(Arc::new(Mutex::new(core))));
    sidecar.wait_until_voting();
    sidecar
}

/// Sends a header value of `bytes` bytes, and never ends the header. The sidecar buffers at most 16 KiB.
fn send_unfinished_header(port: u16, bytes: usize) -> TcpStream {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let request = format!("GET /alive HTTP/1.1\r\nX-Long: {}", "x".repeat(bytes));
    // The program may close the connection before everything is sent.
    let _ = stream.write_all(request.as_bytes());
    stream
}

#[test]
fn oversized_header_gets_431() {
    let sidecar = voting_sidecar();

    let mut response = String::new();
    // A reset follows the response, because the sidecar leaves bytes unread.
    let _ = send_unfinished_header(sidecar.port, 40 * 1024).read_to_string(&mut response);

    assert!(response.starts_with("HTTP/1.1 431 "), "{response:?}");
}

#[test]
fn unfinished_headers_do_not_block_the_voting_probe() {
    let sidecar = voting_sidecar();

    let _stalled: Vec<TcpStream> = (0..100)
        .map(|_| send_unfinished_header(sidecar.port, 12 * 1024))
        .collect();

    assert!(sidecar.probe_voting().unwrap().starts_with("HTTP/1.1 200 "));
}
