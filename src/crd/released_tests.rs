//! Fails to compile if a released struct gains a field, which would break programs that build or destructure it.
//!
//! Do not extend these lists. Put the field into `complete.rs`, as "Add a field" in CONTRIBUTING.md describes.

use super::*;

/// Destructures each struct without `..`.
macro_rules! assert_fields {
    ($($name:ident { $($field:ident),* })*) => {$(
        const _: fn($name) = |released| {
            let $name { $($field: _),* } = released; // A new field belongs in src/crd/complete.rs: see CONTRIBUTING.md.
        };
    )*};
}

assert_fields! {
    DatabaseConfig { secret_key_ref }
    SecretKeyRef { name, key }
    HistoryConfig { publish, commands, credentials_secret_ref }
    HistoryCommands { get, put, mkdir }
    HorizonConfig { database_secret_ref, database_secret_key, stellar_core_url, enable_ingest, auto_migration,
        captive_core_config, history_archive_urls, ingest_workers }
    SorobanConfig { stellar_core_url, captive_core_config, history_archive_urls, friendbot_url,
        max_events_per_request, enable_preflight }
    PodSettings { pod_annotations, pod_labels, node_selector, tolerations, affinity, topology_spread_constraints,
        priority_class_name, image_pull_secrets, service_account_name, termination_grace_period_seconds, env,
        probes, sidecars }
    Probes { liveness, readiness, startup }
    GroupQuorum { from, threshold_percent, made, is_alone }
    QuorumStatus { since, threshold_percent, validators }
    StellarNodeStatus { conditions, observed_generation, replicas, ready_replicas, selector, endpoint, storage,
        peers }
    StorageStatus { claim, retention_policy }
    PeersStatus { address, lost, public_key, quorum, quorum_held, known, loaded, pending_restart, pending_hash }
    LostAddress { address, since }
    Condition { r#type, status, reason, message, last_transition_time, observed_generation }
    StorageConfig { storage_class, size, retention_policy, mode, annotations }
    StellarNodeSpec { node_type, network, version, image, replicas, suspended, resources, storage, min_available,
        max_unavailable, validator_config, horizon_config, soroban_config, pod }
    ValidatorConfig { seed_secret_ref, seed_secret_key, key_source, kms_config, quorum_set, quorum, peer_port,
        known_peers_ref, peer_group, known_peers, peers_as, core_config, home_domain, history,
        enable_history_archive, history_archive_urls, catchup_complete, database, helper_resources }
    KmsConfig { seed_path, csi }
    KnownPeersRef { name, key }
    PeerGroup { name, namespaces }
}
