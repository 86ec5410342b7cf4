//! Builds the S3 client for a backup from environment variables, which a pod gets from the backup's Secret.
//!
//! object_store panics on its first request if a value is not valid in a URL or a header. Every value is therefore
//! validated here first, which also lets the error name the variable to fix.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::Uri;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::{Certificate, ClientOptions, RetryConfig};

use super::listing::CheckingConnector;
use crate::pod_messages::backup::REGION_ENV;

/// The variable with additional certificate authorities, in PEM format.
const CERTIFICATES_ENV: &str = "CA_CERTIFICATES";
const KEY_ID_ENV: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY_ENV: &str = "AWS_SECRET_ACCESS_KEY";
/// Variables that are read directly by this program's libraries.
const LIBRARY_VARIABLES: [&str; 7] = [
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "RUST_LOG",
];
/// The time limit for uploading one part of a file, and for a stall in a download.
const READ_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_URL_BYTES: usize = 2048;

/// A variable is invalid. The error never quotes the value, which may be secret.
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

fn invalid_certificates() -> SettingError {
    invalid(CERTIFICATES_ENV, "use complete certificates in PEM format")
}

/// Variables by name. Values are trimmed, and a variable with an empty value counts as unset.
pub(crate) struct Settings(BTreeMap<String, String>);

