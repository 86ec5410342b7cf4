//! A server as a process on its own core, and its usage from `/proc` (proc_pid_stat(5), proc_pid_status(5)).

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::client::{Client, Response, Trust};
use crate::servers::Kind;

/// Ticks per second of Linux's CPU times.
const TICKS: f64 = 100.0;
/// Time limit for the first answer of a server.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// The CPU cores of the server and of the load generator.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cores {
    pub(crate) server: usize,
    pub(crate) client: usize,
}

impl Cores {
    /// The first two cores that this process may use.
    pub(crate) fn of_this_process() -> anyhow::Result<Self> {
        let status = fs::read_to_string("/proc/self/status")?;
        let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        let mut cores = Vec::new();
        for range in list.context("no list of cores in /proc")?.trim().split(',') {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            cores.extend(first.parse::<usize>()?..=last.parse()?);
        }
        match cores[..] {
            [server, client, ..] => Ok(Self { server, client }),
            _ => bail!("a server and its client need a core each, and there is one"),
        }
    }
}

/// Runs `command` on one core.
pub(crate) fn on_core(core: usize, command: &Path) -> Command {
    let mut pinned = Command::new("taskset");
    pinned.arg("--cpu-list").arg(core.to_string()).arg(command);
    pinned
}

/// A running server; dropping the value ends it.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) kind: Kind,
    pub(crate) address: SocketAddr,
    process: Child,
}

impl Server {
    /// Starts a server; `go` is the directory of the server in Go.
    pub(crate) fn start(kind: Kind, core: usize, certificates: &Path, go: &Path) -> anyhow::Result<Self> {
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let port = address.port().to_string();
        let mut command = if kind == Kind::Go {
            let mut command = on_core(core, &go.join("go-webhook"));
            command.args(["--port", &port, "--certificates"]);
            command
        } else {
            let mut command = on_core(core, &std::env::current_exe()?);
            command.args(["serve", kind.name(), &port]);
            command
        };
        // The server exits when its standard input closes, so it cannot outlive this process.
        command.arg(certificates).stdin(Stdio::piped()).stdout(Stdio::null());
        if kind == Kind::Go {
            // Hide the Go server's startup log.
            command.stderr(Stdio::null());
        }
        let process = command.spawn().context("taskset cannot be started")?;
        Ok(Self { kind, address, process })
    }

    /// Sends requests until the first answer.
    pub(crate) async fn first_response(&mut self, trust: &Trust, body: &[u8]) -> anyhow::Result<Response> {
        let start = tokio::time::Instant::now();
        loop {
            let result = match Client::connect(self.address, trust).await {
                Ok(mut client) => client.post("/mutate", body).await,
                Err(error) => Err(error),
            };
            match result {
                Ok(response) => return Ok(response),
                Err(error) => ensure!(
                    start.elapsed() < START_TIMEOUT,
                    "{} does not answer: {error}",
                    self.kind.title()
                ),
            }
            if let Some(status) = self.process.try_wait()? {
                bail!("{} ended: {status}", self.kind.title());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// The CPU time so far in seconds.
    pub(crate) fn cpu(&self) -> anyhow::Result<f64> {
        let stat = self.proc("stat")?;
        // User and system time are fields 14 and 15. Field 3 follows the name, which may contain spaces.
        let (_, fields) = stat.rsplit_once(") ").context("no name in brackets")?;
        let mut ticks = 0.0;
        for field in fields.split(' ').skip(11).take(2) {
            ticks += field.parse::<f64>()?;
        }
        Ok(ticks / TICKS)
    }

    /// How often its present threads went to sleep so far.
    pub(crate) fn sleeps(&self) -> anyhow::Result<f64> {
        let mut sleeps = 0.0;
        for thread in fs::read_dir(format!("/proc/{}/task", self.process.id()))? {
            // A thread may end meanwhile.
            let status = fs::read_to_string(thread?.path().join("status")).unwrap_or_default();
            let mut lines = status.lines();
            if let Some(count) = lines.find_map(|line| line.strip_prefix("voluntary_ctxt_switches:")) {
                sleeps += count.trim().parse::<f64>()?;
            }
        }
        Ok(sleeps)
    }

    /// The resident memory now in MiB.
    pub(crate) fn resident(&self) -> anyhow::Result<f64> {
        let status = self.proc("status")?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kilobytes = line.and_then(|line| line.trim().strip_suffix(" kB"));
        Ok(kilobytes.context("no VmRSS")?.trim().parse::<f64>()? / 1024.0)
    }

    fn proc(&self, name: &str) -> anyhow::Result<String> {
        let path = format!("/proc/{}/{name}", self.process.id());
        fs::read_to_string(&path).with_context(|| format!("{} is gone: {path}", self.kind.title()))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The object of a review after the answer's patch, to verify that all servers do the same work.
pub(crate) fn mutated(review: &[u8], response: &Response) -> anyhow::Result<Value> {
    ensure!(response.status == 200, "status {}: {}", response.status, response.body);
    let review: Value = serde_json::from_slice(review)?;
    let response: Value = serde_json::from_str(&response.body)?;
    let patch = match &response["response"]["patch"] {
        Value::String(text) => STANDARD.decode(text)?,
        // kube's types write it as a list of bytes (kube-rs/kube#1781).
        list => serde_json::from_value(list.clone())?,
    };
    let patch: json_patch::Patch = serde_json::from_slice(&patch)?;
    let mut object = review["request"]["object"].clone();
    json_patch::patch(&mut object, &patch)?;
    Ok(object)
}
