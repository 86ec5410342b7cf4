//! The status of a StellarNode, in parts by their managers, and its Events. It also writes the status of a StellarNode
//! that cannot be parsed.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::Patch;
use kube::core::NamespaceResourceScope;
use kube::runtime::events::{Recorder, Reporter};
use kube::{Api, Client, Resource};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::ApplyError;
use crate::crd::{AddedStatus, StellarNode, StellarNodeStatus};
use crate::kubernetes::api::{apply_params, deadline};
use crate::kubernetes::watched;
use crate::labels;

/// The answer to a status write. It omits the spec, which may not parse.
#[derive(Clone, Debug, Deserialize, Resource)]
#[resource(inherit = "StellarNode")]
pub struct WrittenStatus {
    #[serde(deserialize_with = "watched::metadata")]
    pub metadata: ObjectMeta,
    pub status: Option<StellarNodeStatus>,
}

/// The same with every field of the status.
#[derive(Clone, Debug, Deserialize, Resource)]
#[resource(inherit = "StellarNode")]
struct CompleteAnswer {
    #[serde(deserialize_with = "watched::metadata")]
    metadata: ObjectMeta,
    status: Option<CompleteStatus>,
}

#[derive(Clone, Debug, Deserialize)]
struct CompleteStatus {
    #[serde(flatten)]
    base: StellarNodeStatus,
    #[serde(flatten)]
    added: AddedStatus,
}

#[derive(Clone)]
pub struct StatusPatcher(Client);

impl fmt::Debug for StatusPatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StatusPatcher")
    }
}

impl StatusPatcher {
    pub fn new(client: Client) -> Self {
        Self(client)
    }

    /// Writes the part of the StellarNode controller.
    pub async fn controllers_part(&self, node: &ObjectMeta, part: &Value) -> Result<WrittenStatus, ApplyError> {
        self.patch(node, labels::MANAGER_NODE_STATUS, Some(part), None).await
    }

    /// Writes the part of peer discovery. With `seen` it fails with a conflict if the node has another resourceVersion
    /// by now.
    pub async fn discoverys_part(
        &self,
        node: &ObjectMeta,
        part: &Value,
        seen: Option<&str>,
    ) -> Result<WrittenStatus, ApplyError> {
        self.patch(node, labels::MANAGER_PEERS_STATUS, Some(part), seen).await
    }

    /// The same, and the answer has every field of the status.
    pub(crate) async fn patch_discovery_status(
        &self,
        node: &ObjectMeta,
        part: &Value,
        seen: Option<&str>,
    ) -> Result<(WrittenStatus, AddedStatus), ApplyError> {
        let CompleteAnswer { metadata, status } =
            self.patch(node, labels::MANAGER_PEERS_STATUS, Some(part), seen).await?;
        let (status, added) = status.map(|status| (status.base, status.added)).unzip();
        Ok((WrittenStatus { metadata, status }, added.unwrap_or_default()))
    }

    /// Gives up all fields of a manager. The API server removes those that no other manager has.
    pub(crate) async fn release_fields(&self, node: &ObjectMeta, manager: &str) -> Result<WrittenStatus, ApplyError> {
        self.patch(node, manager, None, None).await
    }

    async fn patch<Answer>(
        &self,
        node: &ObjectMeta,
        manager: &str,
        part: Option<&Value>,
        seen: Option<&str>,
    ) -> Result<Answer, ApplyError>
    where
        Answer: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + fmt::Debug + DeserializeOwned,
    {
        let name = node.name.as_deref().unwrap_or_default();
        let namespace = node.namespace.as_deref().unwrap_or_default();
        let api: Api<Answer> = Api::namespaced(self.0.clone(), namespace);
        let mut body = json!({
            "apiVersion": labels::API_VERSION,
            "kind": labels::KIND,
            "metadata": { "name": name, "uid": node.uid },
        });
        if let Some(part) = part {
            body["status"] = part.clone();
        }
        if let Some(seen) = seen {
            body["metadata"]["resourceVersion"] = json!(seen);
        }
        let answer = deadline(api.patch_status(name, &apply_params(manager), &Patch::Apply(&body))).await?;
        Ok(answer)
    }
}

/// Reports Events under the name of this program.
pub fn recorder(client: Client) -> Recorder {
    let reporter = Reporter {
        controller: labels::REPORTER.to_owned(),
        instance: None,
    };
    Recorder::new(client, reporter)
}
