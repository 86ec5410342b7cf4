//! The `health` sidecar, through which the kubelet and the operator observe the stellar-core in the same pod.
//!
//! It polls stellar-core's `/info` once a second, and [`VotingJudge`] decides from the responses whether the validator
//! is voting. HTTP endpoints serve that verdict, reports for the operator, and metrics. Background tasks also make
//! stellar-core dial peers that have joined or moved, and tell it which network upgrades to vote for.
//!
//! The endpoints share cached results, so that more clients cause no more load on stellar-core and little on the
//! sidecar, whose container has only a twentieth of a CPU.
//!
//! | path | serves |
//! |---|---|
//! | `/alive`, `/listening`, `/voting` | the kubelet's probes |
//! | `/ledger` | the ledger report: recent ledger hashes, and the vote for network upgrades |
//! | `/maintenance` | the maintenance report: whether the rest of the organisation is voting |
//! | `/introduction` | the identity report: stellar-core's network, public key and state |
//! | `/hearing` | the quorum report: whose votes stellar-core receives |
//! | `/checkup` | the diagnostics: startup and backup progress, hangs, free space and protocol versions |
//! | `/metrics` | Prometheus metrics |

mod arming;
mod backup;
mod connect;
mod dialling;
mod hang;
mod identity_report;
mod ledgers;
pub(crate) mod metrics;
mod organisation;
mod protocols;
mod quorum_report;
mod scp_queue;
mod starting;
mod stellar_core;
mod upgrades;
mod volume;
mod voting;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, MissedTickBehavior};

use super::group_args::GroupArgs;
use crate::core_config::pod_paths::{DATA_DIR, LISTENING_PATH, VOTING_PATH};
use crate::crd::default_peer_port;
use crate::ledger::backup::{Name, Progress};
use crate::ledger::diagnostics::{self, Diagnostics};
use crate::ledger::upgrade::Vote;
use crate::ledger::{live, maintenance, to_text};
use crate::metrics::Format;
use crate::util::http::{PlainLimits, limit_socket_buffers, listen, serve_within};
use crate::util::telemetry::LogFormat;
use connect::{Connections, Connector};
use identity_report::IdentityReporter;
use ledgers::LedgerReporter;
use organisation::OrganisationReporter;
use quorum_report::QuorumReporter;
use stellar_core::StellarCore;
use upgrades::UpgradeVoter;

pub use voting::{Silence, Verdict, VotingJudge};

/// How often stellar-core's `/info` is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often stellar-core's archive metrics are polled. They change slowly, because a checkpoint takes minutes.
const HISTORY_POLL_INTERVAL: Duration = Duration::from_secs(15);
/// The time limit for connecting to the peer port. It must be below the kubelet's probe timeout of one second.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long open connections may continue at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Report over HTTP whether the pod's stellar-core takes part in consensus, and pass peers and upgrades to it.
#[derive(Debug, Clone, clap::Args)]
pub struct Health {
    /// Address to listen on.
    #[arg(long, env = "HEALTH_LISTEN", default_value = "[::]:11628")]
    listen: SocketAddr,
    /// URL of stellar-core's /info.
    #[arg(long, env = "HEALTH_INFO_URL", default_value = "http://127.0.0.1:11626/info")]
    info_url: Uri,
    /// The port on which stellar-core accepts its peers.
    #[arg(long, env = "HEALTH_PEER_PORT", default_value_t = default_peer_port())]
    peer_port: u16,
    /// Count the validator as voting even without a connected peer, because it forms a quorum by itself.
    #[arg(long, env = "HEALTH_ALONE")]
    alone: bool,
    /// A file with the upgrades that stellar-core should vote for.
    #[arg(long, env = "HEALTH_UPGRADES")]
    upgrades: Option<PathBuf>,
    /// The public keys of the validators with the same home domain, separated by commas.
    #[arg(long, env = maintenance::MEMBERS_ENV)]
    organisation: Option<String>,
    /// A directory on the validator's volume, used to measure the free bytes and inodes.
    #[arg(long, env = "HEALTH_DATA_DIR", default_value = DATA_DIR)]
    data_dir: PathBuf,
    /// The URL of the backup that the history container writes. If set, the backup's progress is reported.
    #[arg(long, env = crate::ledger::backup::URL_ENV)]
    backup: Option<String>,
    #[command(flatten)]
    group: GroupArgs,
    /// Format of the log. RUST_LOG sets the levels
    #[arg(long, env = "LOG_FORMAT", value_enum, default_value_t)]
    pub log_format: LogFormat,
}

