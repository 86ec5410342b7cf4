//! Chooses the proxy for an API server as kubectl does, and connects through it.

use std::net::IpAddr;

use axum::http::Uri;
use hyper_rustls::MaybeHttpsStream;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use kube::Config;
use kube::client::ConfigExt as _;
use tokio::net::TcpStream;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Service, ServiceExt as _};

/// A connection that leads to the API server. It has TLS of its own only with an `https` proxy.
type Stream = MaybeHttpsStream<TokioIo<TcpStream>>;
type Connector = BoxCloneSyncService<Uri, Stream, BoxError>;

#[derive(Debug, thiserror::Error)]
#[error("no connection through the proxy {proxy}: check the kubeconfig's proxy-url, or HTTPS_PROXY and NO_PROXY")]
struct ProxyError {
    proxy: Uri,
    source: BoxError,
}

/// The proxy that the environment names for a server (Go's `golang.org/x/net/http/httpproxy`).
pub(super) fn from_environment(server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<Uri> {
    let given = |name: &str| variable(name).filter(|value| !value.is_empty());
    let either = |name: &str| given(name).or_else(|| given(&name.to_ascii_lowercase()));
    let proxy = either(if server.scheme_str() == Some("http") {
        "HTTP_PROXY"
    } else {
        "HTTPS_PROXY"
    })?;
    let is_direct = is_exempt(server, &either("NO_PROXY").unwrap_or_default());
    proxy.parse().ok().filter(|_| !is_direct)
}

fn is_exempt(server: &Uri, no_proxy: &str) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    if host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback()) {
        return true;
    }
    // Unlike Go, the matcher knows no port, no `*.`, and no `*` for an address, and lets `.a.org` match `a.org`.
    let (port, below) = (format!(":{}", port_of(server)), format!(".{host}"));
    let entries = no_proxy
        .split(',')
        .map(str::trim)
        .map(|entry| match entry.strip_suffix(&port).unwrap_or(entry) {
            "*" => host,
            entry if entry.starts_with("*.") => &entry[1..],
            entry => entry.trim_matches(['[', ']']),
        });
    let entries: Vec<&str> = entries.filter(|entry| !entry.eq_ignore_ascii_case(&below)).collect();
    let matcher = Matcher::builder().all("any-proxy").no(entries.join(",")).build();
    matcher.intercept(server).is_none()
}

/// Connects with `tcp`, through the proxy of the config if it has one.
pub(super) fn connector(config: &Config, tcp: HttpConnector) -> kube::Result<Connector> {
    let direct = boxed(tcp.clone().map_response(Stream::Http));
    let Some(url) = &config.proxy_url else {
        return Ok(direct);
    };
    let unsupported = || kube::Error::ProxyProtocolUnsupported {
        proxy_url: Box::new(endpoint(url)),
    };
    let matcher = Matcher::builder().all(url.to_string()).build();
    let proxy = matcher.intercept(&config.cluster_url).ok_or_else(unsupported)?;
    let through = match proxy.uri().scheme_str() {
        Some("http") => tunnel(&proxy, direct),
        Some("https") => tunnel(&proxy, boxed(config.rustls_https_connector_with_connector(tcp)?)),
        Some("socks5" | "socks5h") => socks(&proxy, tcp),
        _ => return Err(unsupported()),
    };
    let proxy = endpoint(proxy.uri());
    let through = through.map_request(|server: Uri| endpoint(&server));
    Ok(boxed(through.map_err(|source| ProxyError { proxy, source })))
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

/// A URL without its password, and with its port: the connectors do not know the default of each scheme.
fn endpoint(url: &Uri) -> Uri {
    let (scheme, host) = (url.scheme_str().unwrap_or("http"), url.host().unwrap_or_default());
    format!("{scheme}://{host}:{}", port_of(url))
        .parse()
        .unwrap_or_default()
}

fn port_of(url: &Uri) -> u16 {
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
    fn loopback_and_no_proxy_exempt_a_server() {
        for (server, no_proxy, exempt) in [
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
            assert_eq!(is_exempt(&server, no_proxy), exempt, "{server} with {no_proxy}");
        }
    }

    #[test]
    fn the_scheme_of_the_server_selects_the_variable() {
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
