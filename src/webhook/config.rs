//! The webhook's flags and the values derived from them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use axum::http::Uri;
use clap::Args;
use jiff::SignedDuration;

use crate::labels;
use crate::tls::plan::Policy;
use crate::tls::store::Store;
use crate::tls::upkeep::Source;
use crate::util::durations::{duration, lifetime};

/// Flags of the admission webhook.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Webhook, certificates and probes")]
pub struct WebhookConfig {
    /// Address that the webhook listens on; port 0 picks a free port.
    #[arg(long, env = "WEBHOOK_LISTEN", default_value = "[::]:9443")]
    pub webhook_listen: SocketAddr,
    /// Address at which the API server calls the webhook, if not through its Service, such as `https://HOST:PORT`.
    #[arg(long, env = "WEBHOOK_URL", value_parser = url)]
    pub webhook_url: Option<Uri>,
    /// Name of the webhook's Service, in the operator's namespace.
    #[arg(long, env = "WEBHOOK_SERVICE", default_value = labels::DEFAULT_WEBHOOK_SERVICE)]
    pub webhook_service: String,
    /// Name of the MutatingWebhookConfiguration and ValidatingWebhookConfiguration whose caBundle the operator keeps up
    /// to date.
    #[arg(long, env = "WEBHOOK_CONFIGURATION", default_value = labels::DEFAULT_WEBHOOK_CONFIGURATION)]
    pub webhook_configuration: String,
    /// Name of the Secret, in the operator's namespace, with the certificate that all replicas share.
    #[arg(long, env = "CERTIFICATE_SECRET", default_value = labels::DEFAULT_CERTIFICATE_SECRET)]
    pub certificate_secret: String,
    /// File with an externally renewed certificate chain, used instead of the Secret.
    #[arg(long, env = "TLS_CERT_FILE", requires = "tls_key_file")]
    pub tls_cert_file: Option<PathBuf>,
    /// File with the private key for --tls-cert-file.
    #[arg(long, env = "TLS_KEY_FILE", requires = "tls_cert_file")]
    pub tls_key_file: Option<PathBuf>,
    /// File with the CA certificates to write to caBundle. If --tls-cert-file is set without this flag, the operator
    /// does not change caBundle.
    #[arg(long, env = "TLS_CA_FILE", requires = "tls_cert_file")]
    pub tls_ca_file: Option<PathBuf>,
    /// Lifetime of the webhook's certificate, which is renewed after two thirds of this time.
    #[arg(long, env = "CERTIFICATE_LIFETIME", default_value = "90d", value_parser = lifetime)]
    pub certificate_lifetime: SignedDuration,
    /// Lifetime of the webhook's CA; the operator creates the next CA after two thirds of this time.
    #[arg(long, env = "CA_LIFETIME", default_value = "730d", value_parser = lifetime)]
    pub ca_lifetime: SignedDuration,
    /// Address of /healthz and /readyz; port 0 picks a free port.
    #[arg(long, env = "PROBE_LISTEN", default_value = "[::]:8080")]
    pub probe_listen: SocketAddr,
    /// How long the webhook keeps serving after a shutdown signal, so that API servers can switch to another replica.
    #[arg(long, env = "DRAIN_TIME", default_value = "10s", value_parser = duration)]
    pub drain_time: Duration,
}

impl WebhookConfig {
    /// Returns the names and lifetimes for the certificates that the operator issues.
    pub fn policy(&self, namespace: &str) -> Policy {
        Policy {
            names: self.names(namespace),
            leaf_lifetime: self.certificate_lifetime,
            ca_lifetime: self.ca_lifetime,
            // `settle` is how long a new CA must be in `caBundle` before it signs a certificate. API servers watch
            // the webhook configuration, and normally see the new CA within a second or so. A short-lived CA waits
            // for only a small part of its lifetime.
            settle: SignedDuration::from_secs(30).min(self.ca_lifetime / 12),
        }
    }

    /// Returns the certificate files if both are configured, and otherwise the given Secret.
    pub fn certificate_source(&self, secret: Store) -> Source {
        match (&self.tls_cert_file, &self.tls_key_file) {
            (Some(cert), Some(key)) => Source::Files {
                cert: cert.clone(),
                key: key.clone(),
                ca: self.tls_ca_file.clone(),
            },
            _ => Source::Secret(Box::new(secret)),
        }
    }

