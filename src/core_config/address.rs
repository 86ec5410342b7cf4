//! Validates and normalises peer addresses, following stellar-core's `PeerBareAddress::resolve`.
//!
//! stellar-core matches `^(?:(\d{1,3}\.\d{1,3}\.\d{1,3}\.\d{1,3})|([[:alnum:].-]+))(?:\:(\d{1,5}))?$`: a host name
//! or an IPv4 address, and an optional port. It does not accept IPv6 literals.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

use crate::crd::default_peer_port;

/// An address that stellar-core cannot dial. Its message is built only if it is shown.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct BadAddress<'a> {
    address: &'a str,
    mistake: Mistake,
}

#[derive(Debug, PartialEq, Eq)]
enum Mistake {
    Syntax,
    Ipv4,
    Port,
}

pub(super) fn problem(address: &str) -> Option<BadAddress<'_>> {
    let mistake = find_mistake(address)?;
    Some(BadAddress { address, mistake })
}

impl fmt::Display for BadAddress<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = self.address;
        match self.mistake {
            // Two common mistakes deserve better advice than the syntax of one address.
            _ if is_list(address) => {
                write!(
                    f,
                    "{address:?} contains several addresses: list each peer separately, with one address per entry"
                )
            }
            _ if is_ipv6(address) => write!(
                f,
                "{address:?} is an IPv6 address, which stellar-core cannot read: use host:port with a host name or an \
                 IPv4 address"
            ),
            Mistake::Syntax => write!(
                f,
                "{address:?} is not an address: use host or host:port, where the host consists of letters, digits, '.' \
                 and '-'"
            ),
            Mistake::Ipv4 => {
                write!(
                    f,
                    "{address:?} is not an IPv4 address: use four numbers from 0 to 255, such as 10.0.0.7"
                )
            }
            Mistake::Port => write!(
                f,
                "the port in {address:?} is not a port number: use a number from 1 to 65535"
            ),
        }
    }
}

impl From<BadAddress<'_>> for String {
    fn from(bad_address: BadAddress<'_>) -> Self {
        bad_address.to_string()
    }
}

/// Returns `true` for several addresses in one string. `host 11625` is not a list, because a number is no address.
fn is_list(text: &str) -> bool {
    let parts = text.split(|character: char| character.is_whitespace() || matches!(character, ',' | ';' | '|'));
    let mut addresses =
        parts.filter(|part| part.contains(|character: char| character.is_alphabetic() || character == '.'));
    addresses.nth(1).is_some()
}

/// Returns `true` for an IPv6 address, with or without brackets, a zone and a port.
fn is_ipv6(address: &str) -> bool {
    let host = address
        .trim_start_matches('[')
        .split([']', '%'])
        .next()
        .unwrap_or_default();
    let without_port = host.rsplit_once(':').map_or(host, |(host, _)| host);
    [host, without_port].iter().any(|host| host.parse::<Ipv6Addr>().is_ok())
}

fn find_mistake(address: &str) -> Option<Mistake> {
    let (host, port) = split_host_port(address);

    let is_valid_host = !host.is_empty()
        && host
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'));
    if !is_valid_host || port.is_some_and(|port| port.contains([':', '/'])) {
        return Some(Mistake::Syntax);
    }

    let looks_like_ipv4 = host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if looks_like_ipv4 && host.parse::<Ipv4Addr>().is_err() {
        return Some(Mistake::Ipv4);
    }

    if port.is_some_and(|port| parse_port(port).is_none()) {
        return Some(Mistake::Port);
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
    let is_relative_name = host.parse::<Ipv4Addr>().is_err() && !host.ends_with('.');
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
    fn hostname_or_ipv4_address_with_optional_port_is_valid() {
        for address in [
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
            assert_eq!(problem(address), None, "{address}");
        }
    }

    #[test]
    fn address_with_malformed_host_or_port_is_invalid() {
        for address in [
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
            assert!(problem(address).is_some(), "{address}");
        }
    }

    #[test]
    fn problem_names_the_mistake_in_an_invalid_address() {
        let list = "list each peer separately";
        let ipv6 = "IPv6";
        let syntax = "use host or host:port";

        for (case, address, expected) in [
            ("comma", "a.example:11625,b.example:11625", list),
            ("comma and space", "a.example:11625, b.example:11625", list),
            ("comma without ports", "a,b", list),
            ("one port", "a:11625,b", list),
            ("space", "10.0.0.1:11625 10.0.0.2:11625", list),
            ("semicolon", "a:1;b:2", list),
            ("line break", "a:1\nb:2\n", list),
            ("bar", "a:1|b:2", list),
            ("array in a string", r#"["a:1", "b:2"]"#, list),
            ("bare IPv6", "fd00::1", ipv6),
            ("IPv6 in brackets", "[fd00::1]:11625", ipv6),
            ("IPv6 with a port", "fd00::1:11625", ipv6),
            ("IPv6 with a zone", "[fe80::1%eth0]:11625", ipv6),
            ("URL with a port", "tcp://a.example:11625", syntax),
            ("URL", "https://a.example", syntax),
            ("two ports", "a.example:11625:11626", syntax),
            ("space before the port", "a.example 11625", syntax),
            ("trailing comma", "a.example:11625,", "not a port number"),
        ] {
            let message = problem(address).map_or_default(String::from);

            assert!(message.contains(expected), "{case}: {message}");
        }
    }

    #[test]
    fn normal_form_ignores_case_trailing_dot_and_default_port() {
        assert_eq!(normal_form("Host.Example."), normal_form("host.example:11625"));
        assert_ne!(normal_form("host.example:11626"), normal_form("host.example"));
    }

    #[test]
    fn to_absolute_adds_trailing_dot_to_hostnames_but_not_to_ips() {
        for (case, address, expected) in [
            (
                "name with a port",
                "a-0.a-headless.n.svc.cluster.local:11625",
                "a-0.a-headless.n.svc.cluster.local.:11625",
            ),
            ("name", "core.example", "core.example."),
            ("absolute name", "core.example.:1", "core.example.:1"),
            ("IP with a port", "10.0.0.7:11625", "10.0.0.7:11625"),
            ("IP", "10.0.0.7", "10.0.0.7"),
        ] {
            assert_eq!(to_absolute(address), expected, "{case}");
            assert_eq!(problem(expected), None, "{case}");
            assert_eq!(normal_form(address), normal_form(expected), "{case}");
        }
    }
}
