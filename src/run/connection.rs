//! Selects the API server and namespace with the same flags and proxy rules as kubectl.
//!
//! This lets the program act as a kubectl plugin, as in `kubectl stellar-peers --context …`.

use std::path::PathBuf;

use kube::config::{InferConfigError, KubeConfigOptions, Kubeconfig, KubeconfigError};
use kube::{Client, Config};

use super::client::client;
use super::proxy;

/// Selects the API server and the namespace.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Cluster")]
pub struct Connection {
    /// The kubeconfig file to use instead of KUBECONFIG or ~/.kube/config
    #[arg(long)]
    kubeconfig: Option<PathBuf>,
    /// The kubeconfig context to use instead of the current context
    #[arg(long)]
    context: Option<String>,
    /// The namespace to use instead of the context's namespace
    #[arg(short, long)]
    namespace: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    #[error("no API server: set KUBECONFIG or --kubeconfig, or run in a pod with a service account")]
    Infer(#[source] Box<InferConfigError>),
    #[error("the kubeconfig cannot be used")]
    Kubeconfig(#[source] Box<KubeconfigError>),
    #[error("failed to create a client for the API server")]
    Client(#[source] Box<kube::Error>),
}

impl Connection {
    /// Returns a client and the selected namespace. Fails if no API server is configured, or its configuration is
    /// invalid. This does not call the API server.
    pub async fn open(&self) -> Result<(Client, String), ConnectionError> {
        let config = self.config().await?;
        let namespace = self.namespace.clone();
        let namespace = namespace.unwrap_or_else(|| config.default_namespace.clone());

        let client = client(config).map_err(|error| ConnectionError::Client(Box::new(error)))?;
        Ok((client.build(), namespace))
    }

    async fn config(&self) -> Result<Config, ConnectionError> {
        if self.kubeconfig.is_none() && self.context.is_none() {
            return infer().await.map_err(|error| ConnectionError::Infer(Box::new(error)));
        }

        self.config_from_flags()
            .await
            .map_err(|error| ConnectionError::Kubeconfig(Box::new(error)))
    }

    async fn config_from_flags(&self) -> Result<Config, KubeconfigError> {
        let kubeconfig = match &self.kubeconfig {
            Some(file) => Kubeconfig::read_from(file)?,
            None => Kubeconfig::read()?,
        };
        from_kubeconfig(kubeconfig, self.context.clone()).await
    }
}

/// Loads the default kubeconfig, and falls back to the pod's service account.
pub(super) async fn infer() -> Result<Config, InferConfigError> {
    if let Ok(kubeconfig) = Kubeconfig::read()
        && let Ok(mut config) = from_kubeconfig(kubeconfig, None).await
    {
        config.apply_debug_overrides();
        return Ok(config);
    }

    // The in-cluster config uses no proxy. Clusters inject HTTPS_PROXY for outbound traffic, not for their API server.
    Config::infer().await
}

async fn from_kubeconfig(kubeconfig: Kubeconfig, context: Option<String>) -> Result<Config, KubeconfigError> {
    let has_explicit_proxy = proxy_url(&kubeconfig, context.as_deref()).is_some();
    let options = KubeConfigOptions {
        context,
        ..KubeConfigOptions::default()
    };
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await?;

    // kube falls back to HTTPS_PROXY for every server. Apply kubectl's rules instead, which honour NO_PROXY.
    if !has_explicit_proxy {
        config.proxy_url = proxy::from_environment(&config.cluster_url, |name| std::env::var(name).ok());
    }
    Ok(config)
}

/// Returns the `proxy-url` of the given context's cluster. The default is the current context.
fn proxy_url<'a>(kubeconfig: &'a Kubeconfig, context: Option<&str>) -> Option<&'a str> {
    let name = context.or(kubeconfig.current_context.as_deref())?;
    let context = kubeconfig.contexts.iter().find(|context| context.name == name)?;
    let name = &context.context.as_ref()?.cluster;
    let cluster = kubeconfig.clusters.iter().find(|cluster| cluster.name == *name)?;

    cluster
        .cluster
        .as_ref()?
        .proxy_url
        .as_deref()
        .filter(|url| !url.is_empty())
}
