//! Chooses validators by the names and labels that a user gives, as kubectl does.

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
    /// Show only validators whose StellarNode or own StatefulSet has these labels, such as team=a,tier!=test
    #[arg(short = 'l', long)]
    selector: Option<String>,
}

/// Namespaces and names.
pub(crate) type LabelMatches = BTreeSet<(String, String)>;

impl Selection {
    pub(crate) fn is_all(&self) -> bool {
        self.names.is_empty() && self.selector.is_none()
    }

    /// The StellarNodes and guests with the given labels; `None` if none are given. The API server judges the selector.
    pub(crate) async fn list_label_matches(
        &self,
        client: &Client,
        scope: &Scope,
    ) -> Result<Option<LabelMatches>, ApiError> {
        let Some(selector) = &self.selector else {
            return Ok(None);
        };
        let mut labelled = LabelMatches::new();
        for part in scope.parts() {
            let api: Api<StellarNode> = api_of(&part, client);
            let found = deadline(api.list_metadata(&ListParams::default().labels(selector))).await?;
            labelled.extend(
                found
                    .iter()
                    .map(|node| (node.namespace().unwrap_or_default(), node.name_any())),
            );
            let api: Api<StatefulSet> = api_of(&part, client);
            let found = deadline(api.list(&ListParams::default().labels(selector))).await?;
            let guests = found.iter().filter(|set| set.joined_peer_list().is_some());
            labelled.extend(guests.map(|set| (set.namespace().unwrap_or_default(), set.name_any())));
        }
        Ok(Some(labelled))
    }

    /// Whether a StellarNode is to be shown.
    pub(crate) fn includes(&self, namespace: &str, name: &str, labelled: Option<&LabelMatches>) -> bool {
        let has_labels = labelled.is_none_or(|all| all.contains(&(namespace.to_owned(), name.to_owned())));
        has_labels && (self.names.is_empty() || self.names.iter().any(|one| one == name))
    }

    /// The rows to show.
    pub(crate) fn filter(&self, mut rows: Vec<Row>, labelled: Option<&LabelMatches>) -> Vec<Row> {
        rows.retain(|row| row.names().any(|name| self.includes(&row.namespace, name, labelled)));
        rows
    }

    /// The given names that no row and no unreadable StellarNode has.
    pub(crate) fn missing_names(&self, rows: &[Row], unreadable: &[&NodeId]) -> Vec<&str> {
        let is_there = |name: &str| {
            rows.iter().flat_map(Row::names).any(|own| own == name) || unreadable.iter().any(|node| node.name == name)
        };
        let names = self.names.iter().map(String::as_str);
        names.filter(|name| !is_there(name)).collect()
    }
}
