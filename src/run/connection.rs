//! The flags of kubectl that select an API server, so that `kubectl stellar-peers --context …` works.

use std::path::PathBuf;

use kube::config::{InferConfigError, KubeConfigOptions, Kubeconfig, KubeconfigError};
use kube::{Client, Config};

use super::client::client;
use super::proxy;

/// Selects the API server and the namespace.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Cluster")]
pub struct Connection {
    /// The kubeconfig, in place of KUBECONFIG and ~/.kube/config
    #[arg(long)]
    kubeconfig: Option<PathBuf>,
    /// The context of the kubeconfig, in place of its current one
    #[arg(long)]
    context: Option<String>,
    /// The namespace, in place of the context's
    #[arg(short, long)]
    namespace: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    #[error("no API server: set KUBECONFIG or --kubeconfig, or run in a pod with a service account")]
    Infer(#[source] Box<InferConfigError>),
    #[error("the kubeconfig cannot be used")]
    Kubeconfig(#[source] Box<KubeconfigError>),
    #[error("no client can be made for the API server")]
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
        let unusable = |error| ConnectionError::Kubeconfig(Box::new(error));
        let kubeconfig = match &self.kubeconfig {
            Some(file) => Kubeconfig::read_from(file),
            None => Kubeconfig::read(),
        };
        of_kubeconfig(kubeconfig.map_err(unusable)?, self.context.clone())
            .await
            .map_err(unusable)
    }
}

/// The config of the default kubeconfig, or else of the pod's service account.
pub(super) async fn infer() -> Result<Config, InferConfigError> {
    if let Ok(kubeconfig) = Kubeconfig::read()
        && let Ok(mut config) = of_kubeconfig(kubeconfig, None).await
    {
        config.apply_debug_overrides();
        return Ok(config);
    }
    // A service account gets no proxy: clusters inject HTTPS_PROXY into pods for the way out, not for their API server.
    Config::infer().await
}

async fn of_kubeconfig(kubeconfig: Kubeconfig, context: Option<String>) -> Result<Config, KubeconfigError> {
    let names_proxy = proxy_url(&kubeconfig, context.as_deref()).is_some();
    let options = KubeConfigOptions {
        context,
        ..KubeConfigOptions::default()
    };
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await?;
    // kube falls back to HTTPS_PROXY for every server.
    if !names_proxy {
        config.proxy_url = proxy::from_environment(&config.cluster_url, |name| std::env::var(name).ok());
    }
    Ok(config)
}

/// The `proxy-url` of the cluster of this context, or of the current one.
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
