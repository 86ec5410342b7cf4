//! What the command reads from the API server, with the rights of the caller, and what each operator decides from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Once;
use std::time::Duration;

use kube::{Api, Client};
use tokio::time::timeout;

use super::rows::{self, Row};
use super::settings::{self, OperatorState, OptionOverrides};
use super::{PeersCommandError, access, stored};
use crate::controller::discovery::decide::{Plan, make_plan, pvc_namespaces};
use crate::controller::model::volumes::{Volume, Volumes};
use crate::controller::observe::caches::OptionalKind;
use crate::controller::observe::volumes;
use crate::controller::{Caches, Scope};
use crate::run::connection::Connection;
use crate::util::clock;

/// Time limit for the first read of all objects. It takes several calls in a row, and in a large cluster many pages.
pub(crate) const SYNC_TIMEOUT: Duration = Duration::from_secs(60);

/// Where to read, and the settings to decide with.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ViewArgs {
    /// Show the validators of all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// The operator's namespace, which has the slots; by default the one that the operator wrote on the lists of peers
    #[arg(long)]
    pub(crate) operator_namespace: Option<String>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    options: OptionOverrides,
}

/// The caches, and the rights that were missing for them.
pub(crate) struct ClusterView<'a> {
    pub(crate) client: Client,
    pub(crate) scope: Scope,
    pub(crate) caches: Caches,
    /// The namespace of the slots.
    pub(crate) slots_namespace: String,
    /// Whether the account may list the slots.
    pub(crate) can_list_slots: bool,
    /// Whether the user named that namespace.
    is_named: bool,
    options: &'a OptionOverrides,
    claims_warning: Once,
}

impl ViewArgs {
    /// One namespace, with the settings of its operator.
    pub(crate) fn from_connection(connection: Connection) -> Self {
        Self {
            all_namespaces: false,
            operator_namespace: None,
            connection,
            options: OptionOverrides::default(),
        }
    }

    /// Reads all objects once, and watches them from then on. Warns of the kinds that the account may not read and
    /// that count here.
    pub(crate) async fn open(
        &self,
        counts: impl Fn(OptionalKind) -> bool,
    ) -> Result<ClusterView<'_>, PeersCommandError> {
        let (client, namespace) = self.connection.open().await?;
        let (scope, without_lists) = if self.all_namespaces {
            (Scope::All, "stellar".to_owned())
        } else {
            (Scope::Namespaces([namespace.clone()].into()), namespace)
        };
        let view = async {
            let slots_in = match &self.operator_namespace {
                Some(namespace) => namespace.clone(),
                None => access::operator_namespace(&client, &scope)
                    .await
                    .unwrap_or(without_lists),
            };
            let without = access::check_permissions(&client, &scope, &slots_in).await?;
            for what in without.iter().copied().filter(|what| counts(*what)) {
                tracing::warn!("{}", access::skipped_kind_warning(what, &slots_in));
            }
            let caches = Caches::start_without(&client, &scope, &slots_in, &without);
            caches.wait_until_complete().await;
            caches.wait_until_explained().await;
            Ok((caches, slots_in, without))
        };
        let view = timeout(SYNC_TIMEOUT, view).await;
        let (caches, slots_in, without) = view.unwrap_or(Err(PeersCommandError::Incomplete))?;
        Ok(ClusterView {
            client,
            scope,
            caches,
            slots_namespace: slots_in,
            can_list_slots: !without.contains(&OptionalKind::Slots),
            is_named: self.operator_namespace.is_some(),
            options: &self.options,
            claims_warning: Once::new(),
        })
    }
}

impl ClusterView<'_> {
    /// What each operator decides now.
    pub(crate) async fn plans(&self) -> Vec<(OperatorState, Plan)> {
        let mut decided = Vec::new();
        for mut part in self.parts() {
            let (mut read, mut unread) = (BTreeMap::new(), BTreeSet::new());
            for namespace in pvc_namespaces(&part.observed, &part.options) {
                match self.volumes(namespace).await {
                    Some(volumes) => _ = read.insert(namespace.to_owned(), volumes),
                    None => _ = unread.insert(namespace.to_owned()),
                }
            }
            part.observed.volumes = Volumes::Read(read);
            let mut plan = make_plan(&part.observed, &part.options);
            stored::fill_in(&mut plan, &part.observed, &self.caches.nodes(), &unread);
            decided.push((part, plan));
        }
        decided
    }

    /// The rows of these decisions.
    pub(crate) fn rows(&self, parts: &[(OperatorState, Plan)]) -> Vec<Row> {
        let mut rows = rows::rows(parts);
        rows::mark_unseen(&mut rows, &self.caches.nodes());
        rows
    }

    async fn volumes(&self, namespace: &str) -> Option<Vec<Volume>> {
        let claims = Api::namespaced(self.client.clone(), namespace);
        volumes::read(&claims).await.unwrap_or_else(|error| {
            let warning = access::unread_pvcs_warning(namespace, &error);
            self.claims_warning.call_once(|| tracing::warn!("{warning}"));
            None
        })
    }

    /// All that was read, whatever operator it belongs to, with the settings of the first one.
    pub(crate) fn combined_state(&self) -> OperatorState {
        let options = self.parts().into_iter().next().map(|part| part.options);
        OperatorState {
            options: options.unwrap_or_default(),
            observed: self.caches.observe(clock::now()),
            unread_slots: None,
        }
    }

    /// What each operator watches now.
    fn parts(&self) -> Vec<OperatorState> {
        let observed = self.caches.observe(clock::now());
        let slots_in = Some(self.slots_namespace.as_str()).filter(|_| !self.is_named);
        settings::split_by_operator(&observed, self.options, slots_in)
    }
}
