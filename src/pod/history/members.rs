//! One archive for those of all other members: each file comes from a present member that has it.
//!
//! stellar-core reads its archives from its config, once, and picks one at random for each attempt. The members change,
//! and the archive of one that joined later or lost its volume has holes.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Extension, Router};
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::layout::State;
use super::{MAX_STATE_BYTES, ROOT_STATE_URL_PATH, relay};
use crate::core_config::archive_host;
use crate::core_config::pod_paths::{CHECKPOINT_PATH, PEERS_ARCHIVE_PATH};
use crate::peers::{NodeId, PeerList};
use crate::pod::group_args::GroupArgs;
use crate::util::http::Permit;
use crate::util::http::client::request;

/// Most members that are asked for one file, and how many at once.
const MOST_MEMBERS: usize = 32;
const AT_ONCE: usize = 4;

/// How long the answer of `/checkpoint` is reused. The kubelet asks once a second.
const CHECKPOINT_TTL: Duration = Duration::from_millis(900);

/// Host and port of an archive.
type Server = (String, u16);

/// The routes that ask other members. A client outside the pod must not multiply its requests through them.
pub(super) fn router(group: GroupArgs) -> Router {
    let (asked, published) = (group.clone(), Published::default());
    let checkpoint = get(move || async move {
        match published.get(has_checkpoint(asked)).await {
            true => (StatusCode::OK, "published\n"),
            false => (
                StatusCode::SERVICE_UNAVAILABLE,
                "no member has published a checkpoint\n",
            ),
        }
    });
    let files = get(
        move |Extension(permit): Extension<Permit>, method: Method, uri: Uri| async move {
            match permit.client().is_loopback() {
                true => answer(listed(&group).await.unwrap_or_default(), method, uri.path()).await,
                false => (StatusCode::FORBIDDEN, "only this pod may ask\n").into_response(),
            }
        },
    );
    Router::new()
        .route(CHECKPOINT_PATH, checkpoint)
        .nest_service(PEERS_ARCHIVE_PATH, files)
}

