//! One archive for those of all other members: each request is redirected to a present member that has the file.
//!
//! stellar-core reads its archives from its config, once, and picks one at random for each attempt. The members change,
//! and the archive of one that joined later or lost its volume has holes.

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Redirect, Response};
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use serde_json::Value;

use crate::core_config::archive_host;
use crate::peers::{NodeId, PeerList};
use crate::pod::own_group::OwnGroup;
use crate::util::http::client::request;

/// The file that says how far an archive goes (stellar-core, `HistoryArchiveState::wellKnownRemoteName`).
const STATE: &str = "/.well-known/stellar-history.json";

/// Most bytes of that file, which has some 6,000.
const LARGEST_STATE: usize = 64 * 1024;

/// Most members that are asked for one file, and how many at once.
const MOST_MEMBERS: usize = 32;
const AT_ONCE: usize = 4;

/// Host and port of an archive.
type Server = (String, u16);

/// The answer for a file of an archive, by its path with a leading slash.
pub(super) async fn answer(group: &OwnGroup, path: &str) -> Response {
    let servers = listed(group).await.unwrap_or_default();
    match find(servers, path).await {
        Some((host, port)) => Redirect::temporary(&format!("http://{host}:{port}{path}")).into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

/// Answers whether a member has published a checkpoint. Horizon and Stellar RPC begin with one.
pub(super) async fn checkpoint(group: &OwnGroup) -> (StatusCode, &'static str) {
    match furthest(listed(group).await.unwrap_or_default()).await {
        Some((Some(1..), _)) => (StatusCode::OK, "published\n"),
        _ => (
            StatusCode::SERVICE_UNAVAILABLE,
            "no member has published a checkpoint\n",
        ),
    }
}

async fn listed(group: &OwnGroup) -> Option<Vec<Server>> {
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
        STATE => furthest(servers).await.map(|(_, server)| server),
        _ if is_file_of_archive(path) => Some(answers(servers, Method::HEAD, path).next().await?.0),
        _ => None,
    }
}

/// The archive that goes furthest, and its last ledger.
async fn furthest(servers: Vec<Server>) -> Option<(Option<u64>, Server)> {
    let newest = |body: &str| serde_json::from_str::<Value>(body).ok()?["currentLedger"].as_u64();
    let all = answers(servers, Method::GET, STATE).map(|(server, body)| (newest(&body), server));
    all.collect::<Vec<_>>().await.into_iter().max()
}

/// The successful answers of these servers, as they arrive.
fn answers(servers: Vec<Server>, method: Method, path: &str) -> BoxStream<'static, (Server, String)> {
    let path = path.to_owned();
    let ask = move |server: Server| {
        let (method, path) = (method.clone(), path.clone());
        async move {
            let answer = request(method, (&server.0, server.1), &path, LARGEST_STATE).await;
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
    use axum::Router;
    use axum::routing::get;
    use jiff::Timestamp;

    use super::*;
    use crate::peers::PeerRecord;

    const FILE: &str = "/ledger/00/00/00/ledger-0000003f.xdr.gz";

    /// An archive on loopback that goes up to a ledger, and has `FILE` or not.
    async fn archive(newest: u32, has_file: bool) -> Server {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let state = get(move || async move { format!("{{\"currentLedger\": {newest}}}") });
        let mut app = Router::new().route(STATE, state).route("/alive", get(|| async {}));
        if has_file {
            app = app.route(FILE, get(|| async { "content" }));
        }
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
        assert_eq!(find(all(), STATE).await, Some(new.clone()));
        for other in ["/ledger/none", "/alive", "/ledger/../alive", "/peers/ledger/x", ""] {
            assert_eq!(find(all(), other).await, None, "{other}");
        }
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
}