    /// Returns the minimum interval between checks of the certificate. It shrinks for very short lifetimes.
    pub fn interval(&self) -> Duration {
        let shortest_lifetime = self.certificate_lifetime.min(self.ca_lifetime).unsigned_abs();
        (shortest_lifetime / 40).clamp(Duration::from_millis(100), Duration::from_secs(3))
    }

    /// Returns the names and addresses by which the API server may call the webhook.
    fn names(&self, namespace: &str) -> BTreeSet<String> {
        let service = &self.webhook_service;
        let mut names = BTreeSet::from([
            service.clone(),
            format!("{service}.{namespace}"),
            format!("{service}.{namespace}.svc"),
            format!("{service}.{namespace}.svc.cluster.local"),
        ]);

        if let Some(host) = self.webhook_url.as_ref().and_then(Uri::host) {
            names.insert(host.trim_matches(['[', ']']).to_owned());
        }
        if self.webhook_listen.ip().is_loopback() {
            names.extend([self.webhook_listen.ip().to_string(), "localhost".to_owned()]);
        }
        names
    }
}

fn url(text: &str) -> Result<Uri, String> {
    let url: Uri = text
        .parse()
        .map_err(|error| format!("{error}: use the form https://HOST[:PORT]"))?;
    if url.scheme_str() != Some("https") || url.host().is_none_or(str::is_empty) {
        return Err("use the form https://HOST[:PORT], because API servers call webhooks over HTTPS only".to_owned());
    }
    Ok(url)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Flags {
        #[command(flatten)]
        webhook: WebhookConfig,
    }

    fn parse(flags: &[&str]) -> Result<WebhookConfig, String> {
        let flags = Flags::try_parse_from([&["webhook"], flags].concat());
        flags.map(|flags| flags.webhook).map_err(|error| error.to_string())
    }

    #[test]
    fn certificate_names_include_service_url_host_and_loopback() {
        let service_names = ["w", "w.ns", "w.ns.svc", "w.ns.svc.cluster.local"];
        let assert_extra_names = |flags: &[&str], extra: &[&str]| {
            let config = parse(&[&["--webhook-service", "w"], flags].concat()).unwrap();
            let expected = service_names
                .iter()
                .chain(extra)
                .map(|name| (*name).to_owned())
                .collect();
            assert_eq!(config.policy("ns").names, expected, "{flags:?}");
        };

        assert_extra_names(&[], &[]);
        assert_extra_names(
            &["--webhook-url", "https://webhook.example.org:9443"],
            &["webhook.example.org"],
        );
        assert_extra_names(&["--webhook-url", "https://10.0.0.7/"], &["10.0.0.7"]);
        assert_extra_names(&["--webhook-url", "https://[fd00::7]:443"], &["fd00::7"]);
        assert_extra_names(&["--webhook-listen", "127.0.0.1:0"], &["127.0.0.1", "localhost"]);
    }

    #[test]
    fn certificate_lifetime_needs_a_unit_and_must_be_within_bounds() {
        let lifetime =
            |text: &str| parse(&[&format!("--certificate-lifetime={text}")]).map(|config| config.certificate_lifetime);

        assert_eq!(lifetime("90d").unwrap(), SignedDuration::from_hours(24 * 90));
        assert_eq!(lifetime("6s").unwrap(), SignedDuration::from_secs(6));

        for (text, message) in [
            ("2s", "between 3 s"),
            ("-1d", "between 3 s"),
            ("200y", ""),
            ("90", "90d, 12h or 30s"),
        ] {
            let error = lifetime(text).unwrap_err();
            assert!(
                error.contains("--certificate-lifetime") && error.contains(message),
                "{text}: {error}"
            );
        }
    }

    #[test]
    fn invalid_or_incomplete_flags_are_rejected() {
        for (flags, message) in [
            (&["--webhook-url", "http://example.org"][..], "https://HOST"),
            (&["--webhook-url", "example.org"], "https://HOST"),
            (&["--tls-cert-file", "a"], "--tls-key-file"),
            (&["--tls-key-file", "a"], "--tls-cert-file"),
            (&["--tls-ca-file", "a"], "--tls-cert-file"),
            (&["--drain-time=-1s"], "is not a duration"),
        ] {
            let error = parse(flags).unwrap_err();
            assert!(error.contains(message), "{flags:?}: {error}");
        }
    }

    #[test]
    fn check_interval_is_shorter_for_short_lived_certificates() {
        let interval = |lifetime| parse(&["--certificate-lifetime", lifetime]).unwrap().interval();
        assert_eq!(interval("90d"), Duration::from_secs(3));
        assert_eq!(interval("6s"), Duration::from_millis(150));
    }
}
