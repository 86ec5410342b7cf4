//! The variables of the backup's Secret, and the client that they configure.
//!
//! object_store panics at its first request if a value does not fit into a URL or a header, so each is checked here.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::Uri;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::{Certificate, ClientOptions, RetryConfig};

use super::listing::CheckingConnector;
use crate::ledger::backup::REGION_ENV;

/// The variable with further certificate authorities, in PEM.
const CERTIFICATES: &str = "CA_CERTIFICATES";
const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
/// Variables that the libraries of the program read by themselves.
const OF_LIBRARIES: [&str; 7] = [
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "RUST_LOG",
];
/// Time for the upload of one part, and the longest pause in a download.
const PATIENCE: Duration = Duration::from_secs(120);
/// Most bytes of a value that becomes part of a URL.
const LONGEST_ADDRESS: usize = 2048;

/// It does not quote the value.
#[derive(Debug, thiserror::Error)]
#[error("{key} is invalid: {fix}")]
pub(crate) struct SettingError {
    pub(crate) key: String,
    pub(crate) fix: &'static str,
}

fn invalid(key: &str, fix: &'static str) -> SettingError {
    let key = key.to_owned();
    SettingError { key, fix }
}

/// Variables without the blanks around their values. An empty one counts as absent.
pub(crate) struct Settings(BTreeMap<String, String>);

impl Settings {
    pub(crate) fn new(variables: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> Self {
        let trim = |text: &str| text.trim_start_matches('\u{feff}').trim().to_owned();
        let trimmed = variables
            .into_iter()
            .map(|(key, value)| (trim(key.as_ref()), trim(value.as_ref())));
        let mut all: BTreeMap<_, _> = trimmed.collect();
        all.retain(|_, value| !value.is_empty());
        if let Some(region) = all.remove(REGION_ENV) {
            all.insert("AWS_REGION".to_owned(), region);
        }
        Self(all)
    }

    pub(crate) fn from_env() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        Self::new(std::env::vars_os().map(|(key, value)| (text(key), text(value))))
    }

    /// Takes the certificate authorities of `other` unless it has its own. A PEM does not fit into an env file.
    pub(crate) fn with_fallback_certificates(mut self, mut other: Self) -> Self {
        if let Some((key, pem)) = other.0.remove_entry(CERTIFICATES) {
            self.0.entry(key).or_insert(pem);
        }
        self
    }

    /// The names of the variables that have no effect.
    pub(crate) fn unused_variables(&self) -> impl Iterator<Item = &str> {
        let is_read = |name: &str| {
            name == CERTIFICATES || key_of_store(name).is_some() || OF_LIBRARIES.contains(&&*name.to_ascii_uppercase())
        };
        self.0.keys().map(String::as_str).filter(move |name| !is_read(name))
    }

