//! Reads kubeconfig files by kubectl's rules.
//!
//! kube's loader refuses files that kubectl accepts, and its errors quote lines that may contain a token. This loader
//! treats an empty value as absent, parses only the entries of the selected context, and quotes no credential.

use std::path::{Path, PathBuf};

use axum::http::Uri;
use kube::Config;
use kube::config::{AuthInfo, Cluster, Context, ExecAuthCluster, KubeconfigError};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_saphyr::DuplicateKeyPolicy;

use super::proxy;
use crate::util::yaml;

/// The fields whose value is a path, which is relative to the kubeconfig.
const PATH_FIELDS: [&str; 4] = ["certificate-authority", "client-certificate", "client-key", "tokenFile"];

const PLUGIN_EXTENSION: &str = "client.authentication.k8s.io/exec";

#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error(transparent)]
    Read(#[from] KubeconfigError),
    #[error("the kubeconfig {file} is not valid YAML: check line {line}")]
    Syntax { file: PathBuf, line: u64 },
    #[error("the kubeconfig has no current-context: use --context, or `kubectl config use-context`")]
    NoCurrentContext,
    #[error("the kubeconfig has no {kind} named {name:?}")]
    NoEntry { kind: &'static str, name: String },
    #[error("the kubeconfig's {kind} {name:?} has no valid {field}")]
    Field {
        kind: &'static str,
        name: String,
        field: String,
    },
    #[error(
        "the kubeconfig's cluster {0:?} has both a certificate-authority and insecure-skip-tls-verify, with which the \
         authority would not be checked: remove one of them"
    )]
    UncheckedAuthority(String),
}

impl LoadError {
    /// Returns `true` if the kubeconfig selects no cluster, as opposed to one that cannot be used.
    pub(super) fn is_empty_config(&self) -> bool {
        match self {
            Self::NoCurrentContext => true,
            Self::Field { kind, field, .. } => *kind == "context" && field == "cluster",
            _ => false,
        }
    }
}

/// Returns the files in `KUBECONFIG`, or else `~/.kube/config`. Files that do not exist are skipped.
pub(super) fn default_files() -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = match std::env::var_os("KUBECONFIG") {
        Some(list) if !list.is_empty() => std::env::split_paths(&list).collect(),
        _ => Vec::from_iter(std::env::home_dir().map(|home| home.join(".kube/config"))),
    };
    files.retain(|file| file.try_exists().unwrap_or(true));
    files
}

/// Loads a context, by default the current context. If several files define an entry, the first file wins.
pub(super) fn load(files: &[PathBuf], context: Option<&str>) -> Result<Config, LoadError> {
    let mut documents = Vec::new();
    for file in files {
        documents.extend(read_file(file)?);
    }

    let current_context = documents
        .iter()
        .find_map(|document| document["current-context"].as_str());
    let name = context.or(current_context).ok_or(LoadError::NoCurrentContext)?;
    let context: Context = parse_entry(&documents, "context", name)?;
    let cluster: Cluster = parse_entry(&documents, "cluster", &context.cluster)?;
    let mut config = cluster_config(&context.cluster, &cluster)?;

    if let Some(user) = &context.user {
        config.auth_info = match parse_entry(&documents, "user", user) {
            Err(LoadError::NoEntry { .. }) => AuthInfo::default(),
            result => result?,
        };
    }
    if config.cluster_url.scheme_str() == Some("http") {
        config.auth_info = without_credentials(config.auth_info);
    }
    if let Some(plugin) = &mut config.auth_info.exec
        && plugin.provide_cluster_info
    {
        plugin.cluster = Some(ExecAuthCluster::try_from(&cluster)?);
    }

    if let Some(namespace) = context.namespace {
        config.default_namespace = namespace;
    }
    Ok(config)
}

/// Keeps only whom the user impersonates, which `kubectl proxy` passes on. No credential is sent in the clear.
fn without_credentials(user: AuthInfo) -> AuthInfo {
    AuthInfo {
        impersonate: user.impersonate,
        impersonate_uid: user.impersonate_uid,
        impersonate_groups: user.impersonate_groups,
        impersonate_user_extra: user.impersonate_user_extra,
        ..AuthInfo::default()
    }
}

fn read_file(file: &Path) -> Result<Vec<Value>, LoadError> {
    let bytes = std::fs::read(file).map_err(|error| KubeconfigError::ReadConfig(error, file.to_owned()))?;
    // A byte order mark selects UTF-16, which PowerShell writes.
    let (text, ..) = encoding_rs::UTF_8.decode(&bytes);

    let options = serde_saphyr::options! { duplicate_keys: DuplicateKeyPolicy::LastWins };
    let mut documents: Vec<Value> = yaml::from_documents(&text, options).map_err(|error| LoadError::Syntax {
        file: file.to_owned(),
        line: error.location().map_or(1, |location| location.line()),
    })?;

    let directory = file.parent().unwrap_or(file);
    for document in &mut documents {
        normalise(document, directory);
    }
    Ok(documents)
}

