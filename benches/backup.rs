//! Measures the cost of a first backup, a restore and the upload after an outage, for networks of several ages. It
//! needs rclone 1.65 or later, and 5 GB of disk.
//!
//! The program runs as in a pod, on synthetic archives. A proxy for `rclone serve s3` counts and delays each request.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a benchmark fails by panicking")]

#[path = "../src/pod/backup/tests/synthetic.rs"]
mod synthetic;

use std::fs::{self, File};
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use axum::extract::Request;
use axum::http::{HeaderMap, Method, StatusCode, header};
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};
use synthetic::{NETWORK, ROOT, Synthetic, hex, pack};
use test_kit::wait_for;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};

/// The delay of each request to the object store, and the interval at which a process is polled.
const LATENCY: Duration = Duration::from_millis(30);
const TIMEOUT: Duration = Duration::from_secs(900);
/// The number of checkpoints in an outage of one hour.
const OUTAGE_CHECKPOINTS: u32 = 11;
const MB: u64 = 1_000_000;

/// The number of requests that the proxy has forwarded, and the bytes uploaded and downloaded.
static TRAFFIC: Mutex<(u64, u64)> = Mutex::new((0, 0));

#[derive(Debug)]
struct Cost {
    requests: u64,
    bytes: u64,
    time: Duration,
    /// The peak anonymous memory of the process. Pages of the executable do not count, as the kernel can drop them.
    kib: u64,
}

#[tokio::main]
async fn main() {
    if Command::new("rclone").arg("version").output().await.is_err() {
        return println!("skipped: the benchmark of the backup: install rclone 1.65 or later");
    }
    println!(
        "| checkpoints | large file | until | requests | seconds | MB moved | MiB of memory |\n|---|---|---|---|---|---|---|"
    );

    // "Safe" means that the backup has reached the archive's last ledger.
    let mut rows = Vec::new();
    // Three ages, each ten times the last, and the youngest again with one large bucket file.
    for (checkpoints, megabytes) in [(81, 0), (810, 0), (8100, 0), (81, 1000)] {
        let costs = measure(checkpoints, megabytes).await;
        for (until, cost) in ["safe", "restored", "safe after an outage"].into_iter().zip(&costs) {
            let requests = cost.requests;
            let seconds = cost.time.as_secs_f64();
            let moved = cost.bytes as f64 / MB as f64;
            let memory = cost.kib / 1024;
            println!(
                "| {checkpoints} | {megabytes} MB | {until} | {requests} | {seconds:.1} | {moved:.1} | {memory} |"
            );
            assert!(
                cost.bytes < (megabytes + 10) * MB && memory < 64,
                "a file must move once, within 64 MiB"
            );
        }
        rows.push(costs);
    }

    // A network that is 100 times as old may take at most twice as many requests.
    for (young, old) in rows[0].iter().zip(&rows[2]) {
        assert!(old.requests <= 2 * young.requests, "{young:?} {old:?}");
    }
}

/// Measures an archive's first backup, a restore from a complete backup, and the backup of one more hour.
async fn measure(checkpoints: u32, megabytes: u64) -> [Cost; 3] {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    // The archive lies inside the object store, so it also serves as the complete backup `s3://bucket/whole`.
    let archive = root.join("store/bucket/whole");
    let mut source = source(&archive, checkpoints, megabytes);
    let (last, hash) = publish(&mut source, &archive, checkpoints);
    let (_rclone, store) = serve(&root.join("store")).await;
    let program = |arguments: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_stellar-operator"));
        command
            .args(arguments.split(' '))
            .current_dir(root)
            .env_clear()
            .env("RUST_LOG", "warn");
        command.envs([("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")]);
        command.env("AWS_ENDPOINT_URL", format!("http://{store}"));
        command.stdout(Stdio::null()).kill_on_drop(true).spawn().unwrap()
    };

    let address = free_address().await;
    let client = Client::builder(TokioExecutor::new()).build_http::<String>();
    let sidecar = || {
        program(&format!(
            "history --dir store/bucket/whole --backup s3://bucket/first --listen {address}"
        ))
    };
    let is_backed_up = async |last: u32| {
        let Ok(response) = client.get(format!("http://{address}/backup").parse().unwrap()).await else {
            return false;
        };
        let body = axum::body::to_bytes(axum::body::Body::new(response.into_body()), 1024)
            .await
            .unwrap();
        serde_json::from_slice::<Value>(&body).unwrap()["ledger"] == last
    };
    let first_backup = measure_until(sidecar(), async |_| is_backed_up(last).await).await;

    let seed = stellar_strkey::ed25519::PrivateKey([1; 32]).as_unredacted().to_string();
    let config = format!("NETWORK_PASSPHRASE=\"{NETWORK}\"\nNODE_SEED=\"{}\"\n", seed.as_str());
    // The start permit makes `await-ledger` restore the backup up to this ledger.
    let permit = json!({ "pod": "1", "role": { "restore": format!("{last}:{hash}") } });
    write(&root.join("core.cfg"), config.as_bytes());
    write(&root.join("order.json"), permit.to_string().as_bytes());
    fs::create_dir(root.join("history")).unwrap();
    let await_ledger = program(
        "await-ledger --step wait --backup s3://bucket/whole --node stellar/a --pod-uid 1 --cluster-domain cluster.local \
         --config ./core.cfg --marker ./marker --offline-info ./info --order-dir . --report ./report",
    );
    let restored = measure_until(await_ledger, async |await_ledger| {
        await_ledger
            .try_wait()
            .unwrap()
            .inspect(|status| assert!(status.success()))
            .is_some()
    })
    .await;

    let (last, _) = publish(&mut source, &archive, OUTAGE_CHECKPOINTS);
    [
        first_backup,
        restored,
        measure_until(sidecar(), async |_| is_backed_up(last).await).await,
    ]
}

