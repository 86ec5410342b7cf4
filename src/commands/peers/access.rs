//! Checks the rights of the account in advance: optional kinds are skipped with a warning.

use std::fmt::Debug;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Event, Namespace, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use kube::core::NamespaceResourceScope;
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;

use super::PeersCommandError;
use super::settings::most_frequent;
use crate::controller::model::published_settings::PublishedSettings;
use crate::controller::observe::api_of;
use crate::controller::observe::caches::OptionalKind;
use crate::controller::{Scope, ScopePart};
use crate::crd::StellarNode;
use crate::kubernetes::api::{ApiError, deadline};
use crate::labels;

/// Status of an answer if the account lacks a right.
pub(super) const FORBIDDEN: u16 = 403;
/// Most lists that are asked for the operator's namespace.
const MOST_LISTS: u32 = 500;
/// Status of an answer for an unknown kind.
const UNKNOWN: u16 = 404;

/// Requests one object of each kind, and returns the optional kinds that the account may not read.
///
/// Other errors are left to the watches, which retry.
///
/// # Errors
/// Fails if the account may not read a required kind.
pub(crate) async fn check_permissions(
    client: &Client,
    scope: &Scope,
    slots_in: &str,
) -> Result<Vec<OptionalKind>, PeersCommandError> {
    let mut refused = Vec::new();
    let mut without = Vec::new();
    for part in scope.parts() {
        let (nodes, stateful_sets, pods, config_maps, budgets, refusals) = tokio::join!(
            ask::<StellarNode>(client, &part),
            ask::<StatefulSet>(client, &part),
            ask::<Pod>(client, &part),
            ask::<ConfigMap>(client, &part),
            ask::<PodDisruptionBudget>(client, &part),
            ask::<Event>(client, &part),
        );
        if nodes == Some(UNKNOWN) {
            return Err(PeersCommandError::NotInstalled);
        }
        let needed = [
            ("stellarnodes", nodes),
            ("statefulsets", stateful_sets),
            ("pods", pods),
            ("configmaps", config_maps),
        ];
        refused.extend(needed.into_iter().filter(|(_, answer)| *answer == Some(FORBIDDEN)));
        if budgets == Some(FORBIDDEN) && !without.contains(&OptionalKind::Budgets) {
            without.push(OptionalKind::Budgets);
        }
        if refusals == Some(FORBIDDEN) && !without.contains(&OptionalKind::Refusals) {
            without.push(OptionalKind::Refusals);
        }
    }
    if !refused.is_empty() {
        let kinds: Vec<&str> = refused.into_iter().map(|(kind, _)| kind).collect();
        let place = match scope {
            Scope::All => "in all namespaces".to_owned(),
            Scope::Namespaces(names) => {
                let names: Vec<&str> = names.iter().map(String::as_str).collect();
                format!("in namespace {}", names.join(", "))
            }
        };
        return Err(PeersCommandError::Forbidden {
            kinds: kinds.join(", "),
            place,
        });
    }
    let leases: Api<Lease> = Api::namespaced(client.clone(), slots_in);
    let slots = code(deadline(leases.list_metadata(&one())).await);
    without.extend((slots == Some(FORBIDDEN)).then_some(OptionalKind::Slots));
    let namespaces = namespaces(client, scope).await;
    without.extend((namespaces == Some(FORBIDDEN)).then_some(OptionalKind::Namespaces));
    Ok(without)
}

/// The namespace of the operator, as it wrote it on the lists of peers; the most frequent of several.
pub(crate) async fn operator_namespace(client: &Client, scope: &Scope) -> Option<String> {
    let mut namespaces = Vec::new();
    for part in scope.parts() {
        let api: Api<ConfigMap> = api_of(&part, client);
        let selected = ListParams::default().labels(labels::LISTS_AND_SLOTS).limit(MOST_LISTS);
        // Missing rights are named later.
        let lists = deadline(api.list_metadata(&selected)).await.ok()?;
        let settings = lists.iter().filter_map(|list| list.annotations().get(labels::SETTINGS));
        let settings = settings.filter_map(|settings| PublishedSettings::parse(settings));
        namespaces.extend(settings.map(|settings| settings.operator_namespace));
    }
    most_frequent(namespaces.iter().map(String::as_str)).map(str::to_owned)
}

fn one() -> ListParams {
    ListParams::default().limit(1)
}

/// The error status of a list of this kind; `None` if it succeeds.
async fn ask<K>(client: &Client, part: &ScopePart) -> Option<u16>
where
    K: Resource<Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
    K::DynamicType: Default,
{
    let api: Api<K> = api_of(part, client);
    code(Box::pin(deadline(api.list_metadata(&one()))).await)
}

/// The same for Namespaces: one list for all, or one request for each selected namespace.
async fn namespaces(client: &Client, scope: &Scope) -> Option<u16> {
    let api: Api<Namespace> = Api::all(client.clone());
    let Scope::Namespaces(names) = scope else {
        return code(deadline(api.list_metadata(&one())).await);
    };
    for name in names {
        let answer = code(deadline(api.get_metadata_opt(name)).await);
        if answer.is_some() {
            return answer;
        }
    }
    None
}

fn code<T>(answer: Result<T, ApiError>) -> Option<u16> {
    answer.err().and_then(|error| error.code())
}

/// The warning for the slots of another operator than the one whose slots were read.
pub(crate) fn unread_slots_warning(namespace: &str) -> String {
    format!(
        "the slots of the operator in namespace {namespace} were not read, so restarts are shown as if no validator had one: \
         --namespace with one of its namespaces reads them"
    )
}

/// The warning for claims that a decision needs.
pub(crate) fn unread_pvcs_warning(namespace: &str, error: &ApiError) -> String {
    let cause = match error.code() {
        Some(FORBIDDEN) => "your account may not list",
        _ => "the API server did not list",
    };
    format!(
        "{cause} persistentvolumeclaims in namespace {namespace}: a recovery is shown as the operator last reported it"
    )
}

/// The warning for a skipped kind.
pub(crate) fn skipped_kind_warning(what: OptionalKind, slots_in: &str) -> String {
    match what {
        OptionalKind::Slots => format!(
            "your account may not list leases in namespace {slots_in}, where the operator keeps the slots: their holders \
             are not shown, and restarts are shown as if no validator had a slot"
        ),
        OptionalKind::Budgets => {
            "your account may not list poddisruptionbudgets: the next steps are shown as if there were none".to_owned()
        }
        OptionalKind::Refusals => {
            "your account may not list events: a pod that the API server refuses is shown without the reason".to_owned()
        }
        OptionalKind::Namespaces => {
            "your account may not read the namespaces themselves: a namespace with the annotation \
             stellar.org/pause-restarts is shown as not paused"
                .to_owned()
        }
    }
}