impl Settings {
    pub(crate) fn new(variables: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> Self {
        let mut variables: BTreeMap<_, _> = variables
            .into_iter()
            .map(|(name, value)| (trim(name.as_ref()), trim(value.as_ref())))
            .collect();
        variables.retain(|_, value| !value.is_empty());

        // EKS sets `AWS_REGION` to the cluster's region, so the Secret's region is passed under another name.
        if let Some(region) = variables.remove(REGION_ENV) {
            variables.insert("AWS_REGION".to_owned(), region);
        }
        Self(variables)
    }

    pub(crate) fn from_env() -> Self {
        let variables = std::env::vars_os().map(|(name, value)| {
            (
                name.to_string_lossy().into_owned(),
                value.to_string_lossy().into_owned(),
            )
        });
        Self::new(variables)
    }

    /// Uses the certificate authorities of `other` if none are set here.
    ///
    /// Settings from an env file need this, because such a file cannot contain a multi-line PEM value.
    pub(crate) fn with_fallback_certificates(mut self, mut other: Self) -> Self {
        if let Some((key, pem)) = other.0.remove_entry(CERTIFICATES_ENV) {
            self.0.entry(key).or_insert(pem);
        }
        self
    }

    /// Returns the names of the variables that have no effect.
    pub(crate) fn unused_variables(&self) -> impl Iterator<Item = &str> {
        self.0
            .keys()
            .map(String::as_str)
            .filter(|name| !is_known_variable(name))
    }

    /// Returns `true` if the settings have an access key, or the variables needed to assume a role.
    pub(crate) fn has_credentials(&self) -> bool {
        let sources: [&[&str]; 4] = [
            &[KEY_ID_ENV],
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

    /// Validates the settings and builds a client, without sending a request.
    pub(crate) fn client(&self, bucket: &str) -> Result<AmazonS3, SettingError> {
        for (name, key, value) in self.s3_variables() {
            validate(key, value).map_err(|fix| invalid(name, fix))?;
        }
        for (given, other) in [(KEY_ID_ENV, SECRET_KEY_ENV), (SECRET_KEY_ENV, KEY_ID_ENV)] {
            if self.0.contains_key(given) && !self.0.contains_key(other) {
                return Err(invalid(
                    other,
                    "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither",
                ));
            }
        }

        // The `check` command also gets here, possibly in a program that has not installed a crypto provider.
        crate::tls::provider::install();

        let base = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_http_connector(CheckingConnector)
            .with_client_options(self.client_options().ok_or_else(invalid_certificates)?)
            .with_retry(RetryConfig {
                max_retries: 3,
                ..RetryConfig::default()
            });
        let mut builder = base.clone();
        for (_, key, value) in self.s3_variables() {
            builder = builder.with_config(key, value);
        }

        // The builder's own error is not used, because it quotes the value and does not name the variable. If no
        // `AWS_…` variable is to blame, the certificates are the only other variable that the builder was given.
        builder.build().map_err(|_| match self.find_rejected_variable(base) {
            Some(name) => invalid(name, "remove the variable, or use a value listed in docs/backup.md"),
            None => invalid_certificates(),
        })
    }

    /// Adds the variables one by one until the builder fails. Returns `None` if no variable is to blame.
    fn find_rejected_variable(&self, base: AmazonS3Builder) -> Option<&str> {
        // The builder rejects half of an access key, so placeholders stand in until both variables have been added.
        let mut builder = base.with_access_key_id("id").with_secret_access_key("secret");
        // If the builder already fails here, none of the variables is the cause.
        builder.clone().build().ok()?;

        // In reverse order, AWS_SERVER_SIDE_ENCRYPTION comes after the AWS_SSE_… variables that it depends on.
        for (name, key, value) in self.s3_variables().rev() {
            builder = builder.with_config(key, value);
            if builder.clone().build().is_err() {
                return Some(name);
            }
        }
        None
    }

    /// Returns the name, config key and value of each variable that configures the client, sorted by name.
    fn s3_variables(&self) -> impl DoubleEndedIterator<Item = (&str, Key, &str)> {
        self.0
            .iter()
            .filter_map(|(name, value)| Some((name.as_str(), s3_config_key(name)?, value.as_str())))
    }

    /// Returns the HTTP options, or `None` if the user's certificates are invalid.
    fn client_options(&self) -> Option<ClientOptions> {
        let mut roots = Vec::new();
        if let Some(pem) = self.0.get(CERTIFICATES_ENV) {
            roots = Certificate::from_pem_bundle(pem.as_bytes()).ok()?;
            if roots.is_empty() {
                return None;
            }
        }
        let public_roots = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter();
        roots.extend(public_roots.filter_map(|root| Certificate::from_der(root).ok()));

        // Allowing HTTP affects only endpoints that explicitly begin with http://.
        let options = ClientOptions::new()
            .with_allow_http(true)
            .with_timeout_disabled()
            .with_read_timeout(READ_TIMEOUT);
        Some(roots.into_iter().fold(options, ClientOptions::with_root_certificate))
    }
}

/// Removes a byte order mark and surrounding whitespace.
fn trim(text: &str) -> String {
    text.trim_start_matches('\u{feff}').trim().to_owned()
}

fn is_known_variable(name: &str) -> bool {
    name == CERTIFICATES_ENV
        || s3_config_key(name).is_some()
        || LIBRARY_VARIABLES.contains(&name.to_ascii_uppercase().as_str())
}

/// Returns the config key that an `AWS_…` variable sets. The bucket and the HTTP options cannot be overridden.
fn s3_config_key(name: &str) -> Option<Key> {
    if !name.starts_with("AWS_") {
        return None;
    }

    match name.to_ascii_lowercase().parse().ok()? {
        Key::Bucket | Key::Client(_) => None,
        key => Some(key),
    }
}

/// Checks a value. The error tells the user how to fix it.
fn validate(key: Key, value: &str) -> Result<(), &'static str> {
    let (is_valid, fix) = match key {
        Key::Endpoint
        | Key::S3Endpoint
        | Key::StsEndpoint
        | Key::MetadataEndpoint
        | Key::ContainerCredentialsFullUri => (
            is_valid_url(value),
            "use https://HOST or http://HOST:PORT, without quotes or a password",
        ),
        Key::Region | Key::DefaultRegion => (
            is_valid_region(value),
            "use a region name such as eu-west-1, without quotes",
        ),
        // The secret is only hashed and never sent, and some stores allow any password.
        Key::SecretAccessKey => (
            !value.contains(char::is_control),
            "remove line breaks and control characters from the value",
        ),
        _ => (
            value.chars().all(|c| matches!(c, ' '..='~')) && !value.starts_with(['"', '\'']),
            "use a single line of ASCII, without quotes",
        ),
    };

    if is_valid { Ok(()) } else { Err(fix) }
}

fn is_valid_region(region: &str) -> bool {
    region.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        && is_valid_url(&format!("https://s3.{region}.amazonaws.com"))
}

/// Returns `true` for a plain HTTP or HTTPS URL that parses as both a `Uri` and a `Url`, as object_store requires.
fn is_valid_url(text: &str) -> bool {
    text.len() <= MAX_URL_BYTES
        && !text.contains(['@', '?', '#'])
        && text
            .parse::<Uri>()
            .is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
        && reqwest::Url::parse(text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns valid settings, except that `key` is set to `value`.
    fn settings_with(key: &str, value: &str) -> Settings {
        let endpoint = ("AWS_ENDPOINT_URL", "http://127.0.0.1:1");
        Settings::new([(KEY_ID_ENV, "id"), (SECRET_KEY_ENV, "secret"), endpoint, (key, value)])
    }

    #[test]
    fn invalid_setting_error_names_the_key_but_hides_the_value() {
        for (key, value) in [
            ("AWS_ENDPOINT_URL", "hidden:9000"),
            ("AWS_ENDPOINT_URL", "\"http://hidden\""),
            ("AWS_ENDPOINT_URL", "http://hidden:99999"),
            ("AWS_ENDPOINT_URL", "http://a:hidden@localhost"),
            ("AWS_ENDPOINT_URL_S3", "http://hidden/a b"),
            ("AWS_REGION", "hidden # comment"),
            (KEY_ID_ENV, "hidden\nline"),
            (KEY_ID_ENV, " "),
            (SECRET_KEY_ENV, "hidden\nline"),
            ("AWS_SESSION_TOKEN", "hidden\u{7f}"),
            ("AWS_CONDITIONAL_PUT", "hidden"),
            ("AWS_CHECKSUM_ALGORITHM", "hidden"),
            (CERTIFICATES_ENV, "hidden"),
            (
                CERTIFICATES_ENV,
                "-----BEGIN CERTIFICATE-----\nhiddenAA\n-----END CERTIFICATE-----",
            ),
        ] {
            let error = settings_with(key, value).client("bucket").expect_err(value);
            assert_eq!(error.key, key, "{value}");
            assert!(!error.to_string().contains("hidden"), "{error}");
        }
    }

    #[test]
    fn whitespace_and_byte_order_mark_are_trimmed() {
        for (key, value) in [
            ("AWS_ENDPOINT_URL", "http://[::1]:1/"),
            (KEY_ID_ENV, "id"),
            ("AWS_REGION", "auto"),
        ] {
            let settings = settings_with(key, &format!("\u{feff} {value}\t\r\n"));
            assert_eq!(settings.0[key], value, "{key}");
            settings.client("bucket").unwrap();
        }
    }

    #[test]
    fn region_from_the_secret_overrides_the_clusters_region() {
        let settings = Settings::new([(REGION_ENV, "eu-west-1"), ("AWS_REGION", "us-east-2")]);
        assert_eq!(settings.0["AWS_REGION"], "eu-west-1");
    }
}
