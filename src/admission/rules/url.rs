//! Validates the URLs that Horizon and RPC nodes connect to, such as `stellarCoreUrl`.

use axum::http::Uri;

/// Returns an error message unless `text` is a valid `http` or `https` URL.
pub(crate) fn problem(text: &str) -> Option<String> {
    let has_stray_characters = text.contains(|c: char| c.is_whitespace() || c.is_control() || "\"'<>`".contains(c));
    if !has_stray_characters && text.parse::<Uri>().is_ok_and(|url| is_http_url(&url)) {
        return None;
    }

    Some(format!(
        "{text:?} is not the URL of an HTTP server: use a URL such as http://core.stellar.svc:11626"
    ))
}

fn is_http_url(url: &Uri) -> bool {
    if !matches!(url.scheme_str(), Some("http" | "https")) {
        return false;
    }
    let Some(authority) = url.authority() else {
        return false;
    };

    let host = authority.host();
    // `port_u16` is also `None` for an invalid port, as in `core:` or `core:99999`.
    let after_host = authority.as_str().rsplit_once(host).map_or("", |(_, rest)| rest);
    let has_valid_port = after_host.is_empty() || authority.port_u16().is_some_and(|port| port > 0);
    !host.is_empty() && has_valid_port
}

#[cfg(test)]
mod tests {
    use super::problem;

    #[test]
    fn valid_http_url_has_no_problem() {
        for url in [
            "http://core:11626",
            "https://a.b/c?d=e",
            "http://[::1]:80/",
            "http://10.0.0.1",
            "HTTP://core",
        ] {
            assert_eq!(problem(url), None, "{url}");
        }
    }

    #[test]
    fn invalid_http_url_gets_a_message_with_an_example() {
        for url in [
            "core:11626",
            "ftp://core",
            "http://",
            "http:///x",
            "http://a b",
            "http://core:99999",
            "http://core:",
            "http://:80",
            "http://core:0",
            "http://a:b:80",
            "http://[[::",
            "http://[::1]80",
            "//core",
            "",
        ] {
            let message = problem(url).expect(url);

            assert!(message.contains("use a URL such as"), "{url}: {message}");
        }
    }
}
