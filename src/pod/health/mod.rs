//! The `health` sidecar: polls the stellar-core in its pod once a second, and reports over HTTP whether it votes. It
//! also tells stellar-core of peers that join or move, and of the upgrades to vote for.
//!
//! Probes get the last verdict while it is valid, so more probes cause no more load on stellar-core. [`VotingJudge`]
//! makes the verdict. No request parses or renders what another has: the container has a twentieth of a processor.

mod arming;
mod backup;
mod connect;
mod dialling;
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
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::IntoResponse;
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

/// Interval between requests to stellar-core.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between questions for what stellar-core published: a checkpoint takes minutes.
const HISTORY_PERIOD: Duration = Duration::from_secs(15);
/// Longest time until stellar-core accepts a connection; a kubelet waits a second for the answer.
const CONNECTION: Duration = Duration::from_millis(500);
/// Time for open connections at shutdown.
const DRAIN: Duration = Duration::from_secs(1);

/// Report over HTTP whether the stellar-core in the same pod takes part in consensus, GET /voting (200 or 503), and
/// whether it accepts its peers, GET /listening; and GET /ledger, GET /checkup, GET /maintenance,
/// GET /introduction, GET /hearing, GET /metrics, GET /alive.
/// Tell it of peers that join or move.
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
    /// The validator is its own quorum and needs no peer.
    #[arg(long, env = "HEALTH_ALONE")]
    alone: bool,
    /// A file with the upgrades that stellar-core is to vote for.
    #[arg(long, env = "HEALTH_UPGRADES")]
    upgrades: Option<PathBuf>,
    /// The public keys of the validators of its home domain, separated by commas.
    #[arg(long, env = maintenance::MEMBERS_ENV)]
    organisation: Option<String>,
    /// A directory on the validator's volume, whose free bytes and inodes it reports.
    #[arg(long, env = "HEALTH_DATA_DIR", default_value = DATA_DIR)]
    data_dir: PathBuf,
    /// The backup that the history container writes, whose progress it reports.
    #[arg(long, env = crate::ledger::backup::URL_ENV)]
    backup: Option<String>,
    #[command(flatten)]
    group: GroupArgs,
    /// Format of the log. RUST_LOG sets the levels
    #[arg(long, env = "LOG_FORMAT", value_enum, default_value_t)]
    pub log_format: LogFormat,
}

