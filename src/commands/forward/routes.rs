//! The paths of stellar/quickstart, and the two answers that tell a client where friendbot is. Pure.
//!
//! The paths are those of `common/nginx/etc/conf.d` and `local/nginx/etc/conf.d` in stellar/quickstart.

use std::net::IpAddr;

use axum::http::Method;
use axum::http::uri::Authority;
use serde_json::Value;

use crate::core_config::pod_paths::PEERS_ARCHIVE_PATH;

const RPC: &str = "/rpc";
/// quickstart keeps it for older clients.
const OLD_RPC: &str = "/soroban/rpc";
const FRIENDBOT: &str = "/friendbot";
const ARCHIVE: &str = "/archive";

/// What answers a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
pub(super) enum Server {
    Horizon,
    #[strum(to_string = "RPC")]
    Rpc,
    #[strum(to_string = "friendbot")]
    Friendbot,
    /// The `history` sidecar of Horizon or RPC. It joins the archives of all validators, each of which may have holes.
    #[strum(to_string = "archive")]
    Archive,
}

/// The paths that a user is told.
pub(super) const ADVERTISED: [(&str, Server); 4] = [
    ("", Server::Horizon),
    (RPC, Server::Rpc),
    (FRIENDBOT, Server::Friendbot),
    (ARCHIVE, Server::Archive),
];

/// The server of a path, and the path there. Horizon never sees `/friendbot`, which it would redirect to a fixed port.
pub(super) fn route(path: &str) -> (Server, String) {
    let below = |start: &str| {
        let rest = path.strip_prefix(start);
        rest.filter(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    if below(RPC).or_else(|| below(OLD_RPC)).is_some() {
        (Server::Rpc, "/".to_owned())
    } else if below(FRIENDBOT).is_some() {
        (Server::Friendbot, "/".to_owned())
    } else if let Some(file) = below(ARCHIVE) {
        // stellar-cli adds a slash also to a URL that ends with one.
        (
            Server::Archive,
            format!("{PEERS_ARCHIVE_PATH}/{}", file.trim_start_matches('/')),
        )
    } else {
        (Server::Horizon, path.to_owned())
    }
}

/// Whether no name server decides what this `Host` means. Otherwise a web page could point its own name at the
/// loopback (DNS rebinding). RFC 6761 reserves `localhost` and the names below it.
pub(super) fn is_local(host: &Authority) -> bool {
    let name = host.host().to_ascii_lowercase();
    let is_address = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    !host.as_str().contains('@') && (is_address || name.rsplit('.').next() == Some("localhost"))
}

/// An answer with the URL of friendbot. The cluster cannot know the local port, so the URL is replaced on its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Advertisement {
    /// RPC's `getNetwork`, which the SDKs and stellar-cli ask.
    GetNetwork,
    /// The links of Horizon's root.
    Root,
}

impl Advertisement {
    /// The one that this request asks for.
    pub(super) fn for_request(server: Server, method: &Method, path: &str, body: &[u8]) -> Option<Self> {
        match server {
            Server::Horizon => (method == Method::GET && path == "/").then_some(Self::Root),
            Server::Rpc => {
                let mut calls = serde_json::from_slice(body).ok()?;
                let is_asked = batch(&mut calls).iter().any(|call| call["method"] == "getNetwork");
                is_asked.then_some(Self::GetNetwork)
            }
            Server::Friendbot | Server::Archive => None,
        }
    }

    /// The answer with the friendbot at `host`; `None` if it names no friendbot.
    pub(super) fn rewrite(self, host: &Authority, answer: &[u8]) -> Option<String> {
        let (field, template) = match self {
            Self::GetNetwork => ("/result/friendbotUrl", ""),
            Self::Root => ("/_links/friendbot/href", "{?addr}"),
        };
        let mut answer = serde_json::from_slice(answer).ok()?;
        let mut is_changed = false;
        for url in batch(&mut answer).iter_mut().filter_map(|one| one.pointer_mut(field)) {
            *url = format!("http://{host}{FRIENDBOT}{template}").into();
            is_changed = true;
        }
        is_changed.then(|| answer.to_string())
    }
}

/// The calls or answers of a JSON-RPC message.
fn batch(message: &mut Value) -> &mut [Value] {
    match message {
        Value::Array(all) => all,
        one => std::slice::from_mut(one),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_paths_are_those_of_quickstart() {
        for (path, (server, there)) in [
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
            assert_eq!(route(path), (server, there.to_owned()), "{path}");
        }
    }

    #[test]
    fn a_name_that_others_control_is_not_local() {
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
    fn only_the_url_of_friendbot_changes() {
        let at = |answer: &str| Advertisement::GetNetwork.rewrite(&"localhost:1".parse().unwrap(), answer.as_bytes());
        let batch = r#"[{"result":{"friendbotUrl":"URL"}},{"id":18446744073709551615}]"#;
        assert_eq!(at(batch), Some(batch.replace("URL", "http://localhost:1/friendbot")));
        for other in [r#"{"result":{"passphrase":"A b"}}"#, r#"{"error":{}}"#, "<html>", ""] {
            assert_eq!(at(other), None, "{other}");
        }
    }
}