    /// Whether it has a key, or the variables of a role.
    pub(crate) fn has_credentials(&self) -> bool {
        let sources: [&[&str]; 4] = [
            &[KEY_ID],
            &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
            &[
                "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            ],
            &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
        ];
        sources
            .iter()
            .any(|keys| keys.iter().all(|key| self.0.contains_key(*key)))
    }

    /// Sends no request.
    pub(crate) fn client(&self, bucket: &str) -> Result<AmazonS3, SettingError> {
        for (name, key, value) in self.of_store() {
            check(key, value).map_err(|fix| invalid(name, fix))?;
        }
        for (given, other) in [(KEY_ID, SECRET_KEY), (SECRET_KEY, KEY_ID)] {
            if self.0.contains_key(given) && !self.0.contains_key(other) {
                return Err(invalid(other, "give both the ID of the key and its secret, or neither"));
            }
        }
        // `check` also runs in programs that have installed no provider.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let bad_certificates = || invalid(CERTIFICATES, "give whole certificates in PEM");
        let base = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_http_connector(CheckingConnector)
            .with_client_options(self.options().ok_or_else(bad_certificates)?)
            .with_retry(RetryConfig {
                max_retries: 3,
                ..RetryConfig::default()
            });
        let whole = self
            .of_store()
            .fold(base.clone(), |all, (_, key, value)| all.with_config(key, value));
        whole.build().map_err(|_| match self.first_refused(base) {
            Some(name) => invalid(name, "remove it, or give a value that docs/backup.md lists"),
            None => bad_certificates(),
        })
    }

    /// The builder's own error quotes the value, and names no variable. `None` if it fails without any.
    fn first_refused(&self, base: AmazonS3Builder) -> Option<&str> {
        let mut builder = base.with_access_key_id("id").with_secret_access_key("secret");
        builder.clone().build().ok()?;
        // Backwards, so that AWS_SERVER_SIDE_ENCRYPTION follows the AWS_SSE_… that it needs.
        self.of_store().rev().find_map(|(name, key, value)| {
            builder = builder.clone().with_config(key, value);
            builder.clone().build().is_err().then_some(name)
        })
    }

    fn of_store(&self) -> impl DoubleEndedIterator<Item = (&str, Key, &str)> {
        self.0
            .iter()
            .filter_map(|(name, value)| Some((name.as_str(), key_of_store(name)?, value.as_str())))
    }

    fn options(&self) -> Option<ClientOptions> {
        let mut roots = match self.0.get(CERTIFICATES) {
            Some(pem) => Certificate::from_pem_bundle(pem.as_bytes())
                .ok()
                .filter(|all| !all.is_empty())?,
            None => Vec::new(),
        };
        let public = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter();
        roots.extend(public.filter_map(|root| Certificate::from_der(root).ok()));
        // Only an endpoint that begins with http:// goes without TLS.
        let options = ClientOptions::new().with_allow_http(true);
        let options = options.with_timeout_disabled().with_read_timeout(PATIENCE);
        Some(roots.into_iter().fold(options, ClientOptions::with_root_certificate))
    }
}

fn key_of_store(name: &str) -> Option<Key> {
    let key = name.to_ascii_lowercase().parse().ok()?;
    (name.starts_with("AWS_") && !matches!(key, Key::Bucket | Key::Client(_))).then_some(key)
}

/// The error is the fix.
fn check(key: Key, value: &str) -> Result<(), &'static str> {
    let (is_valid, fix) = match key {
        Key::Endpoint
        | Key::S3Endpoint
        | Key::StsEndpoint
        | Key::MetadataEndpoint
        | Key::ContainerCredentialsFullUri => (
            is_address(value),
            "write https://HOST or http://HOST:PORT, without quotes or a password",
        ),
        Key::Region | Key::DefaultRegion => (
            value
                .chars()
                .all(|sign| sign.is_ascii_alphanumeric() || "-_.".contains(sign))
                && is_address(&format!("https://s3.{value}.amazonaws.com")),
            "write a name such as eu-west-1, without quotes",
        ),
        // It is only hashed, and some stores allow any password.
        Key::SecretAccessKey => (!value.contains(char::is_control), "write it on one line"),
        _ => (
            value.chars().all(|sign| matches!(sign, ' '..='~')) && !value.starts_with(['"', '\'']),
            "write it on one line of ASCII, without quotes",
        ),
    };
    is_valid.then_some(()).ok_or(fix)
}

/// object_store parses an address with both libraries.
fn is_address(text: &str) -> bool {
    let has_scheme = |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    text.len() <= LONGEST_ADDRESS
        && !text.contains(['@', '?', '#'])
        && text.parse().is_ok_and(has_scheme)
        && reqwest::Url::parse(text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(key: &str, value: &str) -> Settings {
        let endpoint = ("AWS_ENDPOINT_URL", "http://127.0.0.1:1");
        Settings::new([(KEY_ID, "id"), (SECRET_KEY, "secret"), endpoint, (key, value)])
    }

    #[test]
    fn a_wrong_value_is_named_by_its_key_and_not_quoted() {
        for (key, value) in [
            ("AWS_ENDPOINT_URL", "hidden:9000"),
            ("AWS_ENDPOINT_URL", "\"http://hidden\""),
            ("AWS_ENDPOINT_URL", "http://hidden:99999"),
            ("AWS_ENDPOINT_URL", "http://a:hidden@localhost"),
            ("AWS_ENDPOINT_URL_S3", "http://hidden/a b"),
            ("AWS_REGION", "hidden # comment"),
            (KEY_ID, "hidden\nline"),
            (KEY_ID, " "),
            (SECRET_KEY, "hidden\nline"),
            ("AWS_SESSION_TOKEN", "hidden\u{7f}"),
            ("AWS_CONDITIONAL_PUT", "hidden"),
            ("AWS_CHECKSUM_ALGORITHM", "hidden"),
            (CERTIFICATES, "hidden"),
            (
                CERTIFICATES,
                "-----BEGIN CERTIFICATE-----\nhiddenAA\n-----END CERTIFICATE-----",
            ),
        ] {
            let error = with(key, value).client("bucket").expect_err(value);
            assert_eq!(error.key, key, "{value}");
            assert!(!error.to_string().contains("hidden"), "{error}");
        }
    }

    #[test]
    fn blanks_and_line_ends_are_trimmed() {
        for (key, value) in [
            ("AWS_ENDPOINT_URL", "http://[::1]:1/"),
            (KEY_ID, "id"),
            ("AWS_REGION", "auto"),
        ] {
            let settings = with(key, &format!("\u{feff} {value}\t\r\n"));
            assert_eq!(settings.0[key], value);
            settings.client("bucket").unwrap();
        }
    }

    #[test]
    fn the_region_of_the_secret_beats_that_of_the_cluster() {
        let settings = Settings::new([(REGION_ENV, "eu-west-1"), ("AWS_REGION", "us-east-2")]);
        assert_eq!(settings.0["AWS_REGION"], "eu-west-1");
    }
}
