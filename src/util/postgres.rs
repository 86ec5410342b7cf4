//! Converts between the formats of PostgreSQL connection settings (PostgreSQL docs, "Connection Strings").
//!
//! Secrets often contain a URI, while stellar-core takes `keyword=value` pairs and psql can read a service file.

use percent_encoding::percent_decode_str;

const SCHEMES: [&str; 2] = ["postgresql://", "postgres://"];

const SERVICE_HEADER: &str = "[core]\n";

/// Converts a connection URI to keywords, for example `postgresql://core@db` to `host=db user=core`.
///
/// Returns `None` if the input is not a URI, or if a decoded value is not UTF-8.
pub(crate) fn keywords(uri: &str) -> Option<String> {
    let rest = SCHEMES.iter().find_map(|scheme| uri.strip_prefix(scheme))?;

    // stellar-core's own format starts with the scheme too, but is not a URI: `postgresql://host=db user=core`.
    let first_component = rest.split([':', '/', '@', '?']).next().unwrap_or_default();
    if first_component.contains('=') {
        return None;
    }

    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (user_info, addresses) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = user_info.split_once(':').unwrap_or((user_info, ""));

    let (hosts, ports): (Vec<&str>, Vec<&str>) = addresses.split(',').map(host_and_port).unzip();
    let host = hosts.join(",");
    let port = if ports.iter().all(|port| port.is_empty()) {
        String::new()
    } else {
        ports.join(",")
    };

    let components = [
        ("host", host.as_str()),
        ("port", &port),
        ("dbname", database),
        ("user", user),
        ("password", password),
    ];
    let parameters = query.split('&').filter_map(|pair| pair.split_once('='));

    let mut pairs = Vec::new();
    for (keyword, encoded) in components.into_iter().chain(parameters) {
        let value = percent_decode_str(encoded).decode_utf8().ok()?;
        if !value.is_empty() {
            pairs.push(format_pair(keyword, &value));
        }
    }
    Some(pairs.join(" "))
}

/// Converts keywords to a service file that defines the service `core`. This keeps the password out of psql's
/// arguments.
///
/// Returns `None` if an `=` or a closing quote is missing. The keywords themselves are not checked.
pub(crate) fn service_file(keywords: &str) -> Option<String> {
    let mut file = SERVICE_HEADER.to_owned();
    let mut rest = keywords.trim_ascii_start();

    while !rest.is_empty() {
        let (keyword, after_keyword) = rest.split_once('=')?;
        let (value, after_value) = parse_value(after_keyword.trim_ascii_start())?;
        rest = after_value.trim_ascii_start();

        // Reverse the order: for a repeated keyword, the last value wins in a string, but the first wins in a file.
        file.insert_str(SERVICE_HEADER.len(), &format!("{}={value}\n", keyword.trim_ascii_end()));
    }

    Some(file)
}

/// Parses one value, and returns it with the remaining input. Returns `None` if a quote is not closed.
fn parse_value(text: &str) -> Option<(String, &str)> {
    let is_quoted = text.starts_with('\'');
    let mut chars = text.strip_prefix('\'').unwrap_or(text).chars();

    let mut value = String::new();
    loop {
        match chars.next() {
            Some('\\') => value.extend(chars.next()),
            Some('\'') if is_quoted => break,
            Some(c) if c.is_ascii_whitespace() && !is_quoted => break,
            Some(c) => value.push(c),
            None if is_quoted => return None,
            None => break,
        }
    }
    Some((value, chars.as_str()))
}

fn host_and_port(text: &str) -> (&str, &str) {
    // An IPv6 address is in brackets.
    match text.strip_prefix('[').and_then(|text| text.split_once(']')) {
        Some((host, port)) => (host, port.strip_prefix(':').unwrap_or(port)),
        None => text.split_once(':').unwrap_or((text, "")),
    }
}

fn format_pair(keyword: &str, value: &str) -> String {
    let needs_quotes = value.contains(|c: char| c.is_whitespace() || "'\\".contains(c));
    if needs_quotes {
        format!("{keyword}='{}'", value.replace('\\', r"\\").replace('\'', r"\'"))
    } else {
        format!("{keyword}={value}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_keywords_convert_to_a_service_file() {
        for (keywords, expected) in [
            ("", Some("")),
            ("dbname=a  host = db dbname=b", Some("dbname=b\nhost=db\ndbname=a\n")),
            (r"password='p= \'w' user=a\ b", Some("user=a b\npassword=p= 'w\n")),
            ("host=db\tuser=a\r\ndbname=b\n", Some("dbname=b\nuser=a\nhost=db\n")),
            ("password='open", None),
            ("host=db core", None),
        ] {
            let expected = expected.map(|lines| format!("[core]\n{lines}"));
            assert_eq!(service_file(keywords), expected, "{keywords:?}");
        }
    }

    #[test]
    fn connection_uri_converts_to_keywords() {
        for (uri, expected) in [
            (
                // CloudNativePG writes this form to the key `uri` of its Secrets.
                "postgresql://app:hunter2@core-rw.stellar:5432/app",
                Some("host=core-rw.stellar port=5432 dbname=app user=app password=hunter2"),
            ),
            ("postgres://db", Some("host=db")),
            (
                "postgresql://a:p%40%20%27w@h1:1,h2:2/d?sslmode=require&connect_timeout=5",
                Some(r"host=h1,h2 port=1,2 dbname=d user=a password='p@ \'w' sslmode=require connect_timeout=5"),
            ),
            (
                "postgresql://a@[fd00::1]:5432/d",
                Some("host=fd00::1 port=5432 dbname=d user=a"),
            ),
            (
                "postgresql:///d?host=/run/postgresql",
                Some("dbname=d host=/run/postgresql"),
            ),
            ("postgresql://a:%ff@db/d", None),
            ("postgresql://dbname=core host=db user=core password=a", None),
            ("postgresql://dbname=core host=/run user=core password=a@b", None),
            ("sqlite3:///data/stellar.db", None),
        ] {
            assert_eq!(keywords(uri).as_deref(), expected, "{uri}");
        }
    }
}