/// The sidecar cannot serve its endpoints.
#[derive(Debug, thiserror::Error)]
pub enum HealthError {
    /// The address is in use, or not one of this pod's.
    #[error("cannot listen on {address}: choose another address with --listen")]
    Listen {
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error("failed to serve the health endpoints")]
    Serve(#[from] std::io::Error),
}

impl Health {
    /// Runs the sidecar until it receives SIGTERM or SIGINT.
    pub async fn run(self) -> Result<(), HealthError> {
        let listener = listen(self.listen).map_err(|source| HealthError::Listen {
            address: self.listen,
            source,
        })?;

        let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        tokio::select! {
            result = self.serve(listener) => result,
            _ = terminate.recv() => Ok(()),
            result = tokio::signal::ctrl_c() => Ok(result?),
        }
    }

    /// Runs the HTTP server and the background tasks, which publish their results through watch channels.
    async fn serve(self, listener: std::net::TcpListener) -> Result<(), HealthError> {
        let started_at = Instant::now();
        let core = StellarCore::new(self.info_url);
        let peer_port = Arc::new(PeerPort::new(self.peer_port));
        let org_members = maintenance::parse_members(self.organisation.as_deref().unwrap_or_default());

        let (latest_tx, latest) = watch::channel(LatestPoll::default());
        let (history_metrics_tx, history_metrics) = watch::channel(Value::Null);
        let (connections_tx, connections) = watch::channel(Connections::default());
        let (diagnostics_tx, diagnostics) = watch::channel(Diagnostics::default());
        let (upgrade_vote_tx, upgrade_vote) = watch::channel(None);

        let sidecar = Arc::new(Sidecar {
            started_at,
            latest: latest.clone(),
            history_metrics: history_metrics.clone(),
            connections: connections.clone(),
            diagnostics,
            upgrade_vote,
            peer_port: Arc::clone(&peer_port),
            ledgers: LedgerReporter::default(),
            organisation: OrganisationReporter::new(core.clone(), org_members),
            quorum: QuorumReporter::new(core.clone()),
            identity: IdentityReporter {
                core: core.clone(),
                peer_port,
                latest: latest.clone(),
                connections,
                started_at,
                process: Mutex::default(),
            },
        });

        let connector = Connector::new(core.clone(), self.group);
        let connect_peers = async {
            match connector {
                Some(connector) => connector.run(started_at, latest.clone(), connections_tx).await,
                None => std::future::pending().await,
            }
        };
        let voter = self.upgrades.map(|file| UpgradeVoter::new(core.clone(), file));
        let vote_for_upgrades = async {
            match voter {
                Some(voter) => Box::pin(voter.run(latest.clone(), upgrade_vote_tx)).await,
                None => std::future::pending().await,
            }
        };

        let handle = axum_server::Handle::new();
        let limits = PlainLimits::default();
        limit_socket_buffers(&listener, limits.buffer)?;
        tokio::select! {
            result = serve_within(listener, router(Arc::clone(&sidecar)), handle.clone(), limits) => result?,
            () = poll_info(&core, VotingJudge::new(self.alone), started_at, latest_tx) => {
                handle.graceful_shutdown(Some(SHUTDOWN_TIMEOUT));
            }
            () = connect_peers => {}
            () = vote_for_upgrades => {}
            () = sidecar.ledgers.monitor(&core, latest.clone()) => {}
            () = protocols::monitor(&core, latest.clone(), &diagnostics_tx) => {}
            () = starting::monitor(latest.clone(), history_metrics, &diagnostics_tx) => {}
            () = hang::monitor(latest.clone(), &diagnostics_tx) => {}
            () = volume::monitor(self.data_dir, &diagnostics_tx) => {}
            () = backup::monitor(backup::fetch_progress, latest.clone(), &diagnostics_tx), if self.backup.is_some() => {}
            () = poll_history_metrics(&core, history_metrics_tx) => {}
        }
        Ok(())
    }
}

/// The state that the HTTP handlers share.
struct Sidecar {
    /// The instant from which the times in a [`Verdict`] are measured.
    started_at: Instant,
    latest: watch::Receiver<LatestPoll>,
    history_metrics: watch::Receiver<Value>,
    connections: watch::Receiver<Connections>,
    diagnostics: watch::Receiver<Diagnostics>,
    upgrade_vote: watch::Receiver<Option<Vote>>,
    peer_port: Arc<PeerPort>,
    ledgers: LedgerReporter,
    organisation: OrganisationReporter,
    quorum: QuorumReporter,
    identity: IdentityReporter,
}

impl Sidecar {
    /// Returns the last ledger if the validator is voting, or else the reason why it is not.
    fn voting_ledger(&self) -> Result<u64, String> {
        self.latest.borrow().verdict.at(self.started_at.elapsed())
    }
}

fn router(sidecar: Arc<Sidecar>) -> Router {
    Router::new()
        .route("/alive", get(|| async { "alive\n" }))
        .route(LISTENING_PATH, get(get_listening))
        .route(VOTING_PATH, get(get_voting))
        .route(live::PATH, get(get_ledger_report))
        .route(maintenance::PATH, get(get_maintenance_report))
        .route(crate::ledger::identity_report::PATH, get(get_identity_report))
        .route(crate::ledger::quorum_report::PATH, get(get_quorum_report))
        .route(diagnostics::PATH, get(get_diagnostics))
        .route("/metrics", get(get_metrics))
        .with_state(sidecar)
}

async fn get_listening(State(sidecar): State<Arc<Sidecar>>) -> (StatusCode, &'static str) {
    if sidecar.peer_port.is_open().await {
        (StatusCode::OK, "listening\n")
    } else {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "stellar-core is not accepting connections on its peer port\n",
        )
    }
}

