//! Converts between the formats of PostgreSQL connection settings (PostgreSQL docs, "Connection Strings").
//!
//! Secrets often contain a URI, while stellar-core takes `keyword=value` pairs and psql can read a service file.

use percent_encoding::percent_decode_str;

const SCHEMES: [&str; 2] = ["postgresql://", "postgres://"];

const SERVICE_HEADER: &str = "[core]\n";
/// The longest password that fits on a line of a service file in every libpq.
const MAX_SERVICE_PASSWORD_BYTES: usize = 240;

/// How the keywords of libpq 18 begin, and those of SOCI, through which stellar-core calls it.
const KEYWORD_PREFIXES: &str = "application_name authtype channel_binding client_encoding connect_timeout dbname \
    fallback_application_name gss host keepalives krbsrvname load_balance_hosts max_protocol_version \
    min_protocol_version oauth_ options passfile password port replication require scram_ service singlerow ssl \
    target_session_attrs tcp_user_timeout tty user";

/// The error for keywords that are not [well formed](is_well_formed).
pub(crate) const MALFORMED: &str = "the database's connection string cannot be read: write /, ? and @ in a URI's password \
    as %2F, %3F and %40, and put single quotes around a keyword's value that has a space";

/// Converts a connection URI to keywords, for example `postgresql://core@db` to `host=db user=core`.
///
/// The URI is split as by libpq's `conninfo_uri_parse_options`, which differs from other URI parsers. Returns `None` if
/// the input is not a URI, if a decoded value is not UTF-8, or if a part of the password would become another setting.
pub(crate) fn keywords(uri: &str) -> Option<String> {
    let rest = SCHEMES.iter().find_map(|scheme| uri.strip_prefix(scheme))?;

    if has_keywords(rest) {
        return None;
    }

    let (user_info, rest) = split_user_info(rest);
    let (user, password) = user_info.split_once(':').unwrap_or((user_info, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (addresses, database) = rest.split_once('/').unwrap_or((rest, ""));

    // An `@` that should have ended the password shows that a `/` or `?` has cut it short.
    let mut query_keywords = query.split('&').filter_map(|pair| pair.split('=').next());
    let has_user = !user_info.is_empty() || query_keywords.clone().any(|keyword| keyword == "user");
    let is_cut_by_slash = !has_user && addresses.contains(':') && database.contains('@');
    if is_cut_by_slash || query_keywords.any(|keyword| keyword.contains('@')) {
        return None;
    }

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
    let components = components.into_iter().filter(|(_, value)| !value.is_empty());
    let parameters = query.split('&').filter_map(|pair| pair.split_once('='));

    let mut pairs = Vec::new();
    for (keyword, value) in components.chain(parameters) {
        let keyword = percent_decode_str(keyword).decode_utf8().ok()?;
        let value = percent_decode_str(value).decode_utf8().ok()?;
        let (keyword, value) = match (&*keyword, &*value) {
            // JDBC's spelling, which libpq accepts only in a URI.
            ("ssl", "true") => ("sslmode", "require"),
            (keyword, value) => current_spelling(keyword, value),
        };
        pairs.push(format_pair(keyword, value));
    }
    Some(pairs.join(" "))
}

/// Recognises stellar-core's own format, which follows the scheme too: `postgresql://host=db user=core`.
fn has_keywords(text: &str) -> bool {
    let first_component = text.split([':', '/', '@', '?']).next().unwrap_or_default();
    // A user's name may contain a `=`.
    let has_password = split_user_info(text).0.contains(':') && !text.contains(char::is_whitespace);
    first_component.contains('=') && !has_password
}

/// Translates `requiressl` as libpq does. A service file may not have that keyword.
fn current_spelling<'a>(keyword: &'a str, value: &'a str) -> (&'a str, &'a str) {
    match keyword {
        "requiressl" if value.starts_with('1') => ("sslmode", "require"),
        "requiressl" => ("sslmode", "prefer"),
        _ => (keyword, value),
    }
}

/// Splits a URI without its scheme into the user with the password, and the rest.
///
/// A password may contain a `?`, but no `/`. libpq ends it at the first `@`. No host has an `@` in its name, so here
/// the password may contain that too.
fn split_user_info(uri: &str) -> (&str, &str) {
    let before_path = uri.split('/').next().unwrap_or_default();
    let Some(first_at) = before_path.find('@') else {
        return ("", uri);
    };

    let hosts = before_path[first_at..].split('?').next().unwrap_or_default();
    let last_at = first_at + hosts.rfind('@').unwrap_or_default();
    (&uri[..last_at], &uri[last_at + 1..])
}

/// Returns `false` if libpq would refuse the keywords with an error that may quote a part of the password.
pub(crate) fn is_well_formed(keywords: &str) -> bool {
    let Some(pairs) = parse_keywords(keywords) else {
        return false;
    };

    let has_valid_syntax = pairs.iter().all(|(keyword, value)| {
        let is_word = keyword.chars().all(|c| c.is_ascii_lowercase() || c == '_');
        is_word && (*keyword != "port" || value.chars().all(|c| c.is_ascii_digit() || c == ','))
    });

    // An unknown word after the password may be the rest of it. Elsewhere it may be a keyword of a newer libpq.
    let after_password = pairs.iter().skip_while(|(keyword, _)| *keyword != "password").nth(1);
    has_valid_syntax && after_password.is_none_or(|(keyword, _)| is_known(keyword))
}

fn is_known(keyword: &str) -> bool {
    KEYWORD_PREFIXES.split(' ').any(|prefix| keyword.starts_with(prefix))
}

/// Converts keywords to a service file that defines the service `core`. This keeps the password out of psql's
/// arguments.
///
/// libpq trims each line and limits its length, so the file omits a password that would not survive that. Returns
/// `None` if an `=` or a closing quote is missing. The keywords themselves are not checked.
pub(crate) fn service_file(keywords: &str) -> Option<String> {
    let fits = |password: &str| password.len() <= MAX_SERVICE_PASSWORD_BYTES && password.trim_ascii_end() == password;

    let mut pairs = parse_keywords(keywords)?;
    if value(keywords, "password").is_some_and(|password| !fits(&password)) {
        pairs.retain(|(keyword, _)| *keyword != "password");
    }

    // Reverse the order: for a repeated keyword, the last value wins in a string, but the first wins in a file.
    let pairs = pairs
        .iter()
        .rev()
        .map(|(keyword, value)| current_spelling(keyword, value));
    let lines: String = pairs.map(|(keyword, value)| format!("{keyword}={value}\n")).collect();
    Some(format!("{SERVICE_HEADER}{lines}"))
}

/// Returns the value of a keyword. As in libpq, the last one wins.
pub(crate) fn value(keywords: &str, wanted: &str) -> Option<String> {
    let pairs = parse_keywords(keywords)?;
    let mut pairs = pairs.iter().map(|(keyword, value)| current_spelling(keyword, value));
    let (_, value) = pairs.rfind(|(keyword, _)| *keyword == wanted)?;
    Some(value.to_owned())
}

fn parse_keywords(keywords: &str) -> Option<Vec<(&str, String)>> {
    let mut pairs = Vec::new();
    let mut rest = keywords.trim_ascii_start();

    while !rest.is_empty() {
        let (keyword, after_keyword) = rest.split_once('=')?;
        let (value, after_value) = parse_value(after_keyword.trim_ascii_start())?;
        pairs.push((keyword.trim_ascii_end(), value));
        rest = after_value.trim_ascii_start();
    }
    Some(pairs)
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
    let needs_quotes = value.is_empty() || value.contains(|c: char| c.is_whitespace() || "'\\".contains(c));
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
            ("requiressl=1", Some("sslmode=require\n")),
            ("password=old host=db password='new '", Some("host=db\n")),
            ("password='open", None),
            ("host=db core", None),
        ] {
            let expected = expected.map(|lines| format!("[core]\n{lines}"));
            assert_eq!(service_file(keywords), expected, "{keywords:?}");
        }
    }

    #[test]
    fn password_that_spills_into_another_setting_is_not_well_formed() {
        for (text, expected) in [
            ("host=a,b port=1,2 password='wal nut'", true),
            ("password=wal nut", false),
            ("password=wal nut host=db", false),
            ("password=wal nut=7", false),
            ("password=walnut sslmode=require", true),
            ("db/core?password=wal&nut=7", false),
            ("db:5432/d@e?user=core", true),
            ("core:wal%2Fnut@db/core", true),
            ("core:wal/nut@db/core", false),
            ("core:/walnut@db/core", false),
            ("core:123/nut@db/core?sslmode=require", false),
            ("core:123?wal/nut@db/core", false),
            ("core:wal@nu?t@db/core", false),
        ] {
            let converted = keywords(&format!("postgresql://{text}"));

            assert_eq!(is_well_formed(converted.as_deref().unwrap_or(text)), expected, "{text}");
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
            // libpq 15 reads these in the same way.
            (
                "postgresql://a:walnut?7@db/d",
                Some("host=db dbname=d user=a password=walnut?7"),
            ),
            ("postgresql://a:b#c=d&e:f@db", Some("host=db user=a password=b#c=d&e:f")),
            ("postgresql://a@db?ssl=true", Some("host=db user=a sslmode=require")),
            (
                "postgresql://db/a/b?requiressl=1",
                Some("host=db dbname=a/b sslmode=require"),
            ),
            ("postgresql://db?ssl%6dode=require&", Some("host=db sslmode=require")),
            (
                "postgresql://a@db?application_name=a@b",
                Some("host=db user=a application_name=a@b"),
            ),
            (
                "postgresql://a@db?user=&password=a/b@c",
                Some("host=db user=a user='' password=a/b@c"),
            ),
            ("postgresql://[::1],[::2]:2", Some("host=::1,::2 port=,2")),
            ("postgresql://%2Frun%2Fpg/d", Some("host=/run/pg dbname=d")),
            // libpq would look for the host `q@db`.
            ("postgresql://a:p@q@db", Some("host=db user=a password=p@q")),
            ("postgresql://db?requiressl=0", Some("host=db sslmode=prefer")),
            ("postgresql://a=b:c@db", Some("host=db user=a=b password=c")),
            ("postgresql://a@db:1/d@e", Some("host=db port=1 dbname=d@e user=a")),
            ("postgresql://db:1/d@e?user=a", Some("host=db port=1 dbname=d@e user=a")),
            ("postgresql://a:%ff@db/d", None),
            ("postgresql://dbname=core host=db user=core password=a", None),
            ("postgresql://dbname=core host=/run user=core password=a@b", None),
            ("sqlite3:///data/stellar.db", None),
        ] {
            assert_eq!(keywords(uri).as_deref(), expected, "{uri}");
        }
    }
}
