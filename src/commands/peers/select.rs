//! Filters the output of `peers` by name or label selector, as `kubectl get` does.

use std::collections::BTreeSet;

use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

use super::rows::Row;
use crate::controller::Scope;
use crate::controller::observe::api_of;
use crate::crd::StellarNode;
use crate::kubernetes::api::{ApiError, deadline};
use crate::kubernetes::watched::StatefulSet;
use crate::peers::NodeId;

/// The validators to show.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Selection {
    /// Show only these validators
    #[arg(value_name = "NAME", conflicts_with_all = ["all_namespaces", "selector"])]
    names: Vec<String>,
    /// Show only validators whose StellarNode or user-managed StatefulSet has these labels, such as team=a,tier!=test
    #[arg(short = 'l', long)]
    selector: Option<String>,
}

/// The namespace and name of each object that matches `--selector`.
pub(crate) type LabelMatches = BTreeSet<(String, String)>;

impl Selection {
    pub(crate) fn is_all(&self) -> bool {
        self.names.is_empty() && self.selector.is_none()
    }

    /// Lists the StellarNodes and user-managed StatefulSets that match `--selector`. Returns `None` without that flag.
    pub(crate) async fn list_label_matches(
        &self,
        client: &Client,
        scope: &Scope,
    ) -> Result<Option<LabelMatches>, ApiError> {
        let Some(selector) = &self.selector else {
            return Ok(None);
        };
        let params = ListParams::default().labels(selector);

        let mut matches = LabelMatches::new();
        for part in scope.parts() {
            let nodes: Api<StellarNode> = api_of(&part, client);
            for node in deadline(nodes.list_metadata(&params)).await? {
                matches.insert((node.namespace().unwrap_or_default(), node.name_any()));
            }

            let stateful_sets: Api<StatefulSet> = api_of(&part, client);
            for set in deadline(stateful_sets.list(&params)).await? {
                if set.joined_peer_list().is_some() {
                    matches.insert((set.namespace().unwrap_or_default(), set.name_any()));
                }
            }
        }

        Ok(Some(matches))
    }

    /// Returns `true` if the named validator should be shown.
    pub(crate) fn includes(&self, namespace: &str, name: &str, label_matches: Option<&LabelMatches>) -> bool {
        let matches_selector =
            label_matches.is_none_or(|matches| matches.contains(&(namespace.to_owned(), name.to_owned())));
        let matches_name = self.names.is_empty() || self.names.iter().any(|selected| selected == name);

        matches_selector && matches_name
    }

    pub(crate) fn filter(&self, mut rows: Vec<Row>, label_matches: Option<&LabelMatches>) -> Vec<Row> {
        rows.retain(|row| {
            row.names()
                .any(|name| self.includes(&row.namespace, name, label_matches))
        });
        rows
    }

    /// Returns the requested names that match neither a row nor an unparsable StellarNode.
    pub(crate) fn missing_names(&self, rows: &[Row], unparsable: &[&NodeId]) -> Vec<&str> {
        let mut existing: BTreeSet<&String> = rows.iter().flat_map(Row::names).collect();
        existing.extend(unparsable.iter().map(|node| &node.name));

        self.names
            .iter()
            .filter(|name| !existing.contains(name))
            .map(String::as_str)
            .collect()
    }
}