/// The answer for a file of an archive, by its path with a leading slash.
async fn answer(servers: Vec<Server>, method: Method, path: &str) -> Response {
    match find(servers, path).await {
        Some((host, port)) => relay::stream_file(method, (&host, port), path).await,
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

/// Whether a member has published a checkpoint. Horizon and Stellar RPC begin with one.
async fn has_checkpoint(group: GroupArgs) -> bool {
    let servers = listed(&group).await.unwrap_or_default();
    matches!(furthest(servers).await, Some((Some(1..), _)))
}

/// The last answer of `/checkpoint`, and when it was found. The kubelet's address is unknown, so any client may ask.
#[derive(Clone, Default)]
struct Published(Arc<Mutex<Option<(Instant, bool)>>>);

impl Published {
    /// Runs one `check` at a time, and none while the last answer is fresh.
    async fn get(self, check: impl Future<Output = bool> + Send + 'static) -> bool {
        let mut last = self.0.lock_owned().await;
        if let Some((found, is_published)) = *last
            && found.elapsed() < CHECKPOINT_TTL
        {
            return is_published;
        }
        // In a task: a client that hangs up must not end the check, or its next request would start another.
        let checking = tokio::spawn(async move {
            let is_published = check.await;
            *last = Some((Instant::now(), is_published));
            is_published
        });
        checking.await.unwrap_or(false)
    }
}

async fn listed(group: &GroupArgs) -> Option<Vec<Server>> {
    let text = tokio::fs::read_to_string(group.peers.as_ref()?).await.ok()?;
    let (node, domain) = group.node.as_ref().zip(group.cluster_domain.as_ref())?;
    Some(servers(&PeerList::parse(&text).ok()?, node, domain))
}

/// The archives of the others, beginning after this validator, so that members spread their requests.
fn servers(list: &PeerList, node: &NodeId, domain: &str) -> Vec<Server> {
    let (before, after): (Vec<_>, Vec<_>) = list.others(node).partition(|member| member.node < *node);
    let members = after.into_iter().chain(before);
    let servers = members.filter_map(|member| archive_host(&member.node, domain).zip(member.history));
    servers.take(MOST_MEMBERS).collect()
}

/// The server that has a file. For the state of an archive, the one that goes furthest.
async fn find(servers: Vec<Server>, path: &str) -> Option<Server> {
    match path {
        ROOT_STATE_URL_PATH => furthest(servers).await.map(|(_, server)| server),
        _ if is_file_of_archive(path) => Some(answers(servers, Method::HEAD, path).next().await?.0),
        _ => None,
    }
}

/// The archive that goes furthest, and its last ledger.
async fn furthest(servers: Vec<Server>) -> Option<(Option<u32>, Server)> {
    let newest = |body: &str| State::parse(body.as_bytes()).map(|state| state.ledger);
    let all = answers(servers, Method::GET, ROOT_STATE_URL_PATH).map(|(server, body)| (newest(&body), server));
    all.collect::<Vec<_>>().await.into_iter().max()
}

/// The successful answers of these servers, as they arrive.
fn answers(servers: Vec<Server>, method: Method, path: &str) -> BoxStream<'static, (Server, String)> {
    let path = path.to_owned();
    let ask = move |server: Server| {
        let (method, path) = (method.clone(), path.clone());
        async move {
            let answer = request(method, (&server.0, server.1), &path, MAX_STATE_BYTES).await;
            answer.ok().map(|body| (server, body))
        }
    };
    let answers = stream::iter(servers).map(ask).buffer_unordered(AT_ONCE);
    answers.filter_map(std::future::ready).boxed()
}

/// Only these are asked for: a member must not be sent on to the next.
fn is_file_of_archive(path: &str) -> bool {
    let directories = ["history", "ledger", "transactions", "results", "scp", "bucket"];
    let mut parts = path.split('/').skip(1);
    let is_plain = |part: &str| {
        let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
        !part.starts_with('.') && part.bytes().all(is_letter)
    };
    parts.next().is_some_and(|first| directories.contains(&first)) && parts.all(is_plain)
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use futures::FutureExt as _;
    use jiff::Timestamp;
    use tower::ServiceExt as _;

    use super::*;
    use crate::peers::PeerRecord;
    use crate::util::http::ConnectionLimit;

    const FILE: &str = "/ledger/00/00/00/ledger-0000003f.xdr.gz";

    /// An archive on loopback that goes up to a ledger, and has `FILE` or not.
    async fn archive(newest: u32, has_file: bool) -> Server {
        let state = get(move || async move { format!("{{\"currentLedger\": {newest}}}") });
        let mut app = Router::new()
            .route(ROOT_STATE_URL_PATH, state)
            .route("/alive", get(|| async {}));
        if has_file {
            app = app.route(FILE, get(|| async { "content" }));
        }
        serve(app).await
    }

    async fn serve(app: Router) -> Server {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move { axum::serve(listener, app).await });
        ("127.0.0.1".to_owned(), port)
    }

    #[tokio::test]
    async fn each_file_comes_from_a_member_that_has_it() {
        let (old, new, empty) = (
            archive(63, true).await,
            archive(127, false).await,
            archive(0, false).await,
        );
        let all = || vec![empty.clone(), new.clone(), old.clone()];
        assert_eq!(find(all(), FILE).await, Some(old.clone()));
        assert_eq!(find(all(), ROOT_STATE_URL_PATH).await, Some(new.clone()));
        for other in ["/ledger/none", "/alive", "/ledger/../alive", "/peers/ledger/x", ""] {
            assert_eq!(find(all(), other).await, None, "{other}");
        }
    }

    #[tokio::test]
    async fn a_file_is_passed_on_with_its_length() {
        let member = archive(63, true).await;
        for (method, content) in [(Method::GET, "content"), (Method::HEAD, "")] {
            let (head, body) = answer(vec![member.clone()], method, FILE).await.into_parts();
            assert_eq!(
                (head.status, &head.headers["content-length"]),
                (StatusCode::OK, &7.into())
            );
            assert_eq!(axum::body::to_bytes(body, 100).await.unwrap(), content);
        }
    }

    #[tokio::test]
    async fn a_redirect_of_a_member_is_neither_followed_nor_passed_on() {
        let (host, port) = archive(63, true).await;
        let redirect = axum::response::Redirect::temporary(&format!("http://{host}:{port}{FILE}"));
        let member = serve(Router::new().route(FILE, get(|| async { redirect }).head(|| async {}))).await;
        let answer = answer(vec![member], Method::GET, FILE).await;
        assert_eq!(answer.status(), StatusCode::BAD_GATEWAY);
        assert_eq!(answer.headers().get("location"), None);
    }

    #[test]
    fn only_members_with_an_archive_and_a_valid_name_are_asked() {
        let record = |(name, history): (&str, Option<u16>)| PeerRecord {
            node: NodeId::new("stellar", name),
            port: 11625,
            address: None,
            since: Timestamp::UNIX_EPOCH,
            history,
        };
        let members = [
            ("a", Some(1)),
            ("b", Some(2)),
            ("c", Some(3)),
            ("d", None),
            ("e.org", Some(5)),
        ];
        let list = PeerList::new(Timestamp::UNIX_EPOCH, members.map(record).into());
        let expected = [
            ("c-0.c-headless.stellar.svc.x.", 3),
            ("a-0.a-headless.stellar.svc.x.", 1),
        ];
        assert_eq!(
            servers(&list, &NodeId::new("stellar", "b"), "x"),
            expected.map(|(host, port)| (host.to_owned(), port))
        );
    }

    #[tokio::test]
    async fn only_the_own_pod_is_sent_to_members() {
        let group = GroupArgs {
            node: None,
            peers: None,
            cluster_domain: None,
        };
        for (client, path, status) in [
            ("127.0.0.1", PEERS_ARCHIVE_PATH, 404),
            ("::1", PEERS_ARCHIVE_PATH, 404),
            ("::ffff:127.0.0.1", PEERS_ARCHIVE_PATH, 404),
            ("192.0.2.1", PEERS_ARCHIVE_PATH, 403),
            ("2001:db8::1", "/peers/ledger/x", 403),
            ("192.0.2.1", CHECKPOINT_PATH, 503),
        ] {
            let (permit, _) = ConnectionLimit::new(1, 1).take(client.parse().unwrap());
            let request = axum::http::Request::get(path).extension(permit).body(Body::empty());
            let answer = router(group.clone()).oneshot(request.unwrap()).await.unwrap();
            assert_eq!(answer.status(), status, "{client} {path}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn clients_share_one_check_also_if_the_first_hangs_up() {
        let published = Published::default();
        assert_eq!(published.clone().get(async { true }).now_or_never(), None);
        assert!(published.clone().get(async { false }).await);
        tokio::time::advance(CHECKPOINT_TTL).await;
        assert!(!published.get(async { false }).await);
    }
}
