//! Finds the host in an address, and tells whether it is the local machine.
//!
//! Archive commands run arbitrary programs, whose addresses are often not valid URLs. The parsing is therefore lenient.

use std::net::IpAddr;

/// The names for the loopback address in `/etc/hosts` of the common Linux distributions.
const LOCAL_NAMES: [&str; 5] = ["localhost", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback"];

/// Returns the host in `[SCHEME://][USER@]HOST[:PORT][/PATH]`, or in scp's `[USER@]HOST:PATH`.
pub(super) fn host_of(address: &str) -> Option<&str> {
    let without_scheme = address.split_once("://").map_or(address, |(_, rest)| rest);
    let authority = without_scheme.split(['/', '?', '#']).next()?;
    let host_and_port = authority.rsplit('@').next()?;

    let host = match host_and_port.find(']') {
        Some(end) => &host_and_port[..=end],
        None => host_and_port.split(':').next()?,
    };
    (!host.is_empty()).then_some(host)
}

/// Returns `true` if `host` refers to the local machine. For libpq, a leading `/` or `@` means a Unix socket.
pub(super) fn is_local(host: &str) -> bool {
    if host.is_empty() || host.starts_with(['/', '@']) {
        return true;
    }

    let without_zone = host.trim_matches(['[', ']']).split('%').next().unwrap_or_default();
    if let Ok(address) = without_zone.parse::<IpAddr>() {
        let address = address.to_canonical();
        return address.is_loopback() || address.is_unspecified();
    }
    if let Some(address) = parse_legacy_ipv4(host) {
        return address >> 24 == 127 || address == 0;
    }

    host.split('.')
        .any(|label| LOCAL_NAMES.iter().any(|name| label.eq_ignore_ascii_case(name)))
}

/// Parses the forms of `inet_aton`, which curl and the C library accept: `127.1`, `0177.0.0.1` or `0x7f000001`.
///
/// Each number but the last is one byte, and the last fills the remaining bytes.
fn parse_legacy_ipv4(host: &str) -> Option<u32> {
    let numbers: Vec<u32> = host.split('.').map(parse_c_number).collect::<Option<_>>()?;
    let (last, leading) = numbers.split_last()?;

    let mut bytes = last.to_be_bytes();
    for (index, number) in leading.iter().enumerate() {
        let byte = bytes[..3].get_mut(index).filter(|byte| **byte == 0)?;
        *byte = u8::try_from(*number).ok()?;
    }
    Some(u32::from_be_bytes(bytes))
}

fn parse_c_number(text: &str) -> Option<u32> {
    match text.strip_prefix("0x") {
        Some(digits) => u32::from_str_radix(digits, 16).ok(),
        None if text.starts_with('0') => u32::from_str_radix(text, 8).ok(),
        None => text.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_of_strips_scheme_user_port_and_path() {
        for (address, expected) in [
            ("a.example", Some("a.example")),
            ("a.example:80/path", Some("a.example")),
            ("https://me:secret@a.example?to=me@b.example", Some("a.example")),
            ("me@a.example:/srv", Some("a.example")),
            ("[::1]:80/path", Some("[::1]")),
            ("/srv/archive", None),
            ("", None),
        ] {
            assert_eq!(host_of(address), expected, "{address}");
        }
    }

    #[test]
    fn is_local_accepts_every_spelling_of_loopback() {
        for host in [
            "LocalHost.",
            "archive.localhost",
            "ip6-localhost",
            "127.8.0.1",
            "127.1",
            "0177.0.0.1",
            "0x7f000001",
            "2130706433",
            "0",
            "[::]",
            "[::1%25lo]",
            "[::ffff:127.0.0.1]",
        ] {
            assert!(is_local(host), "{host}");
        }
    }

    #[test]
    fn is_local_rejects_hosts_that_only_resemble_loopback() {
        for host in [
            "localhosting.example",
            "127.example",
            "127",
            "10.1",
            "127.0.0.0.1",
            "[fd00::1]",
        ] {
            assert!(!is_local(host), "{host}");
        }
    }
}
