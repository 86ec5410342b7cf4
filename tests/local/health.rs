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

/// A simulated stellar-core, whose ledger grows by `step` with each answer.
struct Core {
    state: &'static str,
    ledger: u64,
    step: u64,
    age: u64,
    peers: u64,
    /// The ledgers by which its network is ahead.
    behind: u64,
}

impl Core {
    /// On a public network, the answer is larger than that of any other command.
    fn scp(&self) -> String {
        let slot = self.ledger + self.behind;
        let pending = ["a", "b"].map(|node| format!("{{ENV@{node} |  i: {slot} | EXTERNALIZE | h.n: 1 }}"));
        let queue = serde_json::json!({ slot.to_string(): { "pending": pending } });
        serde_json::json!({ "queue": queue, "scp": "x".repeat(500_000) }).to_string()
    }

    fn info(&mut self) -> String {
        self.ledger += self.step;
        let Self {
            state,
            ledger,
            age,
            peers,
            ..
        } = self;
        format!(
            r#"{{"info":{{"state":"{state}","startedOn":"2026-01-01T00:00:00Z","ledger":{{"num":{ledger},"age":{age}}},"peers":{{"authenticated_count":{peers}}}}}}}"#
        )
    }
}

/// Serves the answers of `core` while the test runs; returns the port.
fn stand_in(core: Arc<Mutex<Core>>) -> u16 {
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

/// The running program; dropping the value ends it.
struct Program {
    child: Child,
    port: u16,
}

impl Program {
    fn start(core: u16) -> Self {
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = free.local_addr().unwrap().port();
        drop(free);
        let child = Command::new(env!("CARGO_BIN_EXE_stellar-operator"))
            .env_clear()
            .args(["health", "--listen", &format!("127.0.0.1:{port}")])
            .args(["--info-url", &format!("http://127.0.0.1:{core}/info")])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Self { child, port }
    }

    /// The answer to a probe of the kubelet; `None` while the program does not listen.
    fn voting(&self) -> Option<String> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).ok()?;
        let request = b"GET /voting HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        stream.write_all(request).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        Some(answer)
    }

    /// Waits until a probe gets this status with these words.
    #[track_caller]
    fn says(&self, status: u16, words: &str) {
        let start = Instant::now();
        loop {
            let heard = self.voting().unwrap_or_default();
            if heard.starts_with(&format!("HTTP/1.1 {status} ")) && heard.contains(words) {
                return;
            }
            assert!(
                start.elapsed() < TIMEOUT,
                "waited in vain for {status} {words:?}: {heard}"
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn health_reports_catching_up_false_synced_voting_and_cut_off() {
    let core = Arc::new(Mutex::new(Core {
        state: "Catching up",
        ledger: 100,
        step: 1,
        age: 3,
        peers: 3,
        behind: 0,
    }));
    let program = Program::start(stand_in(Arc::clone(&core)));
    let change = |change: fn(&mut Core)| change(&mut core.lock().unwrap());
    program.says(503, "catching up, ledger 1");
    // Right after a start, stellar-core says `Synced!` although no ledger has closed.
    change(|core| {
        core.state = "Synced!";
        (core.ledger, core.step) = (0, 0);
    });
    program.says(503, "no ledger has closed yet");
    // The node's clock is ahead.
    change(|core| (core.ledger, core.step, core.age) = (200, 1, 40));
    program.says(200, "");
    change(|core| core.behind = 13);
    program.says(503, "its network is at");
    change(|core| core.behind = 0);
    program.says(200, "");
    change(|core| core.peers = 0);
    program.says(503, "no peer is connected");
    change(|core| core.peers = 1);
    program.says(200, "");
}

/// Sends `bytes` of a header, and not its end.
fn unfinished_header(port: u16, bytes: usize) -> TcpStream {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let request = format!("GET /alive HTTP/1.1\r\nX-Long: {}", "x".repeat(bytes));
    // The program may close the connection before it has all.
    let _ = stream.write_all(request.as_bytes());
    stream
}

#[test]
fn a_large_header_is_refused_and_unfinished_ones_delay_no_probe() {
    let program = Program::start(stand_in(Arc::new(Mutex::new(Core {
        state: "Synced!",
        ledger: 100,
        step: 1,
        age: 1,
        peers: 3,
        behind: 0,
    }))));
    program.says(200, "");
    let mut answer = String::new();
    // A reset follows the answer, since the program leaves bytes unread.
    let _ = unfinished_header(program.port, 40 * 1024).read_to_string(&mut answer);
    assert!(answer.starts_with("HTTP/1.1 431 "), "{answer:?}");
    let _held: Vec<TcpStream> = (0..100).map(|_| unfinished_header(program.port, 12 * 1024)).collect();
    assert!(program.voting().unwrap().starts_with("HTTP/1.1 200 "));
}
