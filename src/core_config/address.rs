//! Validates and normalises peer addresses, following stellar-core's `PeerBareAddress::resolve`.
//!
//! stellar-core matches `^(?:(\d{1,3}\.\d{1,3}\.\d{1,3}\.\d{1,3})|([[:alnum:].-]+))(?:\:(\d{1,5}))?$`: a host name
//! or an IPv4 address, and an optional port. It does not accept IPv6 literals.

use crate::crd::default_peer_port;

/// Returns an error message if stellar-core cannot dial the address.
pub(super) fn problem(address: &str) -> Option<String> {
    let (host, port) = split_host_port(address);
    if port.is_some_and(|port| port.contains(':')) {
        return Some(format!(
            "{address:?} is an IPv6 address, which stellar-core cannot read: use host:port with a host name or an IPv4 \
             address"
        ));
    }

    let is_valid_host = !host.is_empty()
        && host
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'));
    if !is_valid_host {
        return Some(format!(
            "{address:?} is not an address: use host or host:port, where the host consists of letters, digits, '.' and \
             '-'"
        ));
    }

    let looks_like_ipv4 = host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if looks_like_ipv4 && host.parse::<std::net::Ipv4Addr>().is_err() {
        return Some(format!(
            "{address:?} is not an IPv4 address: use four numbers from 0 to 255, such as 10.0.0.7"
        ));
    }

    if port.is_some_and(|port| parse_port(port).is_none()) {
        return Some(format!(
            "the port in {address:?} is not a port number: use a number from 1 to 65535"
        ));
    }

    None
}

fn split_host_port(address: &str) -> (&str, Option<&str>) {
    match address.split_once(':') {
        Some((host, port)) => (host, Some(port)),
        None => (address, None),
    }
}

fn parse_port(text: &str) -> Option<u16> {
    if text.len() > 5 || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    text.parse().ok().filter(|port| *port != 0)
}

/// Returns the host and port in a form for comparison: lower case, no trailing dot, and the default port filled in.
pub(super) fn normal_form(address: &str) -> (String, u16) {
    let (host, port) = address.split_once(':').unwrap_or((address, ""));
    (
        host.trim_end_matches('.').to_ascii_lowercase(),
        parse_port(port).unwrap_or_else(default_peer_port),
    )
}

/// Appends a dot to a host name to make it absolute. For a relative name, a pod's resolver also tries each search
/// domain, and stellar-core waits for that.
pub(super) fn to_absolute(address: &str) -> String {
    let (host, port) = split_host_port(address);
    let is_relative_name = host.parse::<std::net::Ipv4Addr>().is_err() && !host.ends_with('.');
    let dot = if is_relative_name { "." } else { "" };
    match port {
        Some(port) => format!("{host}{dot}:{port}"),
        None => format!("{host}{dot}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_stellar_core_reads_them() {
        for good in [
            "10.244.0.2:11625",
            "10.244.0.2",
            "core-testnet1.stellar.org",
            "validator-1-0.validator-1-headless.stellar.svc.cluster.local:11625",
            "validator-1-0.validator-1-headless.stellar.svc.cluster.local.:11625",
            "core-testnet1.stellar.org.",
            "localhost:1",
            "h:65535",
            "h:00080",
        ] {
            assert_eq!(problem(good), None, "{good}");
        }
        for bad in [
            "",
            ":11625",
            "h:",
            "h:0",
            "h:65536",
            "h:123456",
            "h:+80",
            "fd00::1",
            "[fd00::1]:11625",
            "10.0.0.300",
            "10.0.0.7.:11625",
            "10.0.0",
            "a_b",
            "a b",
            "a/b",
            "tcp://a:1",
            "ä.example",
            "h:1:2",
        ] {
            assert!(problem(bad).is_some(), "{bad}");
        }
    }

    #[test]
    fn two_spellings_of_one_address_are_one() {
        assert_eq!(normal_form("Host.Example."), normal_form("host.example:11625"));
        assert_ne!(normal_form("host.example:11626"), normal_form("host.example"));
    }

    #[test]
    fn a_name_is_made_absolute_and_an_address_stays() {
        for (address, made) in [
            (
                "a-0.a-headless.n.svc.cluster.local:11625",
                "a-0.a-headless.n.svc.cluster.local.:11625",
            ),
            ("core.example", "core.example."),
            ("core.example.:1", "core.example.:1"),
            ("10.0.0.7:11625", "10.0.0.7:11625"),
            ("10.0.0.7", "10.0.0.7"),
        ] {
            assert_eq!(to_absolute(address), made);
            assert_eq!(problem(made), None);
            assert_eq!(normal_form(address), normal_form(made));
        }
    }
}