/// Removes empty fields, joins wrapped base64, and resolves paths against the kubeconfig's directory.
fn normalise(value: &mut Value, directory: &Path) {
    if let Value::Array(items) = value {
        for item in items {
            normalise(item, directory);
        }
    }
    let Value::Object(fields) = value else { return };

    fields.retain(|_, value| !(value.is_null() || value == ""));
    for (name, value) in fields {
        // Extensions belong to other programs. Only that of a login plugin is used, and passed on unchanged.
        if let ("extensions", Value::Array(extensions)) = (name.as_str(), &mut *value) {
            extensions.retain(|entry| entry["name"] == PLUGIN_EXTENSION && entry.get("extension").is_some());
            continue;
        }
        let Value::String(text) = value else {
            normalise(value, directory);
            continue;
        };

        // A command without a slash is looked up in `PATH`.
        let is_path = PATH_FIELDS.contains(&name.as_str()) || (name == "command" && text.contains('/'));
        if is_path {
            *text = directory.join(&text).to_string_lossy().into_owned();
        } else if name.ends_with("-data") {
            text.retain(|c| !c.is_ascii_whitespace());
        }
    }
}

/// Parses the named `context`, `cluster` or `user`.
fn parse_entry<T: DeserializeOwned>(documents: &[Value], kind: &'static str, name: &str) -> Result<T, LoadError> {
    let list = format!("{kind}s");
    let mut entries = documents
        .iter()
        .filter_map(|document| document[&list].as_array())
        .flatten();
    let entry = entries.find(|entry| entry["name"] == name);

    let name = name.to_owned();
    let Some(fields) = entry.and_then(|entry| entry.get(kind)) else {
        return Err(LoadError::NoEntry { kind, name });
    };
    // serde's message would quote the value.
    serde_path_to_error::deserialize(fields).map_err(|error| {
        let field = match error.path().iter().next() {
            Some(_) => error.path().to_string(),
            None if kind == "context" => "cluster".to_owned(),
            None => "settings".to_owned(),
        };
        LoadError::Field { kind, name, field }
    })
}

fn cluster_config(name: &str, cluster: &Cluster) -> Result<Config, LoadError> {
    let invalid = |field: &str| LoadError::Field {
        kind: "cluster",
        name: name.to_owned(),
        field: field.to_owned(),
    };

    let mut config = Config::new(server_url(cluster).ok_or_else(|| invalid("server"))?);
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify == Some(true);
    config.tls_server_name.clone_from(&cluster.tls_server_name);
    config.proxy_url = match &cluster.proxy_url {
        Some(url) => Some(url.parse().map_err(|_| invalid("proxy-url"))?),
        None => proxy::from_environment(&config.cluster_url, |name| std::env::var(name).ok()),
    };

    // This conversion reads the authority from its file or from base64.
    if let Some(pem) = ExecAuthCluster::try_from(cluster)?.certificate_authority_data {
        let certificates = CertificateDer::pem_slice_iter(&pem).flatten();
        let certificates: Vec<Vec<u8>> = certificates.map(|certificate| certificate.to_vec()).collect();
        if certificates.is_empty() {
            return Err(invalid("certificate-authority"));
        }
        if config.accept_invalid_certs {
            return Err(LoadError::UncheckedAuthority(name.to_owned()));
        }
        config.root_cert = Some(certificates);
    }
    Ok(config)
}

/// Parses the server's URL. Without a scheme, a cluster with TLS settings gets `https`, and any other gets `http`.
fn server_url(cluster: &Cluster) -> Option<Uri> {
    let server = cluster.server.as_deref()?.trim();
    let has_tls_settings = cluster.certificate_authority.is_some()
        || cluster.certificate_authority_data.is_some()
        || cluster.insecure_skip_tls_verify == Some(true);

    let url: Uri = match (server.contains("://"), has_tls_settings) {
        (true, _) => server.parse().ok()?,
        (false, true) => format!("https://{server}").parse().ok()?,
        (false, false) => format!("http://{server}").parse().ok()?,
    };
    let is_usable = matches!(url.scheme_str(), Some("http" | "https")) && url.host() != Some("");
    is_usable.then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_kubeconfig_that_selects_no_cluster_counts_as_empty() {
        let context =
            |fields: &str| format!("current-context: x\ncontexts: [{{ name: x, context: {{ {fields} }} }}]\n");
        let bad_server = context("cluster: c") + "clusters: [{ name: c, cluster: { server: /api } }]";

        for (case, text, is_empty) in [
            ("empty file", String::new(), true),
            ("only preferences", "preferences: {}".to_owned(), true),
            ("only a namespace", context("namespace: a"), true),
            ("syntax error", "users: [".to_owned(), false),
            ("unknown context", "current-context: x".to_owned(), false),
            ("unknown cluster", context("cluster: c"), false),
            ("invalid server", bad_server, false),
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, text).unwrap();

            let error = load(&[file.path().to_owned()], None).unwrap_err();

            assert_eq!(error.is_empty_config(), is_empty, "{case}: {error}");
        }
    }
}
