//! Connection strings of PostgreSQL (PostgreSQL docs, "Connection Strings").

use percent_encoding::percent_decode_str;

const SCHEMES: [&str; 2] = ["postgresql://", "postgres://"];

/// The keywords of a connection URI: `host=db user=core` for `postgresql://core@db`. `None` for a text in another form.
pub(crate) fn keywords(uri: &str) -> Option<String> {
    let rest = SCHEMES.iter().find_map(|scheme| uri.strip_prefix(scheme))?;
    // Keywords already, behind the scheme by which stellar-core chooses its driver.
    if rest
        .split([':', '/', '@', '?'])
        .next()
        .is_some_and(|first| first.contains('='))
    {
        return None;
    }
    let (rest, parameters) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (user, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = user.split_once(':').unwrap_or((user, ""));
    let (host, port): (Vec<&str>, Vec<&str>) = hosts.split(',').map(host_and_port).unzip();
    let port = if port.iter().all(|port| port.is_empty()) {
        String::new()
    } else {
        port.join(",")
    };
    let parts = [
        ("host", host.join(",").as_str()),
        ("port", &port),
        ("dbname", database),
        ("user", user),
        ("password", password),
    ]
    .map(|(keyword, value)| keyword_of(keyword, value));
    let parameters = parameters.split('&').filter_map(|pair| pair.split_once('='));
    let parameters = parameters.map(|(keyword, value)| keyword_of(keyword, value));
    let all: Option<Vec<String>> = parts.into_iter().chain(parameters).collect();
    Some(
        all?.into_iter()
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join(" "),
    )
}

/// The same keywords as the service `core` of a connection service file, which keeps the password out of psql's
/// arguments. `None` for a text that libpq refuses (`conninfo_parse`).
pub(crate) fn service_file(keywords: &str) -> Option<String> {
    let (mut file, mut rest) = ("[core]\n".to_owned(), keywords.trim_ascii_start());
    while !rest.is_empty() {
        let (keyword, after) = rest.split_once('=')?;
        let (value, after) = first_value(after.trim_ascii_start())?;
        // Of two equal keywords, the last one counts in a string, and the first one in a file.
        file.insert_str("[core]\n".len(), &format!("{}={value}\n", keyword.trim_ascii_end()));
        rest = after.trim_ascii_start();
    }
    Some(file)
}

/// The value with which a text begins, and the rest.
fn first_value(text: &str) -> Option<(String, &str)> {
    let quoted = text.strip_prefix('\'');
    let (mut value, mut letters) = (String::new(), quoted.unwrap_or(text).chars());
    loop {
        match (letters.next(), quoted.is_some()) {
            (Some('\\'), _) => value.extend(letters.next()),
            (Some('\''), true) | (Some(' ') | None, false) => return Some((value, letters.as_str())),
            (letter, _) => value.push(letter?),
        }
    }
}

fn host_and_port(text: &str) -> (&str, &str) {
    // An IPv6 address is in brackets.
    match text.strip_prefix('[').and_then(|text| text.split_once(']')) {
        Some((host, port)) => (host, port.strip_prefix(':').unwrap_or(port)),
        None => text.split_once(':').unwrap_or((text, "")),
    }
}

/// One keyword with its decoded value; empty without a value. `None` if the value is not UTF-8.
fn keyword_of(keyword: &str, value: &str) -> Option<String> {
    let value = percent_decode_str(value).decode_utf8().ok()?;
    if value.is_empty() {
        return Some(String::new());
    }
    let is_plain = !value.contains(|letter: char| letter.is_whitespace() || "'\\".contains(letter));
    Some(if is_plain {
        format!("{keyword}={value}")
    } else {
        format!("{keyword}='{}'", value.replace('\\', r"\\").replace('\'', r"\'"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keywords_become_a_service_file() {
        for (keywords, expected) in [
            ("", Some("")),
            ("dbname=a  host = db dbname=b", Some("dbname=b\nhost=db\ndbname=a\n")),
            (r"password='p= \'w' user=a\ b", Some("user=a b\npassword=p= 'w\n")),
            ("password='open", None),
            ("host=db core", None),
        ] {
            assert_eq!(service_file(keywords), expected.map(|lines| format!("[core]\n{lines}")));
        }
    }

    #[test]
    fn a_uri_becomes_keywords() {
        for (uri, expected) in [
            (
                // The key `uri` of a Secret of CloudNativePG.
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
