//! Chooses the proxy for an API server as kubectl does, and connects through it.

use std::net::IpAddr;

use axum::http::Uri;
use hyper_rustls::MaybeHttpsStream;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use kube::Config;
use tokio::net::TcpStream;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Service, ServiceExt as _};

use super::tls_settings::TlsSettings;

/// The transport to the API server. TLS at this level is for an `https` proxy; the API server's TLS runs on top of it.
type Stream = MaybeHttpsStream<TokioIo<TcpStream>>;
type Connector = BoxCloneSyncService<Uri, Stream, BoxError>;

#[derive(Debug, thiserror::Error)]
#[error("cannot connect through the proxy {proxy}: check the kubeconfig's proxy-url, or HTTPS_PROXY and NO_PROXY")]
struct ProxyError {
    proxy: Uri,
    source: BoxError,
}

/// Returns the proxy that the environment specifies for `server`, following Go's `golang.org/x/net/http/httpproxy`.
pub(super) fn from_environment(server: &Uri, get_env: impl Fn(&str) -> Option<String>) -> Option<Uri> {
    let variable = match server.scheme_str() {
        Some("http") => "HTTP_PROXY",
        _ => "HTTPS_PROXY",
    };
    let proxy = read_variable(variable, &get_env)?;

    let no_proxy = read_variable("NO_PROXY", &get_env).unwrap_or_default();
    if bypasses_proxy(server, &no_proxy) {
        return None;
    }

    proxy.parse().ok()
}

/// Reads a variable under its upper-case or lower-case name. An empty value counts as unset.
fn read_variable(name: &str, get_env: impl Fn(&str) -> Option<String>) -> Option<String> {
    let lower_case = name.to_ascii_lowercase();
    [name, &lower_case]
        .into_iter()
        .filter_map(get_env)
        .find(|value| !value.is_empty())
}

/// Returns `true` if `server` is a loopback host or matches an entry of `no_proxy`.
fn bypasses_proxy(server: &Uri, no_proxy: &str) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    if host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback()) {
        return true;
    }

    // Rewrite the entries that Go understands but hyper's matcher does not. `a.org:443` loses its port if that is the
    // server's port, and `*.a.org` becomes `.a.org`.
    let port_suffix = format!(":{}", port_or_default(server));
    let subdomains_only = format!(".{host}");
    let mut entries = Vec::new();
    for entry in no_proxy.split(',').map(str::trim) {
        let entry = match entry.strip_suffix(&port_suffix).unwrap_or(entry) {
            entry if entry.starts_with("*.") => &entry[1..],
            entry => entry.trim_matches(['[', ']']),
        };

        // In Go, `.a.org` matches only subdomains, but hyper also matches `a.org`. Drop the entry if that is the host.
        if !entry.eq_ignore_ascii_case(&subdomains_only) {
            entries.push(entry);
        }
    }

    // The matcher needs some proxy to intercept with. This placeholder is never contacted.
    let matcher = Matcher::builder().all("any-proxy").no(entries.join(",")).build_lossy();
    matcher.intercept(server).is_none()
}

/// Wraps `tcp` so that it connects through the configured proxy, if there is one.
pub(super) fn connector(config: &Config, tls: &TlsSettings, tcp: HttpConnector) -> kube::Result<Connector> {
    let direct = boxed(tcp.clone().map_response(Stream::Http));
    let Some(url) = &config.proxy_url else {
        return Ok(direct);
    };

    // The matcher is used only to parse the proxy's URL and credentials.
    let matcher = Matcher::builder().all(url.to_string()).build_lossy();
    let proxy = matcher
        .intercept(&config.cluster_url)
        .ok_or_else(|| unsupported_proxy(url))?;
    let proxied = match proxy.uri().scheme_str() {
        Some("http") => tunnel(&proxy, direct),
        Some("https") => tunnel(&proxy, boxed(tls.wrap(tcp))),
        Some("socks5" | "socks5h") => socks(&proxy, tcp),
        _ => return Err(unsupported_proxy(url)),
    };

    let proxy_endpoint = endpoint(proxy.uri());
    let proxied = proxied.map_request(|server: Uri| endpoint(&server));
    Ok(boxed(proxied.map_err(|source| ProxyError {
        proxy: proxy_endpoint,
        source,
    })))
}

