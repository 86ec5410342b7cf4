//! Keeps the public paths of revision 7f32745 working for items that have since been moved or renamed.
//!
//! Each module here contains the old names of one module of the crate, which re-exports them with `#[doc(hidden)]`.
//! New code must not use these names. `tests/local/compatibility` checks them, and docs/earlier-releases.md lists the changes
//! that an alias cannot cover.

use kube::runtime::events::EventType;

use crate::admission::stateful_set::{Container, ValidatorSet};
use crate::controller::model::snapshot::Validator;
use crate::controller::peering::agreement::Agreement;
use crate::controller::status::events::Events;
use crate::peers::NodeId;

pub(crate) mod root {
    pub use crate::commands::peers as peers_command;
    pub use crate::kubernetes::{api, core_container};
    pub use crate::metrics::probes;
    pub use crate::run::{connection as kubeconfig, leader};
    pub use crate::util::{clock, digest, durations, error_chain as causes, telemetry};

    pub mod health {
        pub use crate::core_config::pod_paths::VOTING_PATH;
        pub use crate::pod::health::{Health, HealthError, VotingJudge};
    }
    pub mod http {
        pub use crate::util::http::{Acceptor as BoundedAcceptor, WithPermit as Placed, serve_plain};
    }
    pub mod names {
        pub use crate::kubernetes::names::*;
        pub use crate::labels::LABEL_LIMIT;
    }
    pub mod operator {
        pub use crate::run::{OperatorArgs, OperatorError, run};
    }
}

pub(crate) mod admission {
    pub use crate::commands::check;
    pub use crate::kubernetes::field_error;
    pub use crate::webhook::wire::{response, review};
    pub use crate::webhook::{config, limits};

    pub mod server {
        pub use crate::webhook::handler::router;
        pub use crate::webhook::server::{HttpsServer, ServerError, Webhook};
    }
}

pub(crate) mod admission_rules {
    pub use crate::admission::reviewer::Rules;
}

pub(crate) mod cli {
    pub use crate::REVISION;
}

pub(crate) mod controller {
    pub use crate::controller::discovery::{Executor as Discovery, decide};
    pub use crate::controller::model::{conditions, options, scope, times};
    pub use crate::controller::peering::{groups, links, lists};
    pub use crate::controller::rollout::needs;
    pub use crate::controller::status::{
        horizon_rpc as serving, node as node_report, peers as report, writer as status_writer,
    };

    pub mod budgets {
        pub use crate::controller::model::snapshot::PublishedBudget;
        pub use crate::controller::peering::budgets::{BudgetStep, plan};
    }
    pub mod consent {
        pub use crate::controller::peering::agreement::Agreement as Consent;
    }
    pub mod convert {
        pub use crate::controller::observe::convert::{slot_lease as turn_lease, *};
        pub use crate::kubernetes::stored::is_ours;
    }
    pub mod figures {
        pub use crate::controller::discovery::group_metrics::of_group;
        pub use crate::metrics::GroupMetrics as GroupFigures;
    }
    pub mod notices {
        pub use crate::controller::status::events::{EventReason, Events as Notices, Reporting};
    }
    pub mod objects {
        pub use crate::controller::observe::assemble::Objects;
        pub use crate::crd::GuardedNode;
    }
    pub mod own_writes {
        pub use crate::controller::status::cache::StatusCache as OwnWrites;
    }
    pub mod running {
        pub use crate::controller::status::validator::{Running, endpoint, ready_replicas};
        pub use crate::kubernetes::stored::{built_from, program_of};
    }
    pub mod snapshot {
        pub use crate::controller::model::snapshot::{Slot as Turn, SlotLease as TurnLease, *};
    }
    pub mod sole_use {
        pub use crate::controller::exclusivity::{Exclusive as Sole, *};
    }
}

pub(crate) mod controller_apply {
    pub use crate::controller::discovery::apply::{
        budget, delete_pod, give_back, list, record, remove_list, restart, slots as turns, template,
    };
    pub use crate::controller::resources::without_type;
}

pub(crate) mod controller_discovery {
    pub use crate::controller::discovery::Executor as Discovery;
}

pub(crate) mod controller_observe {
    pub use crate::controller::observe::caches::{Caches, OptionalKind};
}

pub(crate) mod controller_rollout {
    pub use crate::controller::peering::groups::networks;
    pub use crate::controller::rollout::plan::{SlotPlan as TurnPlan, Step};
    pub use crate::controller::rollout::slots::plan;
}

pub(crate) mod core_config {
    pub use crate::commands::config::{ShowConfig, ShowError};
    pub use crate::pod::render_config::{RenderConfig, RenderError};
}

pub(crate) mod labels {
    pub use crate::labels::{
        LISTS_AND_SLOTS as LISTS_AND_TURNS, SLOT_GIVEN_BACK as TURN_GIVEN_BACK, SLOTS as TURNS,
        slots_lease_name as turns_lease_name,
    };
}

pub(crate) mod tls_ca_bundle {
    pub use crate::tls::ca_bundle::BundleState as Found;
}

impl<'a> Agreement<'a> {
    #[doc(hidden)]
    pub fn of(validators: &[&'a Validator]) -> Option<Self> {
        Self::requested_by(validators)
    }
}

impl Events {
    #[doc(hidden)]
    pub fn tell(&self, id: &NodeId, kind: EventType, reason: &str, action: &str, note: String) {
        self.report(id, kind, reason, action, note);
    }
}

impl<'a> ValidatorSet<'a> {
    #[doc(hidden)]
    pub fn neighbours(&self, core: Container<'a>) -> impl Iterator<Item = Container<'a>> + use<'a> {
        self.siblings(core)
    }
}
