//! Maps request paths to servers as stellar/quickstart does, and rewrites the responses that contain friendbot's URL.
//!
//! The paths are those of `common/nginx/etc/conf.d` and `local/nginx/etc/conf.d` in stellar/quickstart, SDF's
//! all-in-one development image. *Friendbot* is the service that funds test accounts.

use std::net::IpAddr;

use axum::http::Method;
use axum::http::uri::Authority;
use serde_json::Value;

use crate::core_config::pod_paths::PEERS_ARCHIVE_PATH;

const RPC: &str = "/rpc";
/// quickstart keeps this path for older clients.
const OLD_RPC: &str = "/soroban/rpc";
const FRIENDBOT: &str = "/friendbot";
const ARCHIVE: &str = "/archive";

/// A server that requests can be routed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
pub(super) enum Server {
    Horizon,
    #[strum(to_string = "RPC")]
    Rpc,
    #[strum(to_string = "friendbot")]
    Friendbot,
    /// The `history` sidecar of Horizon or RPC. It merges the archives of all validators, each of which may have gaps.
    #[strum(to_string = "archive")]
    Archive,
}

/// The paths that the command prints at start-up.
pub(super) const ADVERTISED: [(&str, Server); 4] = [
    ("", Server::Horizon),
    (RPC, Server::Rpc),
    (FRIENDBOT, Server::Friendbot),
    (ARCHIVE, Server::Archive),
];

/// Returns the server that handles `path`, and the path to request from that server.
pub(super) fn route(path: &str) -> (Server, String) {
    if strip_route(path, RPC).is_some() || strip_route(path, OLD_RPC).is_some() {
        return (Server::Rpc, "/".to_owned());
    }

    // Horizon also handles this path, but would redirect it to a fixed port.
    if strip_route(path, FRIENDBOT).is_some() {
        return (Server::Friendbot, "/".to_owned());
    }

    if let Some(file) = strip_route(path, ARCHIVE) {
        // stellar-cli appends a slash even if the URL already ends with one.
        let file = file.trim_start_matches('/');
        return (Server::Archive, format!("{PEERS_ARCHIVE_PATH}/{file}"));
    }

    (Server::Horizon, path.to_owned())
}

/// Strips `prefix` from `path` if it matches whole path segments.
fn strip_route<'a>(path: &'a str, prefix: &str) -> Option<&'a str> {
    path.strip_prefix(prefix)
        .filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns `true` for an IP address, and for `localhost` and its subdomains, which RFC 6761 reserves.
///
/// Any other name could belong to a web page that has pointed it at the loopback address (DNS rebinding).
pub(super) fn is_local(host: &Authority) -> bool {
    let name = host.host().to_ascii_lowercase();
    let is_address = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let is_localhost = name.rsplit('.').next() == Some("localhost");
    let has_user_info = host.as_str().contains('@');

    !has_user_info && (is_address || is_localhost)
}

/// A kind of response that contains friendbot's URL. The cluster cannot know the local port, so the proxy fills it in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Advertisement {
    /// The result of RPC's `getNetwork`, which the SDKs and stellar-cli call.
    GetNetwork,
    /// The links in Horizon's root document.
    Root,
}

impl Advertisement {
    /// Returns `None` if the response to this request needs no rewriting.
    pub(super) fn for_request(server: Server, method: &Method, path: &str, body: &[u8]) -> Option<Self> {
        match server {
            Server::Horizon if method == Method::GET && path == "/" => Some(Self::Root),
            Server::Rpc if calls_get_network(body) => Some(Self::GetNetwork),
            _ => None,
        }
    }

    /// Returns the response with friendbot's URL pointing at `host`, or `None` if it contains no such URL.
    pub(super) fn rewrite(self, host: &Authority, response: &[u8]) -> Option<String> {
        let (pointer, query_template) = match self {
            Self::GetNetwork => ("/result/friendbotUrl", ""),
            Self::Root => ("/_links/friendbot/href", "{?addr}"),
        };

        let mut response = serde_json::from_slice(response).ok()?;
        let mut is_changed = false;
        for item in batch_items(&mut response) {
            if let Some(url) = item.pointer_mut(pointer) {
                *url = format!("http://{host}{FRIENDBOT}{query_template}").into();
                is_changed = true;
            }
        }

        if is_changed { Some(response.to_string()) } else { None }
    }
}

fn calls_get_network(body: &[u8]) -> bool {
    let Ok(mut request) = serde_json::from_slice(body) else {
        return false;
    };
    batch_items(&mut request)
        .iter()
        .any(|call| call["method"] == "getNetwork")
}

/// Returns the items of a JSON-RPC batch. A single message counts as a batch of one.
fn batch_items(message: &mut Value) -> &mut [Value] {
    match message {
        Value::Array(items) => items,
        single => std::slice::from_mut(single),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn route_maps_quickstart_paths_to_their_servers() {
        for (path, (server, server_path)) in [
            ("/", (Server::Horizon, "/")),
            ("/accounts/G/payments", (Server::Horizon, "/accounts/G/payments")),
            ("/archive/bucket/1", (Server::Archive, "/peers/bucket/1")),
            ("/archive//bucket/1", (Server::Archive, "/peers/bucket/1")),
            ("/rpcs", (Server::Horizon, "/rpcs")),
            ("/rpc", (Server::Rpc, "/")),
            ("/rpc/", (Server::Rpc, "/")),
            ("/soroban/rpc", (Server::Rpc, "/")),
            ("/friendbot", (Server::Friendbot, "/")),
            ("/friendbot/", (Server::Friendbot, "/")),
        ] {
            assert_eq!(route(path), (server, server_path.to_owned()), "{path}");
        }
    }

    #[test]
    fn is_local_accepts_only_loopback_hosts() {
        for (host, expected) in [
            ("localhost:8000", true),
            ("LocalHost", true),
            ("app.localhost:1", true),
            ("127.0.0.1:8000", true),
            ("[::1]:8000", true),
            ("example.org:8000", false),
            ("localhost.example.org", false),
            ("127.0.0.1.example.org", false),
            ("notlocalhost", false),
            ("example.org@localhost", false),
        ] {
            assert_eq!(is_local(&host.parse().unwrap()), expected, "{host}");
        }
    }

    #[test]
    fn rewrite_changes_only_the_friendbot_url() {
        let rewrite = |body: &str| Advertisement::GetNetwork.rewrite(&"localhost:1".parse().unwrap(), body.as_bytes());
        let batch = r#"[{"result":{"friendbotUrl":"URL"}},{"id":18446744073709551615}]"#;

        assert_eq!(
            rewrite(batch),
            Some(batch.replace("URL", "http://localhost:1/friendbot"))
        );
        for other in [r#"{"result":{"passphrase":"A b"}}"#, r#"{"error":{}}"#, "<html>", ""] {
            assert_eq!(rewrite(other), None, "{other}");
        }
    }
}