/// Polls until `is_done`, kills the process, and returns its cost. Resets [`TRAFFIC`].
async fn measure_until(mut process: Child, is_done: impl AsyncFn(&mut Child) -> bool) -> Cost {
    let start = Instant::now();
    let status = format!("/proc/{}/status", process.id().unwrap());
    let mut kib = 0;
    while !is_done(&mut process).await {
        assert!(start.elapsed() < TIMEOUT);
        let status = fs::read_to_string(&status).unwrap_or_default();
        let resident = status.split_whitespace().skip_while(|word| *word != "RssAnon:").nth(1);
        kib = kib.max(resident.map_or(0, |kib| kib.parse().unwrap()));
        tokio::time::sleep(LATENCY).await;
    }

    let time = start.elapsed();
    let _ = process.kill().await;
    let (requests, bytes) = std::mem::take(&mut *TRAFFIC.lock().unwrap());
    Cost {
        requests,
        bytes,
        time,
        kib,
    }
}

/// Returns the generator of an archive. If `megabytes` is not 0, writes a bucket of that size for all its checkpoints.
fn source(directory: &Path, checkpoints: u32, megabytes: u64) -> Synthetic {
    // A bucket list has two buckets for each power of four of its ledgers.
    let last = checkpoints * 64 - 1;
    let mut source = Synthetic::new(64, last.ilog2());
    if megabytes > 0 {
        let block = vec![1; MB as usize];
        let mut hash = ring::digest::Context::new(&ring::digest::SHA256);
        (0..megabytes).for_each(|_| hash.update(&block));
        source.shared = hash.finish().as_ref().to_vec();
        let path = directory.join(synthetic::path("bucket", &hex(&source.shared)));
        write(&path, &[]);
        let mut file = GzEncoder::new(File::create(path).unwrap(), Compression::none());
        (0..megabytes).for_each(|_| file.write_all(&block).unwrap());
        file.finish().unwrap();
    }
    source
}

/// Adds checkpoints, and returns the number and the short hash of the last ledger.
fn publish(source: &mut Synthetic, directory: &Path, checkpoints: u32) -> (u32, String) {
    for (path, content) in (0..checkpoints).flat_map(|_| source.next_checkpoint()) {
        if path == ROOT || !directory.join(&path).exists() {
            write(&directory.join(&path), &pack(&path, &content));
        }
    }
    let last = source.hashes.len() - 1;
    (last as u32, hex(&source.hashes[last][..8]))
}

fn write(path: &Path, bytes: &[u8]) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
}

async fn free_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap()
}

/// Serves `directory` as an object store. Returns the rclone process, and the address of the proxy in front of it.
async fn serve(directory: &Path) -> (Child, SocketAddr) {
    let store = free_address().await;
    let mut command = Command::new("rclone");
    command
        .args(["serve", "s3", ".", "--addr", &store.to_string()])
        .current_dir(directory);
    let rclone = command.stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    wait_for("rclone", TIMEOUT, async || TcpStream::connect(store).await.ok()).await;

    let client = Client::builder(TokioExecutor::new()).build_http();
    let forward = move |mut request: Request| async move {
        let length = |headers: &HeaderMap| headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse::<u64>().ok();
        let is_get = request.method() == Method::GET;
        let sent = length(request.headers());
        TRAFFIC.lock().unwrap().0 += 1;
        tokio::time::sleep(LATENCY).await;
        *request.uri_mut() = format!("http://{store}{}", request.uri()).parse().unwrap();
        let response = client.request(request).await.map_err(|_| StatusCode::BAD_GATEWAY)?;
        TRAFFIC.lock().unwrap().1 += if is_get { length(response.headers()) } else { sent }.unwrap_or(0);
        Ok::<_, StatusCode>(response)
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(forward)).await });
    (rclone, proxy)
}
