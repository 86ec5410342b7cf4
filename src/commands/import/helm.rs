//! Finds the Helm release that owns a workload. Pure.

use serde_json::Value;

use super::node::ImportedNode;
use crate::labels;

#[derive(Debug)]
pub(super) enum HelmRelease {
    Named {
        name: String,
        namespace: String,
    },
    /// Helm has rendered it. Only the stored object has Helm's annotations, so a step reads them there.
    Unnamed,
}

impl HelmRelease {
    /// The label `release` counts only in SDF's chart: many objects have that of their Prometheus.
    pub(super) fn detect(workload: &Value, node: &ImportedNode) -> Option<Self> {
        let label = |key: &str| workload["metadata"]["labels"][key].as_str();
        let annotation = |key: &str| workload["metadata"]["annotations"][key].as_str();
        let version = label("chart").and_then(|chart| chart.strip_prefix("core-"));
        let is_of_sdf = version.is_some_and(|version| version.starts_with(char::is_numeric));
        if let Some(name) = annotation("meta.helm.sh/release-name").or(label("release").filter(|_| is_of_sdf)) {
            let namespace = annotation("meta.helm.sh/release-namespace").unwrap_or(&node.namespace);
            return Some(Self::Named {
                name: name.to_owned(),
                namespace: namespace.to_owned(),
            });
        }
        let is_rendered = [label(labels::MANAGED_BY), label("heritage")].contains(&Some("Helm"))
            || label("helm.sh/chart").is_some()
            || node.input.text.contains("---\n# Source: ");
        is_rendered.then_some(Self::Unnamed)
    }
}
