//! The webhook under attack, with the shipped memory limit: how many honest reviews and probes are answered in time,
//! and how much memory the webhook uses.
//!
//! Each attack has its own server in its own memory cgroup and comes from another address than the honest client.
//! `make hostile` runs this; it needs the right to make a cgroup. `HOSTILE_SECONDS` sets the length.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::bodies::{self, worst};
use crate::client::{Client, Trust, post};
use crate::contest::certificates;
use crate::documents;
use crate::goals::{self, Goal, Row};

/// `resources.limits.memory` of manifests/base/deployment.yaml.
const MEMORY_LIMIT: u64 = 256 << 20;
/// Time limit for a review.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for a probe: the kubelet's default.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The address of the hostile client; the honest client has 127.0.0.1.
const HOSTILE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The repeated action of a hostile client on each of its connections.
#[derive(Clone, Copy)]
struct Attack {
    name: &'static str,
    connections: usize,
    act: Act,
}

#[derive(Clone, Copy)]
enum Act {
    /// Sends one tiny request and then stays idle.
    Idle,
    /// Sends a body of this length without its last byte.
    IncompleteBody(usize),
    /// Sends a review again after each answer.
    Review(fn() -> Vec<u8>),
    /// Sends another random review after each answer.
    Fuzz,
    /// Sends a review and does not read the answer.
    Unread(fn() -> Vec<u8>),
    /// Makes a handshake.
    Handshake,
    /// Opens a connection to the port of the probes and stays idle.
    Probes,
}

const ATTACKS: [Attack; 11] = [
    Attack {
        name: "nobody",
        connections: 0,
        act: Act::Idle,
    },
    Attack {
        name: "560 idle connections",
        connections: 560,
        act: Act::Idle,
    },
    Attack {
        name: "80 bodies of 64 KiB less a byte",
        connections: 80,
        act: Act::IncompleteBody(64 << 10),
    },
    Attack {
        name: "6 bodies of 4 MiB less a byte",
        connections: 6,
        act: Act::IncompleteBody(4 << 20),
    },
    Attack {
        name: "dearest reviews of 64 KB, 8 at once",
        connections: 8,
        act: Act::Review(expensive_review),
    },
    Attack {
        name: "reviews of 1 MiB that are all values, 8 at once",
        connections: 8,
        act: Act::Review(many_values),
    },
    Attack {
        name: "490 KB of dotted keys, 8 at once",
        connections: 8,
        act: Act::Review(|| documents::review(&documents::dotted_keys())),
    },
    Attack {
        name: "random TOML up to its limits, 8 at once",
        connections: 8,
        act: Act::Fuzz,
    },
    Attack {
        name: "19,900 empty sidecars, 14 answers unread",
        connections: 14,
        act: Act::Unread(sidecars),
    },
    Attack {
        name: "handshakes, 16 at once",
        connections: 16,
        act: Act::Handshake,
    },
    Attack {
        name: "1,100 connections to the probes",
        connections: 1100,
        act: Act::Probes,
    },
];

fn worst_review(name: &str, size: usize) -> Vec<u8> {
    let kind = worst::WORST.iter().find(|kind| kind.name == name);
    worst::review(&(kind.expect("a name from WORST").node)(size))
}

/// 160 home domains make a review of about 64 KB.
fn expensive_review() -> Vec<u8> {
    worst_review("quorum-domains", 160)
}

/// This review and the next are just within the webhook's limit of 20,000 JSON values per object (`MAX_VALUES`).
fn sidecars() -> Vec<u8> {
    let mut review: Value = serde_json::from_slice(&worst_review("empty-sidecars", 19_900)).expect("JSON");
    review["request"]["operation"] = json!("CREATE");
    review["request"]["oldObject"] = Value::Null;
    review.to_string().into_bytes()
}

fn many_values() -> Vec<u8> {
    let mut review: Value = serde_json::from_slice(&worst_review("empty-sidecars", 1)).expect("JSON");
    for object in ["object", "oldObject"] {
        review["request"][object]["spec"]["env"] = (0..9_900).map(|_| json!({"": 0})).collect();
        review["request"][object]["spec"]["more"] = json!("a".repeat(400_000));
    }
    review["request"]["oldObject"]["spec"]["version"] = json!("25.0.0");
    review.to_string().into_bytes()
}