async fn get_voting(State(sidecar): State<Arc<Sidecar>>) -> (StatusCode, String) {
    match sidecar.voting_ledger() {
        Ok(ledger) => (StatusCode::OK, format!("voting, ledger {ledger}\n")),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

async fn get_ledger_report(State(sidecar): State<Arc<Sidecar>>, uri: Uri) -> Response {
    let info = sidecar.latest.borrow().info();
    let vote = sidecar.upgrade_vote.borrow().clone();
    sidecar
        .ledgers
        .respond(info.as_deref(), vote, uri.query().unwrap_or_default())
}

async fn get_maintenance_report(State(sidecar): State<Arc<Sidecar>>) -> Response {
    let (voting_ledger, has_pending_uploads) = {
        let latest = sidecar.latest.borrow();
        let ledger = latest.verdict.at(sidecar.started_at.elapsed()).ok();
        (
            ledger.and_then(|ledger| ledger.try_into().ok()),
            latest.has_pending_uploads(),
        )
    };
    sidecar.organisation.respond(voting_ledger, has_pending_uploads).await
}

async fn get_identity_report(State(sidecar): State<Arc<Sidecar>>) -> Response {
    json_response(to_text(&sidecar.identity.report().await))
}

async fn get_quorum_report(State(sidecar): State<Arc<Sidecar>>) -> Response {
    let is_in_sync = sidecar.voting_ledger().is_ok();
    sidecar.quorum.respond(is_in_sync).await
}

async fn get_diagnostics(State(sidecar): State<Arc<Sidecar>>) -> Response {
    json_response(to_text(&*sidecar.diagnostics.borrow()))
}

async fn get_metrics(State(sidecar): State<Arc<Sidecar>>, headers: HeaderMap) -> Response {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let format = Format::accepted(accept.unwrap_or_default());

    let body = sidecar.latest.borrow().metrics(
        format,
        &sidecar.history_metrics.borrow(),
        *sidecar.connections.borrow(),
        sidecar.diagnostics.borrow().backup.and_then(Progress::damaged_file),
        sidecar.started_at.elapsed(),
    );
    ([(header::CONTENT_TYPE, format.content_type())], body).into_response()
}

fn json_response(body: String) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// The result of the most recent request to stellar-core's `/info`.
#[derive(Debug)]
struct LatestPoll {
    /// Whether the validator is voting, judged from this poll and the earlier polls.
    verdict: Verdict,
    /// The `info` object of the response, or `None` while stellar-core is booting or not responding.
    info: Option<Arc<Value>>,
    /// Whether stellar-core is not listening on its HTTP port at all, as opposed to being slow.
    command_port_is_closed: bool,
    /// Whether the request timed out or broke off, although stellar-core appears to be running.
    is_unanswered: bool,
    // The metrics in each format, rendered on first use.
    open_metrics: OnceLock<Bytes>,
    prometheus: OnceLock<Bytes>,
}

impl Default for LatestPoll {
    fn default() -> Self {
        Self::new(
            Verdict::NotVoting("stellar-core has not been polled yet".to_owned()),
            None,
        )
    }
}

impl LatestPoll {
    fn new(verdict: Verdict, body: Option<&str>) -> Self {
        let response = body.and_then(|body| serde_json::from_str::<Value>(body).ok());
        let info = response.and_then(|mut response| response.get_mut("info").map(Value::take));
        Self {
            verdict,
            info: info.map(Arc::new),
            command_port_is_closed: false,
            is_unanswered: false,
            open_metrics: OnceLock::new(),
            prometheus: OnceLock::new(),
        }
    }

    fn failed(verdict: Verdict, failure: &Silence) -> Self {
        Self {
            command_port_is_closed: matches!(failure, Silence::Gone(_)),
            is_unanswered: matches!(failure, Silence::Unanswered(_)),
            ..Self::new(verdict, None)
        }
    }

    fn info(&self) -> Option<Arc<Value>> {
        self.info.clone()
    }

    /// Returns the metrics. They are rendered at most once per poll and format, however many clients scrape them.
    fn metrics(
        &self,
        format: Format,
        history_metrics: &Value,
        connections: Connections,
        damaged_backup_file: Option<Name>,
        now: Duration,
    ) -> Bytes {
        let cache = match format {
            Format::OpenMetrics => &self.open_metrics,
            Format::Prometheus => &self.prometheus,
        };

        let rendered = cache.get_or_init(|| {
            let mut info = self.info.as_deref().cloned();
            if let Some(Value::Object(info)) = &mut info {
                info.insert("history".to_owned(), history_metrics.clone());
            }
            let is_voting = self.verdict.at(now).is_ok();
            metrics::render(info.as_ref(), is_voting, connections, damaged_backup_file, format).into()
        });
        rendered.clone()
    }

    /// Returns `true` if checkpoints are waiting to be published to a history archive.
    fn has_pending_uploads(&self) -> bool {
        let queued = self.info.as_deref().and_then(metrics::queued_checkpoints);
        queued.is_some_and(|count| count > 0)
    }
}

/// Probes the port on which stellar-core accepts peers.
///
/// The kubelet's own TCP probe would fail on a pod whose primary address is IPv6, because stellar-core only serves
/// IPv4.
#[derive(Debug)]
struct PeerPort {
    number: u16,
    /// The time and the result of the last probe.
    last: Mutex<Option<(Instant, bool)>>,
}

impl PeerPort {
    fn new(number: u16) -> Self {
        Self {
            number,
            last: Mutex::default(),
        }
    }

    /// Returns `true` if the port accepts connections. The result is cached for one [`POLL_INTERVAL`].
    async fn is_open(&self) -> bool {
        let mut last = self.last.lock().await;
        if let Some((probed_at, is_open)) = *last
            && probed_at.elapsed() < POLL_INTERVAL
        {
            return is_open;
        }

        let connection = TcpStream::connect((Ipv4Addr::LOCALHOST, self.number));
        let is_open = matches!(tokio::time::timeout(CONNECT_TIMEOUT, connection).await, Ok(Ok(_)));
        *last = Some((Instant::now(), is_open));
        is_open
    }
}

/// Polls stellar-core's metrics about its history archives, until all receivers are dropped.
async fn poll_history_metrics(core: &StellarCore, sender: watch::Sender<Value>) {
    loop {
        tokio::time::sleep(HISTORY_POLL_INTERVAL).await;

        let body = core.command("/metrics?enable=history").await.unwrap_or_default();
        let mut response: Value = serde_json::from_str(&body).unwrap_or_default();
        let metrics = response.get_mut("metrics").map(Value::take);
        if sender.send(metrics.unwrap_or_default()).is_err() {
            return;
        }
    }
}

/// Polls `/info` and publishes each result with its verdict, until all receivers are dropped.
async fn poll_info(core: &StellarCore, mut judge: VotingJudge, started_at: Instant, sender: watch::Sender<LatestPoll>) {
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;

        let poll = match core.info().await {
            Ok(body) => {
                let now = started_at.elapsed();
                let mut verdict = judge.answer(now, &body);
                // `/info` can say `Synced!` for a validator that is behind. If the judge needs more evidence, judge the
                // response again with stellar-core's queue of consensus (SCP) messages, which reveals the lag.
                if judge.needs_queue() {
                    verdict = judge.answer_with_queue(now, &body, core.scp_queue().await);
                }
                LatestPoll::new(verdict, Some(&body))
            }
            Err(failure) => LatestPoll::failed(judge.silence(started_at.elapsed(), failure.clone()), &failure),
        };

        if sender.send(poll).is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::stellar_core::tests::{ok, stand_in};
    use super::voting::tests::info;
    use super::*;

    #[tokio::test]
    async fn the_peer_port_is_open_while_stellar_core_listens() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(PeerPort::new(port).is_open().await);
        drop(listener);
        assert!(!PeerPort::new(port).is_open().await);
    }

    #[test]
    fn all_requests_between_two_polls_share_one_parse_and_one_rendering() {
        let latest = LatestPoll::new(Verdict::NotVoting(String::new()), Some(&info("Synced!", 100, 1, 2)));
        assert!(Arc::ptr_eq(&latest.info().unwrap(), &latest.info().unwrap()));
        let ask = |format| latest.metrics(format, &Value::Null, Connections::default(), None, Duration::ZERO);
        let formats = [Format::OpenMetrics, Format::Prometheus];
        let (first, second) = (formats.map(ask), formats.map(ask));
        assert_eq!(
            first.each_ref().map(|text| text.as_ptr()),
            second.each_ref().map(|text| text.as_ptr())
        );
        assert_eq!(first.map(|text| text.ends_with(b"# EOF\n")), [true, false]);
    }

    #[tokio::test]
    async fn a_probe_hears_what_stellar_core_says() {
        #[derive(Debug, clap::Parser)]
        struct Line {
            #[command(flatten)]
            health: Health,
        }
        let answer = Arc::new(Mutex::new(ok(r#"{"error":"booting"}"#)));
        let url = stand_in(Arc::clone(&answer)).await.to_string();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let sidecar = StellarCore::new(
            format!("http://{}/alive", listener.local_addr().unwrap())
                .parse()
                .unwrap(),
        );
        let line = <Line as clap::Parser>::parse_from(["health", "--info-url", &url, "--data-dir", "."]);
        let running = tokio::spawn(line.health.serve(listener));
        let ask = async |path: &str| sidecar.command(path).await.map_err(|error| error.to_string());
        let until = async |wanted: &str| {
            while !ask(VOTING_PATH).await.is_err_and(|heard| heard.contains(wanted)) {
                tokio::task::yield_now().await;
            }
        };
        let wait = Duration::from_secs(20);
        tokio::time::timeout(wait, until("503")).await.unwrap();
        *answer.lock().unwrap() = ok(&info("Synced!", 100, 1, 2));
        assert_eq!(ask("/alive").await, Ok("alive\n".to_owned()));
        // The ledger grows only after the first one was seen.
        let seen = async {
            for ledger in 101.. {
                *answer.lock().unwrap() = ok(&info("Synced!", ledger, 1, 2));
                if ask(VOTING_PATH).await.is_ok() {
                    return;
                }
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(wait, seen).await.unwrap();
        assert!(ask("/metrics").await.unwrap().contains("stellar_health_voting 1"));
        *answer.lock().unwrap() = ok("garbage");
        tokio::time::timeout(wait, until("503")).await.unwrap();
        let checkup: Diagnostics = crate::ledger::from_text(&ask(diagnostics::PATH).await.unwrap()).unwrap();
        assert!(
            checkup.bytes.is_some() && checkup.protocols.is_some(),
            "it outlasts stellar-core: {checkup:?}"
        );
        running.abort();
    }
}
