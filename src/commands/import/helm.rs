//! Detects the Helm release that owns an imported workload.
//!
//! The migration steps delete Helm's record of the release, so that a later `helm upgrade` or `helm uninstall` cannot
//! touch the migrated node.

use serde_json::Value;

use super::node::ImportedNode;
use crate::labels;

#[derive(Debug)]
pub(super) enum HelmRelease {
    Named {
        name: String,
        namespace: String,
    },
    /// Helm rendered the input, but the release's name is unknown. A migration step looks it up in the cluster.
    Unnamed,
}

impl HelmRelease {
    /// Returns `None` if nothing suggests that Helm manages the workload.
    pub(super) fn detect(workload: &Value, node: &ImportedNode) -> Option<Self> {
        let workload_labels = &workload["metadata"]["labels"];
        let annotations = &workload["metadata"]["annotations"];

        if let Some(name) = annotations["meta.helm.sh/release-name"]
            .as_str()
            .or(sdf_release_name(workload_labels))
        {
            let namespace = annotations["meta.helm.sh/release-namespace"]
                .as_str()
                .unwrap_or(&node.namespace);
            return Some(Self::Named {
                name: name.to_owned(),
                namespace: namespace.to_owned(),
            });
        }

        let is_rendered_by_helm = workload_labels[labels::MANAGED_BY] == "Helm"
            || workload_labels["heritage"] == "Helm"
            || workload_labels["helm.sh/chart"].is_string()
            || node.input.text.contains("---\n# Source: ");
        if is_rendered_by_helm { Some(Self::Unnamed) } else { None }
    }
}

/// Returns the `release` label of SDF's chart. On other workloads, that label often names a Prometheus release.
fn sdf_release_name(workload_labels: &Value) -> Option<&str> {
    let chart_version = workload_labels["chart"].as_str()?.strip_prefix("core-")?;
    if !chart_version.starts_with(char::is_numeric) {
        return None;
    }
    workload_labels["release"].as_str()
}