/// The measurements of the honest client.
#[derive(Default)]
struct Measurements {
    reviews: Count,
    probes: Count,
}

#[derive(Default)]
struct Count {
    in_time: usize,
    all: usize,
    slowest: Duration,
}

impl Count {
    fn add(&mut self, took: Option<Duration>) {
        self.all += 1;
        if let Some(took) = took {
            self.in_time += 1;
            self.slowest = self.slowest.max(took);
        }
    }

    fn share(&self) -> f64 {
        self.in_time as f64 / self.all.max(1) as f64
    }
}

pub(crate) fn run(seconds: u32) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let authority = certificates(directory.path())?;
    let trust = Trust::new(&authority.certificate.pem);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let mut rows = Vec::new();
    println!(
        "| hostile client | reviews answered within 2 s | slowest | probes answered within 1 s | slowest | peak memory |\n\
         |---|---|---|---|---|---|"
    );
    for attack in &ATTACKS {
        let server = ConfinedServer::start(directory.path())?;
        let measured = runtime.block_on(measure_under_attack(
            &server,
            attack,
            &trust,
            Duration::from_secs(seconds.into()),
        ))?;
        let peak = server.peak()?;
        let Measurements { reviews, probes } = &measured;
        println!(
            "| {} | {} of {} | {} ms | {} of {} | {} ms | {} MiB |",
            attack.name,
            reviews.in_time,
            reviews.all,
            reviews.slowest.as_millis(),
            probes.in_time,
            probes.all,
            probes.slowest.as_millis(),
            peak >> 20
        );
        let mut row = |what: &str, measured: f64, compared: f64, goal| {
            rows.push(Row {
                what: format!("{what}: {}", attack.name),
                measured: format!("{measured:.2}"),
                compared: format!("{compared:.2}"),
                ratio: measured / compared,
                goal,
            });
        };
        row("honest reviews in time", reviews.share(), 1.0, Goal::AtLeast(1.0));
        row("probes in time", probes.share(), 1.0, Goal::AtLeast(1.0));
        if let Act::Review(_) | Act::Fuzz = attack.act {
            let slowest = SLOWEST_HOSTILE_MS.swap(0, Ordering::Relaxed) as f64;
            row("its own slowest answer, ms", slowest, 1000.0, Goal::Below(1.0));
        }
        row(
            "peak memory, MiB, of its limit",
            (peak >> 20) as f64,
            (MEMORY_LIMIT >> 20) as f64,
            Goal::Below(0.9),
        );
    }
    goals::show(&rows)?;
    ensure!(rows.iter().all(Row::is_met), "not every goal is met");
    Ok(())
}

/// Runs both clients against the server.
async fn measure_under_attack(
    server: &ConfinedServer,
    attack: &Attack,
    trust: &Trust,
    time: Duration,
) -> anyhow::Result<Measurements> {
    let start = Instant::now();
    while Client::connect(server.webhook, trust).await.is_err() {
        ensure!(start.elapsed() < REVIEW_TIMEOUT * 10, "the server does not answer");
        sleep(Duration::from_millis(50)).await;
    }

    let mut hostile_clients = JoinSet::new();
    for _ in 0..attack.connections {
        let (attack, trust) = (*attack, trust.clone());
        let target = match attack.act {
            Act::Probes => server.probes,
            _ => server.webhook,
        };
        hostile_clients.spawn(async move {
            loop {
                let _ = act(attack.act, target, &trust).await;
                // A client that is disconnected reconnects.
                sleep(Duration::from_millis(20)).await;
            }
        });
    }
    // Let the attack build up before measuring.
    sleep(time / 4).await;

    let mut measured = Measurements::default();
    let review = post("/mutate", &bodies::set_4k());
    let mut connection = None;
    let end = Instant::now() + time;
    while Instant::now() < end {
        let start = Instant::now();
        let result = timeout(
            REVIEW_TIMEOUT,
            send_honest_review(&mut connection, server.webhook, trust, &review),
        )
        .await;
        measured.reviews.add(result.is_ok().then(|| start.elapsed()));
        let start = Instant::now();
        let result = timeout(PROBE_TIMEOUT, probe(server.probes)).await;
        measured
            .probes
            .add(matches!(result, Ok(Ok(()))).then(|| start.elapsed()));
        sleep(Duration::from_millis(50)).await;
    }
    hostile_clients.shutdown().await;
    Ok(measured)
}