fn unsupported_proxy(url: &Uri) -> kube::Error {
    kube::Error::ProxyProtocolUnsupported {
        proxy_url: Box::new(endpoint(url)),
    }
}

fn tunnel(proxy: &Intercept, to_proxy: Connector) -> Connector {
    let tunnel = Tunnel::new(endpoint(proxy.uri()), to_proxy);
    boxed(match proxy.basic_auth() {
        Some(header) => tunnel.with_auth(header.clone()),
        None => tunnel,
    })
}

fn socks(proxy: &Intercept, tcp: HttpConnector) -> Connector {
    let socks = SocksV5::new(endpoint(proxy.uri()), tcp.map_response(Stream::Http));
    boxed(match proxy.raw_auth() {
        Some((user, password)) => socks.with_auth(user.to_owned(), password.to_owned()),
        None => socks,
    })
}

fn boxed<S>(connector: S) -> Connector
where
    S: Service<Uri, Response = Stream, Error: Into<BoxError>, Future: Send> + Clone + Send + Sync + 'static,
{
    Connector::new(connector.map_err(Into::into))
}

/// Returns `scheme://host:port`, without credentials. The connectors do not know the default port of every scheme.
pub(super) fn endpoint(url: &Uri) -> Uri {
    let scheme = url.scheme_str().unwrap_or("http");
    let host = url.host().unwrap_or_default();
    format!("{scheme}://{host}:{}", port_or_default(url))
        .parse()
        .unwrap_or_default()
}

fn port_or_default(url: &Uri) -> u16 {
    url.port_u16().unwrap_or(match url.scheme_str() {
        Some("https") => 443,
        Some("socks5" | "socks5h") => 1080,
        _ => 80,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_is_bypassed_for_loopback_and_no_proxy_matches() {
        for (server, no_proxy, bypasses) in [
            ("localhost:6443", "", true),
            ("127.0.0.2", "", true),
            ("[::1]:6443", "", true),
            ("api.example.org", "", false),
            ("api.example.org", "a b,, EXAMPLE.org ,", true),
            ("api.example.org", "ample.org", false),
            ("api.example.org", ".example.org", true),
            ("api.example.org", "*.example.org", true),
            ("example.org", ".example.org,*.example.org", false),
            ("api.example.org", "example.org:443", true),
            ("api.example.org:6443", "example.org:443", false),
            ("192.0.2.1", "*", true),
            ("192.0.2.1", "192.0.2.0/24", true),
            ("192.0.2.1", "192.0.2.128/25", false),
            ("192.0.2.1:6443", "192.0.2.1:6443", true),
            ("[2001:db8::1]:6443", "[2001:db8::1]:6443", true),
        ] {
            let server = format!("https://{server}").parse().unwrap();
            assert_eq!(bypasses_proxy(&server, no_proxy), bypasses, "{server} with {no_proxy}");
        }
    }

    #[test]
    fn server_scheme_selects_the_proxy_environment_variable() {
        for (scheme, environment, proxy) in [
            ("https", "HTTPS_PROXY=a https_proxy=b", Some("a")),
            ("https", "HTTPS_PROXY= https_proxy=b", Some("b")),
            ("https", "HTTP_PROXY=a ALL_PROXY=b", None),
            ("https", "HTTPS_PROXY=a no_proxy=example.org", None),
            ("https", "HTTPS_PROXY=a NO_PROXY=a", Some("a")),
            ("http", "HTTPS_PROXY=a HTTP_PROXY=b", Some("b")),
        ] {
            let variable = |name: &str| {
                let mut pairs = environment.split(' ');
                pairs.find_map(|pair| Some(pair.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
            };
            let found = from_environment(&format!("{scheme}://example.org").parse().unwrap(), variable);
            assert_eq!(found.as_ref().and_then(Uri::host), proxy, "{environment}");
        }
    }
}
