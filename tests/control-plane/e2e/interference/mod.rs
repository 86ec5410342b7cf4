//! Interference by users and by Kubernetes: StatefulSets are deleted, changed, restarted or set to `OnDelete`, and pods
//! never become ready, hang or are evicted. Each time the list keeps its members, the operator takes down one validator
//! at a time and restarts none without a cause, and the status names what is stalled.

mod changed_by_hand;
mod deleted_pvc;
mod evicted;
mod fixtures;
mod foreign_stateful_sets;
mod foreign_webhook;
mod lost_machine;
mod never_ready;
mod node_orphaned;
mod peers_list;
mod restarted_by_hand;
mod stuck_terminating;
mod update_strategy;
mod workload_deleted;