#[derive(Debug, thiserror::Error)]
pub enum HealthError {
    /// The address is in use, or not one of this pod's.
    #[error("cannot listen on {address}: give another address with --listen")]
    Listen {
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot answer probes")]
    Serve(#[from] std::io::Error),
}

impl Health {
    /// Answers probes until a termination signal.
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

    /// Polls and answers until it is dropped.
    async fn serve(self, listener: std::net::TcpListener) -> Result<(), HealthError> {
        let begin = Instant::now();
        let core = StellarCore::new(self.info_url);
        let peer_port = Arc::new(PeerPort::new(self.peer_port));
        let (sender, latest) = watch::channel(LatestPoll::default());
        let (published, history) = watch::channel(Value::Null);
        let (connected, connections) = watch::channel(Connections::default());
        let connector = Connector::new(core.clone(), self.group);
        let (probed, scraped) = (latest.clone(), latest.clone());
        let ledgers = Arc::new(LedgerReporter::default());
        let (seen, asked, followed) = (Arc::clone(&ledgers), latest.clone(), latest.clone());
        let members = maintenance::parse_members(self.organisation.as_deref().unwrap_or_default());
        let (organisation, judged) = (
            Arc::new(OrganisationReporter::new(core.clone(), members)),
            latest.clone(),
        );
        let (hearing, following) = (Arc::new(QuorumReporter::new(core.clone())), latest.clone());
        let (examined, checked) = watch::channel(Diagnostics::default());
        let following_protocols = protocols::monitor(&core, latest.clone(), &examined);
        let following_start = starting::monitor(latest.clone(), history.clone(), &examined);
        let following_backup = backup::monitor(backup::fetch_progress, latest.clone(), &examined);
        let backed_up = checked.clone();
        let introducer = Arc::new(IdentityReporter {
            core: core.clone(),
            peer_port: Arc::clone(&peer_port),
            latest: latest.clone(),
            connections: connections.clone(),
            started_at: begin,
            process: Mutex::default(),
        });
        let (voted, vote) = watch::channel(None);
        let voter = self
            .upgrades
            .map(|file| UpgradeVoter::new(core.clone(), file).run(latest.clone(), voted));
        let arming = async {
            match voter {
                Some(voter) => Box::pin(voter).await,
                None => std::future::pending().await,
            }
        };
        let connecting = async {
            match connector {
                Some(connector) => connector.run(begin, latest, connected).await,
                None => std::future::pending().await,
            }
        };
        let app = Router::new()
            .route("/alive", get(|| async { "alive\n" }))
            .route(LISTENING_PATH, get(move || listening(Arc::clone(&peer_port))))
            .route(
                VOTING_PATH,
                get(move || std::future::ready(voting(&probed.borrow().verdict, begin.elapsed()))),
            )
            .route(
                live::PATH,
                get(move |uri: Uri| {
                    let info = asked.borrow().info();
                    std::future::ready(seen.respond(
                        info.as_deref(),
                        vote.borrow().clone(),
                        uri.query().unwrap_or_default(),
                    ))
                }),
            )
            .route(
                maintenance::PATH,
                get(move || {
                    let (voting, uploads) = judged.borrow().duties(begin.elapsed());
                    async move { organisation.respond(voting, uploads).await }
                }),
            )
            .route(
                crate::ledger::identity_report::PATH,
                get(move || async move {
                    (
                        [(header::CONTENT_TYPE, "application/json")],
                        to_text(&introducer.report().await),
                    )
                }),
            )
            .route(
                crate::ledger::quorum_report::PATH,
                get(move || {
                    let follows_ledger = following.borrow().verdict.at(begin.elapsed()).is_ok();
                    async move { hearing.respond(follows_ledger).await }
                }),
            )
            .route(
                diagnostics::PATH,
                get(move || {
                    std::future::ready((
                        [(header::CONTENT_TYPE, "application/json")],
                        to_text(&*checked.borrow()),
                    ))
                }),
            )
            .route(
                "/metrics",
                get(move |headers: HeaderMap| {
                    std::future::ready(scrape(
                        &headers,
                        &scraped.borrow(),
                        &history.borrow(),
                        *connections.borrow(),
                        backed_up.borrow().backup.and_then(Progress::damaged_file),
                        begin.elapsed(),
                    ))
                }),
            );
        let (handle, limits) = (axum_server::Handle::new(), PlainLimits::default());
        limit_socket_buffers(&listener, limits.buffer)?;
        tokio::select! {
            result = serve_within(listener, app, handle.clone(), limits) => result?,
            () = poll(&core, VotingJudge::new(self.alone), begin, sender) => handle.graceful_shutdown(Some(DRAIN)),
            () = connecting => {}
            () = arming => {}
            () = ledgers.monitor(&core, followed) => {}
            () = following_protocols => {}
            () = following_start => {}
            () = volume::monitor(self.data_dir, &examined) => {}
            () = following_backup, if self.backup.is_some() => {}
            () = follow_history(&core, published) => {}
        }
        Ok(())
    }
}

/// What the last request to `/info` gave.
#[derive(Debug)]
struct LatestPoll {
    verdict: Verdict,
    /// The object `info` of the answer; `None` while stellar-core boots or does not answer.
    info: Option<Arc<Value>>,
    /// Whether no stellar-core listens on the command port.
    is_gone: bool,
    /// The metrics in each format, once somebody has asked for them.
    open_metrics: OnceLock<Bytes>,
    prometheus: OnceLock<Bytes>,
}

impl Default for LatestPoll {
    fn default() -> Self {
        Self::new(Verdict::NotVoting("stellar-core was not asked yet".to_owned()), None)
    }
}

impl LatestPoll {
    fn new(verdict: Verdict, answer: Option<&str>) -> Self {
        let answer = answer.and_then(|answer| serde_json::from_str::<Value>(answer).ok());
        let info = answer.and_then(|mut answer| answer.get_mut("info").map(Value::take));
        Self {
            verdict,
            info: info.map(Arc::new),
            is_gone: false,
            open_metrics: OnceLock::new(),
            prometheus: OnceLock::new(),
        }
    }

    fn info(&self) -> Option<Arc<Value>> {
        self.info.clone()
    }

    /// Renders the metrics once, however many ask. The next poll replaces them.
    fn metrics(
        &self,
        format: Format,
        history: &Value,
        connections: Connections,
        damaged: Option<Name>,
        now: Duration,
    ) -> Bytes {
        let rendered = match format {
            Format::OpenMetrics => &self.open_metrics,
            Format::Prometheus => &self.prometheus,
        };
        let render = || {
            let mut info = self.info.as_deref().cloned();
            if let Some(Value::Object(info)) = &mut info {
                info.insert("history".to_owned(), history.clone());
            }
            metrics::render(
                info.as_ref(),
                self.verdict.at(now).is_ok(),
                connections,
                damaged,
                format,
            )
            .into()
        };
        rendered.get_or_init(render).clone()
    }

    /// The last ledger if the validator votes, and whether a checkpoint waits to be published.
    fn duties(&self, now: Duration) -> (Option<u32>, bool) {
        let ledger = self.verdict.at(now).ok().and_then(|ledger| ledger.try_into().ok());
        let queued = self.info().as_deref().and_then(metrics::queued_checkpoints);
        (ledger, queued.is_some_and(|queued| queued > 0))
    }
}

fn voting(verdict: &Verdict, now: Duration) -> (StatusCode, String) {
    match verdict.at(now) {
        Ok(ledger) => (StatusCode::OK, format!("voting, ledger {ledger}\n")),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

fn scrape(
    headers: &HeaderMap,
    latest: &LatestPoll,
    history: &Value,
    connections: Connections,
    damaged: Option<Name>,
    now: Duration,
) -> impl IntoResponse + use<> {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let format = Format::accepted(accept.unwrap_or_default());
    let text = latest.metrics(format, history, connections, damaged, now);
    ([(header::CONTENT_TYPE, format.content_type())], text)
}

/// The port on which stellar-core accepts its peers.
///
/// A kubelet cannot connect to it where the first address of a pod is an IPv6 one: stellar-core serves IPv4 alone.
#[derive(Debug)]
struct PeerPort {
    number: u16,
    /// The last answer, and when it was found.
    last: Mutex<Option<(Instant, bool)>>,
}

impl PeerPort {
    fn new(number: u16) -> Self {
        Self {
            number,
            last: Mutex::default(),
        }
    }

    /// Connects at most once a second, however many ask.
    async fn is_open(&self) -> bool {
        let mut last = self.last.lock().await;
        if let Some((found, is_open)) = *last
            && found.elapsed() < POLL_INTERVAL
        {
            return is_open;
        }
        let connection = TcpStream::connect((Ipv4Addr::LOCALHOST, self.number));
        let is_open = matches!(tokio::time::timeout(CONNECTION, connection).await, Ok(Ok(_)));
        *last = Some((Instant::now(), is_open));
        is_open
    }
}

async fn listening(peer_port: Arc<PeerPort>) -> (StatusCode, &'static str) {
    if peer_port.is_open().await {
        (StatusCode::OK, "listening\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "stellar-core accepts no peers\n")
    }
}

/// Asks for the metrics of stellar-core's history archives until the receiver is dropped.
async fn follow_history(core: &StellarCore, published: watch::Sender<Value>) {
    loop {
        tokio::time::sleep(HISTORY_PERIOD).await;
        let answer = core.command("/metrics?enable=history").await.unwrap_or_default();
        let mut answer: Value = serde_json::from_str(&answer).unwrap_or_default();
        let metrics = answer.get_mut("metrics").map(Value::take);
        if published.send(metrics.unwrap_or_default()).is_err() {
            return;
        }
    }
}

/// Polls until the receiver is dropped. Times count from `begin`.
async fn poll(core: &StellarCore, mut judge: VotingJudge, begin: Instant, latest: watch::Sender<LatestPoll>) {
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let heard = match core.info().await {
            Ok(answer) => {
                let now = begin.elapsed();
                let mut verdict = judge.answer(now, &answer);
                if judge.needs_queue() {
                    verdict = judge.answer_with_queue(now, &answer, core.scp_queue().await);
                }
                LatestPoll::new(verdict, Some(&answer))
            }
            Err(silence) => LatestPoll {
                is_gone: matches!(silence, Silence::Gone(_)),
                ..LatestPoll::new(judge.silence(begin.elapsed(), silence), None)
            },
        };
        if latest.send(heard).is_err() {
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