/// Sends a review as an API server does: on its open connection, or on a new one if that was closed.
async fn send_honest_review(connection: &mut Option<Client>, address: SocketAddr, trust: &Trust, review: &[u8]) {
    loop {
        let attempt = async {
            let mut client = match connection.take() {
                Some(client) => client,
                None => Client::connect(address, trust).await?,
            };
            client.send(review).await?;
            let response = client.response().await?;
            *connection = Some(client);
            io::Result::Ok(response)
        };
        match attempt.await {
            Ok(response) if response.status == 200 => return,
            _ => sleep(Duration::from_millis(10)).await,
        }
    }
}

async fn probe(address: SocketAddr) -> io::Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    stream
        .write_all(b"GET /healthz HTTP/1.1\r\nHost: pod\r\nConnection: close\r\n\r\n")
        .await?;
    let mut text = String::new();
    stream.read_to_string(&mut text).await?;
    if text.starts_with("HTTP/1.1 200") {
        Ok(())
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Opens one hostile connection, and performs `act` on it.
async fn act(act: Act, target: SocketAddr, trust: &Trust) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((HOSTILE, 0).into())?;
    let mut stream = socket.connect(target).await?;
    if let Act::Probes = act {
        stream.read_to_end(&mut Vec::new()).await?;
        return Ok(());
    }
    let mut client = Client::over(stream, trust).await?;
    match act {
        Act::Idle => {
            client.post("/mutate", b"{}").await?;
            client.stream.read_to_end(&mut Vec::new()).await?;
        }
        Act::IncompleteBody(length) => {
            let body = post("/mutate", &vec![b' '; length]);
            client.send(&body[..body.len() - 1]).await?;
            client.stream.read_to_end(&mut Vec::new()).await?;
        }
        Act::Review(body) => {
            let body = post("/validate", &body());
            loop {
                send_and_time(&mut client, &body).await?;
            }
        }
        Act::Fuzz => loop {
            let body = post("/validate", &documents::review(&documents::random()));
            send_and_time(&mut client, &body).await?;
        },
        Act::Unread(body) => {
            let body = post("/validate", &body());
            loop {
                client.send(&body).await?;
            }
        }
        Act::Handshake | Act::Probes => {}
    }
    Ok(())
}

/// The longest wait of a hostile client for an answer, in milliseconds.
static SLOWEST_HOSTILE_MS: AtomicU64 = AtomicU64::new(0);

async fn send_and_time(client: &mut Client, request: &[u8]) -> io::Result<()> {
    let start = Instant::now();
    client.send(request).await?;
    client.response().await?;
    SLOWEST_HOSTILE_MS.fetch_max(start.elapsed().as_millis() as u64, Ordering::Relaxed);
    Ok(())
}

/// A server in its own cgroup; dropping the value removes both.
struct ConfinedServer {
    webhook: SocketAddr,
    probes: SocketAddr,
    group: PathBuf,
    process: Child,
}

impl ConfinedServer {
    fn start(certificates: &Path) -> anyhow::Result<Self> {
        let group = Path::new("/sys/fs/cgroup/memory").join(format!("stellar-hostile-{}", std::process::id()));
        fs::create_dir_all(&group)
            .with_context(|| format!("{}: needs cgroup v1 and the right to create a cgroup", group.display()))?;
        fs::write(group.join("memory.limit_in_bytes"), MEMORY_LIMIT.to_string())?;
        let ports = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
        let [webhook, probes] = ports.map(|listener| listener.local_addr());
        let (webhook, probes) = (webhook?, probes?);
        // The shell joins the cgroup, and then becomes this program in its server mode, `guarded` (see main.rs).
        let process = Command::new("sh")
            .args(["-c", "echo $$ >\"$0/cgroup.procs\" && exec \"$@\""])
            .arg(&group)
            .arg(std::env::current_exe()?)
            .args(["guarded", &webhook.port().to_string(), &probes.port().to_string()])
            .arg(certificates)
            // The server exits when its standard input closes, so it cannot outlive this process.
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Self {
            webhook,
            probes,
            group,
            process,
        })
    }

    fn peak(&self) -> anyhow::Result<u64> {
        let text = fs::read_to_string(self.group.join("memory.max_usage_in_bytes"))?;
        Ok(text.trim().parse()?)
    }
}

impl Drop for ConfinedServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = fs::remove_dir(&self.group);
    }
}
