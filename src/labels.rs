//! Every label, annotation and object name that this program reads or writes.
//!
//! A name that two files use is defined here and nowhere else.

#![warn(missing_docs)]

#[doc(hidden)]
pub use crate::aliases::labels::*;

/// Longest DNS label, label value, and label name without its prefix (RFC 1123; "Labels and Selectors").
pub const LABEL_LIMIT: usize = 63;
/// API group of the StellarNode resource.
pub const GROUP: &str = "stellar.org";
/// `group/version` of the StellarNode resource.
pub const API_VERSION: &str = "stellar.org/v1alpha1";
/// Kind of the StellarNode resource.
pub const KIND: &str = "StellarNode";
/// Full name of the CustomResourceDefinition.
pub const CRD_NAME: &str = "stellarnodes.stellar.org";

/// Label: the application that an object belongs to.
pub const NAME: &str = "app.kubernetes.io/name";
/// Label: the StellarNode that an object belongs to.
pub const INSTANCE: &str = "app.kubernetes.io/instance";
/// Label: the component that an object implements, `validator`, `horizon` or `sorobanrpc`.
pub const COMPONENT: &str = "app.kubernetes.io/component";
/// Label: the manager of an object. The operator writes and deletes only objects that have [`OPERATOR`] here (rule R7).
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Value of [`NAME`] on everything that belongs to a StellarNode.
pub const STELLAR_NODE: &str = "stellar-node";
/// Value of [`COMPONENT`] on everything that belongs to a validator.
pub const VALIDATOR: &str = "validator";
/// Value of [`COMPONENT`] on everything that belongs to a Horizon server.
pub const HORIZON: &str = "horizon";
/// Value of [`COMPONENT`] on everything that belongs to a Stellar RPC server.
pub const SOROBAN_RPC: &str = "sorobanrpc";
/// Value of [`MANAGED_BY`], and the operator's own [`NAME`].
pub const OPERATOR: &str = "stellar-operator";
/// Label of the known-peers ConfigMap and of validators' pods: a short hash of the network's passphrase.
pub const NETWORK: &str = "stellar.org/network";

/// Label of validators' pods and of their group's PodDisruptionBudget: the known-peers ConfigMap, see [`peers_value`].
pub const PEERS: &str = "stellar.org/peers";

/// Label of a user's own StatefulSet, or of its pod template: the list that it joins as a guest.
pub(crate) const JOIN: &str = "stellar.org/join";
/// Label that admission adds to a guest and to its pods: that list.
pub(crate) const JOINED: &str = "stellar.org/joined";
/// Annotation of a guest: the container that runs stellar-core.
pub(crate) const CORE_CONTAINER_NAME: &str = "stellar.org/core-container";
/// Annotation of a guest: stellar-core's `HTTP_PORT`.
pub(crate) const COMMAND_PORT: &str = "stellar.org/command-port";
/// Annotation of a guest without a volume claim: with `true`, its pod may be replaced.
pub(crate) const ACCEPT_DATA_LOSS: &str = "stellar.org/accept-data-loss";
/// Annotation of a guest: the volume with its ledger.
pub(crate) const LEDGER_VOLUME: &str = "stellar.org/ledger-volume";
/// Annotation of a guest: the requests and limits of its sidecar.
pub(crate) const SIDECAR_RESOURCES: &str = "stellar.org/sidecar-resources";
/// Annotation of a guest: the Secret with which its pod pulls the operator's image.
pub(crate) const SIDECAR_PULL_SECRET: &str = "stellar.org/sidecar-pull-secret";
/// Annotation of a guest: with `true`, no two of its pods share a seed, so it may have several.
pub(crate) const DISTINCT_SEEDS: &str = "stellar.org/distinct-seeds";
/// Annotation of a guest: with `true`, the operator replaces its outdated pods, each in a slot.
pub(crate) const PROTECT: &str = "stellar.org/protect";
/// The annotations that only a guest has, on the StatefulSet or on its pod template.
pub(crate) const JOIN_ANNOTATIONS: [&str; 8] = [
    DISTINCT_SEEDS,
    PROTECT,
    CORE_CONTAINER_NAME,
    COMMAND_PORT,
    ACCEPT_DATA_LOSS,
    LEDGER_VOLUME,
    SIDECAR_RESOURCES,
    SIDECAR_PULL_SECRET,
];
/// Annotation of a guest's pod template: what admission added, see `Added`.
pub(crate) const ADDED: &str = "stellar.org/added";
/// Annotation of a guest: what its sidecar said last, see `Standing`.
pub(crate) const STANDING: &str = "stellar.org/standing";
/// Annotation of a protected guest: its earlier update strategy, see `Held`.
pub(crate) const HELD: &str = "stellar.org/held";
/// Annotation of a protected guest: the revision and the identity with which its pod last voted, see `Proven`.
pub(crate) const PROVEN: &str = "stellar.org/proven";
/// Annotation of a guest: the uid of a pod to replace in its slot.
pub(crate) const REPLACE: &str = "stellar.org/replace";
/// Annotation of a guest: the digest of the last [`RESTART`] that the operator passed on to its pods.
pub(crate) const RESTART_SEEN: &str = "stellar.org/restart-seen";
/// Annotation of a guest's pod: the labels that the operator added to it.
pub(crate) const LABELLED: &str = "stellar.org/labelled";
/// Annotation of a guest's pod: changes with its list, so that the kubelet mounts that at once.
pub(crate) const LIST_VERSION: &str = "stellar.org/list-version";

/// Annotation of a validator's StatefulSet: the port that other validators dial.
pub const PEER_PORT: &str = "stellar.org/peer-port";
/// Annotation of a pod template: time of the last restart for peers (RFC 3339).
pub const RESTARTS: &str = "stellar.org/restarts.io";
/// Annotation of a pod template: hash of the part of the StellarNode's spec that the template was built from.
pub const SPEC_HASH: &str = "stellar.org/spec-hash";
/// Annotation of a validator's pod: its `health` container makes stellar-core dial members that join or move.
pub const DIALS_PEERS: &str = "stellar.org/dials-peers";
/// Annotation of a validator's pod: hash of the settings that its quorum set was made from.
pub const QUORUM_SET: &str = "stellar.org/quorum-set";
/// Annotation of a validator's StatefulSet (metadata): the record that must outlive pods and operators, see
/// `MemberRecord`.
pub const MEMBER: &str = "stellar.org/member";
/// Annotation of a StatefulSet (metadata): the list that a pod without a report is assumed to have loaded.
pub const LOADED_PEERS: &str = "stellar.org/loaded-peers";
/// Annotation of a StatefulSet (metadata): view and time of the last restart for peers, see `LastRestart`.
pub const LAST_RESTART: &str = "stellar.org/last-restart";
/// Annotation of a StatefulSet (metadata): time of a slot that was given back unused, see `Step::GiveBack`.
pub const SLOT_GIVEN_BACK: &str = "stellar.org/turn-given-back";
/// Annotation of a StellarNode: approves the pending change with this hash: a restart with `--restart manual`, a
/// recovery plan, a generated quorum set that could lose a ledger, or a rollout that has failed at one validator.
pub const APPROVE_RESTART: &str = "stellar.org/approve-restart";
/// Annotation of a StellarNode or a namespace: blocks restarts, unless it is `false`.
pub const PAUSE_RESTARTS: &str = "stellar.org/pause-restarts";
/// Annotation of a StellarNode: a new value restarts the validator once, in its slot. Its pod template has the digest
/// of the value that it was applied for.
pub const RESTART: &str = "stellar.org/restart";
/// Annotation of a StatefulSet (metadata): the fields that another program changed, see `Drift`.
pub const DRIFTED: &str = "stellar.org/drifted";
/// Annotation of the Lease with the slots of a network: the holders, see `Slot`.
pub const SLOTS: &str = "stellar.org/turns";
/// Annotation of the same Lease: time of each namespace's last slot, see `SlotLease`.
pub const SLOTS_SERVED: &str = "stellar.org/turns-served";
/// Annotation of the same Lease: the lists that are joined across namespaces, see `SlotLease`.
pub const JOINED_LISTS: &str = "stellar.org/joined-lists";
/// Annotation of the known-peers ConfigMap: the settings of the operator that writes it, see `PublishedSettings`.
pub const SETTINGS: &str = "stellar.org/operator-settings";
/// Annotation of a validator's volume claim: the network that its ledger belongs to, see `LedgerRecord`.
pub(crate) const LEDGER: &str = "stellar.org/ledger";
/// Annotation of a validator's pod template: the name that the marker on its volume must have, see `Marker`.
pub(crate) const VOLUME: &str = "stellar.org/volume";
/// Annotation of a validator's pod: lets it start, see `Order`.
pub(crate) const START: &str = "stellar.org/start";
/// Annotation of a validator's pod: the validators that start with it, in the format of [`PEERS_JSON`].
pub(crate) const START_PEERS: &str = "stellar.org/start-peers";
/// Annotation of a validator's pod: changes until the kubelet has passed [`START`] on.
pub(crate) const START_REMINDER: &str = "stellar.org/start-reminder";
/// Annotation of a validator's pod: lets `new-db` empty a PostgreSQL database. The value is the uid of that pod, so no
/// template or backup confirms it for another one.
pub(crate) const EMPTY_DATABASE: &str = "stellar.org/empty-database";
/// Annotation of a StellarNode: asks to compare the volumes of its halted network. The value is the uid of the pod to
/// stop for that, or any new text while it is suspended.
pub(crate) const RECOVER: &str = "stellar.org/recover";
/// Annotation of a StellarNode: says that a Horizon or RPC holds no ledger that the plan with this hash has lost, so that it
/// may start.
pub(crate) const RESET: &str = "stellar.org/reset";
/// Annotation of a validator's pod: the upgrades that its `health` container arms, see `Parameters`.
pub(crate) const UPGRADES: &str = "stellar.org/upgrades";
/// Annotation of a validator's pod template: its `health` container reads [`UPGRADES`].
pub(crate) const ARMS_UPGRADES: &str = "stellar.org/arms-upgrades";
/// Annotation of a validator's pod template: the public keys of its home domain, on which its `health` container reports.
pub(crate) const ORGANISATION: &str = "stellar.org/organisation";
/// Annotation of a validator's pod template: hash of its spec without peers and the quorum set.
pub(crate) const SPEC_HASH_WITHOUT_QUORUM: &str = "stellar.org/spec-hash-without-quorum";
/// Annotation of a pod whose restart waits: the absent validator because of which its network cannot spare it.
pub(crate) const VETO: &str = "stellar.org/veto";
/// Annotation of the Lease with the slots: the validators that got a changed template in this rollout, and deleted ones
/// that a quorum set still names.
pub(crate) const ROLLOUT: &str = "stellar.org/rollout";
/// Annotation of a StellarNode or a StatefulSet: lets the restart with this hash go ahead, although its organisation or
/// its network may need the validator.
pub(crate) const RESTART_ANYWAY: &str = "stellar.org/restart-anyway";
/// Annotation of a StellarNode: the public key of its seed, so that its first quorum set needs no pod to report that.
pub(crate) const PUBLIC_KEY: &str = "stellar.org/public-key";
/// The policy of a PodDisruptionBudget that protects pods that are not Ready, too.
pub(crate) const STRICT_EVICTION: &str = "IfHealthyBudget";
/// Annotation of the pod template of a Horizon or SorobanRpc: hash of what it takes from its validators.
pub(crate) const UPSTREAM: &str = "stellar.org/upstream";
/// Annotation of the same template: the quorum set of its captive core, see `Trusted`.
pub(crate) const TRUSTED: &str = "stellar.org/trusted";
/// Key of `spec.podAnnotations`: the ID that `init` gave the network. It is in the spec, because the API server sends only
/// changes of that to the webhook.
pub(crate) const NETWORK_ID: &str = "stellar.org/network-id";
/// The annotations of the operator that a person may set on a StellarNode or a StatefulSet.
pub const USER_ANNOTATIONS: [&str; 4] = [PEER_PORT, APPROVE_RESTART, PAUSE_RESTARTS, RESTART];

/// The annotations of discovery and restarts.
#[rustfmt::skip]
pub const ANNOTATIONS: [&str; 17] = [
    PEER_PORT, APPROVE_RESTART, PAUSE_RESTARTS, RESTARTS, SPEC_HASH, MEMBER, LOADED_PEERS, LAST_RESTART, SLOT_GIVEN_BACK, SLOTS,
    SLOTS_SERVED, JOINED_LISTS, SETTINGS, RESTART, DRIFTED, DIALS_PEERS, QUORUM_SET,
];

/// Whether the operator decides by this annotation.
pub(crate) fn is_annotation(name: &str) -> bool {
    ANNOTATIONS.contains(&name)
        || JOIN_ANNOTATIONS.contains(&name)
        || [
            VOLUME,
            START,
            RECOVER,
            RESET,
            UPGRADES,
            ARMS_UPGRADES,
            ORGANISATION,
            RESTART_ANYWAY,
            SPEC_HASH_WITHOUT_QUORUM,
            VETO,
            ROLLOUT,
            PUBLIC_KEY,
            ADDED,
            STANDING,
            LIST_VERSION,
            HELD,
            PROVEN,
            REPLACE,
            RESTART_SEEN,
            LABELLED,
        ]
        .contains(&name)
}

/// Annotations with which Argo CD ("Sync Options") and Flux ("Kustomization", `prune`) keep an object that is no longer
/// in the repository, or whose application is deleted.
pub const KEPT: [(&str, &str); 2] = [
    ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
    ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
];
/// Annotation of a pod: the container that `kubectl logs` and `kubectl exec` mean where none is named.
pub const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";
/// Annotation of a pod: the volumes that may be lost when the cluster autoscaler removes its machine.
pub const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";

/// Selector: all objects that the operator manages.
pub const OURS: &str = "app.kubernetes.io/managed-by=stellar-operator";
/// Selector: the known-peers lists and the Leases with slots. It excludes the leader's Lease, which changes every few
/// seconds.
pub const LISTS_AND_SLOTS: &str = "app.kubernetes.io/managed-by=stellar-operator,stellar.org/network";
/// Selectors: the pods that the operator reads. No pod matches both.
pub(crate) const PODS: [&str; 2] = [INSTANCE, "stellar.org/joined,!app.kubernetes.io/instance"];
/// Selector: the PodDisruptionBudgets of groups.
pub const BUDGETS: &str = "app.kubernetes.io/managed-by=stellar-operator,stellar.org/peers";

/// Label that Kubernetes sets on a pod of a StatefulSet: the ControllerRevision with the pod's template.
pub const REVISION: &str = "controller-revision-hash";

/// Default name of the known-peers ConfigMap.
pub const DEFAULT_PEERS_CONFIG_MAP: &str = "stellar-peers";
/// Key of the known-peers ConfigMap: newline-separated addresses. Also the name of the injected environment variable.
pub const KNOWN_PEERS: &str = "KNOWN_PEERS";
/// Key of the known-peers ConfigMap: the list as a line of TOML.
pub const KNOWN_PEERS_CFG: &str = "known-peers.cfg";
/// Key of the known-peers ConfigMap: one record per member.
pub const PEERS_JSON: &str = "peers.json";
/// Key of the known-peers ConfigMap: time and counts, for people.
pub const DISCOVERY_METADATA: &str = "discovery_metadata";
/// Key of a validator's seed in its Secret.
pub const SEED_KEY: &str = "STELLAR_CORE_SEED";
/// Key of the base config in the ConfigMap `{name}-config`.
pub const BASE_CONFIG_KEY: &str = "stellar-core.base.cfg";
/// Key of the user's own peers in the ConfigMap `{name}-config`, one per line.
pub const OWN_PEERS_KEY: &str = "known-peers";

/// Key of the captive core's config in the ConfigMap `{name}-config` of a Horizon or SorobanRpc.
pub const CAPTIVE_CORE_KEY: &str = "captive-core.cfg";
/// Key of the database's URL in the Secret of a Horizon server.
pub const DATABASE_URL_KEY: &str = "DATABASE_URL";

/// Usual names of the core container, the operator's own first.
pub const CORE_CONTAINERS: [&str; 3] = [CORE_CONTAINER, "core", "stellar-node"];
/// Name of the core container in the operator's pods.
pub const CORE_CONTAINER: &str = "stellar-core";
/// Name of the init container that writes `stellar-core.cfg`.
pub const RENDER_CONTAINER: &str = "render-config";
/// Name of the init container that creates the database.
pub const NEW_DB_CONTAINER: &str = "new-db";
/// Name of the init container that holds a pod until the first quorum set of its group is generated.
pub(crate) const QUORUM_CONTAINER: &str = "await-quorum-set";
/// Name of the init container that reports what a doubted volume holds.
pub(crate) const REPORT_CONTAINER: &str = "report-ledger";
/// Name of the init container that holds a validator until its volume was compared with the others.
pub(crate) const AWAIT_CONTAINER: &str = "await-ledger";
/// Name of the volume with the annotations [`START`] and [`START_PEERS`].
pub(crate) const START_VOLUME: &str = "ledger-order";
/// Name of the volume with the annotation [`UPGRADES`].
pub(crate) const UPGRADES_VOLUME: &str = "upgrades";
/// Name of the init container that initialises the history archives in a pod of formats 2 to 5.
pub const NEW_HIST_CONTAINER: &str = "new-hist";
/// Name of the native sidecar that serves the archive on the validator's volume, and of its port.
pub const HISTORY_CONTAINER: &str = "history";
/// Name of the native sidecar that reports whether the validator votes.
pub const HEALTH_CONTAINER: &str = "health";
/// Name of the volume with the database and buckets, and of its claim template.
pub const DATA_VOLUME: &str = "data";
/// Name of the volume with the base config.
pub const BASE_VOLUME: &str = "base";
/// Name of the volume with the list of known peers.
pub const PEERS_VOLUME: &str = "peers";
/// Its name in the pod of a guest, beside the volumes of the user.
pub(crate) const JOIN_VOLUME: &str = "stellar-operator-peers";
/// Name of the volume with `stellar-core.cfg`. It is in memory, because the file holds the seed.
pub const CONFIG_VOLUME: &str = "config";
/// Name of the scratch volume, mounted at /tmp.
pub const TMP_VOLUME: &str = "tmp";
/// Name of the volume with a seed from a CSI driver.
pub const SEED_VOLUME: &str = "seed";
/// Name of the peer port in the operator's pods.
pub const PEER_PORT_NAME: &str = "peer";
/// Usual names of the peer port.
pub const PEER_PORT_NAMES: [&str; 2] = [PEER_PORT_NAME, "core-peer"];
/// stellar-core's HTTP command port, which listens on localhost only.
pub const HTTP_PORT: u16 = 11626;
/// Port of the `health` sidecar.
pub const HEALTH_PORT: u16 = 11628;
/// Its port in the pod of a Horizon or SorobanRpc: the captive core of Stellar RPC answers queries at the other one.
pub(crate) const CONSUMER_HEALTH_PORT: u16 = 11627;
/// Port of the `history` sidecar.
pub const HISTORY_PORT: u16 = 11629;

/// Name of the container of a Horizon server.
pub const HORIZON_CONTAINER: &str = "horizon";
/// Name of the container of a Stellar RPC server.
pub const RPC_CONTAINER: &str = "stellar-rpc";
/// Name of the API port of a Horizon or SorobanRpc, in its pods and its Service.
pub const API_PORT_NAME: &str = "http";
/// Number of the API port: the default of both programs.
pub const API_PORT: u16 = 8000;
/// Name of the metrics port of a Horizon or SorobanRpc. It is in no Service.
pub const ADMIN_PORT_NAME: &str = "admin";
/// Number of the metrics port, as in SDF's charts.
pub const ADMIN_PORT: u16 = 6061;

/// Field manager of the builders' fields.
pub const MANAGER: &str = "stellar-operator";
/// Field manager of `spec.replicas`, and of a Deployment's owner.
pub const MANAGER_REPLICAS: &str = "stellar-operator-replicas";
/// Field manager of restarts for peers and of the persistent record.
pub const MANAGER_ROLLOUT: &str = "stellar-operator-rollout";
/// Field manager of discovery's part of a StellarNode's status.
pub const MANAGER_PEERS_STATUS: &str = "stellar-operator-peers-status";
/// Field manager of the controller's part of a StellarNode's status.
pub const MANAGER_NODE_STATUS: &str = "stellar-operator-node-status";
/// Former field manager of the condition `Ledger`.
pub(crate) const MANAGER_LEDGER_STATUS: &str = "stellar-operator-ledger-status";
/// Former field manager of the condition `Upgraded` and of `status.ledger`.
pub(crate) const MANAGER_UPGRADES_STATUS: &str = "stellar-operator-upgrades-status";
/// Field manager of the leader's Lease.
pub const MANAGER_LEADER: &str = "stellar-operator-leader";
/// The leader's Lease, in the operator's namespace.
pub const LEADER_LEASE: &str = "stellar-operator-leader";
/// The image of this program, unless another is named.
pub(crate) const OPERATOR_IMAGE: &str = concat!("stellar-operator:", env!("CARGO_PKG_VERSION"));
/// Reporter of the Events.
pub const REPORTER: &str = "stellar-operator";

/// Default name of the Secret with the webhook's certificate.
pub const DEFAULT_CERTIFICATE_SECRET: &str = "stellar-operator-webhook-cert";
/// Key of the certificate Secret: the current CA.
pub const CA_CERT: &str = "ca.crt";
/// Key of the certificate Secret: private key of the current CA.
pub const CA_KEY: &str = "ca.key";
/// Key of the certificate Secret: the webhook's certificate.
pub const TLS_CERT: &str = "tls.crt";
/// Key of the certificate Secret: private key of the webhook's certificate.
pub const TLS_KEY: &str = "tls.key";
/// Key of the certificate Secret: the next CA, which signs once it is trusted everywhere.
pub const NEXT_CA_CERT: &str = "next-ca.crt";
/// Key of the certificate Secret: private key of the next CA.
pub const NEXT_CA_KEY: &str = "next-ca.key";
/// Key of the certificate Secret: former CAs, still trusted.
pub const PREVIOUS_CA_CERTS: &str = "previous-ca.crt";
/// Default name of both webhook configurations.
pub const DEFAULT_WEBHOOK_CONFIGURATION: &str = "stellar-operator";
/// Default name of the webhook's Service.
pub const DEFAULT_WEBHOOK_SERVICE: &str = "stellar-operator-webhook";

/// The value of the label [`PEERS`] for a ConfigMap of this name.
pub fn peers_value(config_map: &str) -> String {
    // A label value must be shorter than a name may be.
    match config_map.len() {
        ..=LABEL_LIMIT => config_map.to_owned(),
        _ => crate::util::digest::short_hex(config_map.as_bytes(), 16),
    }
}

/// Selector of a node's pods.
pub fn pod_selector(node: &str) -> String {
    format!("{NAME}={STELLAR_NODE},{INSTANCE}={node}")
}

/// Suffix of the name of a node's base config ConfigMap.
pub const CONFIG_SUFFIX: &str = "-config";

/// Name of a node's base config ConfigMap.
pub fn config_map_name(node: &str) -> String {
    format!("{node}{CONFIG_SUFFIX}")
}

/// Name of the headless Service of a validator.
pub fn headless_service_name(node: &str) -> String {
    format!("{node}-headless")
}

/// Name of the only pod of a validator, or of another StatefulSet: a StatefulSet numbers its pods from 0.
pub fn pod_name(stateful_set: &str) -> String {
    format!("{stateful_set}-0")
}

/// DNS name of that pod behind its headless Service, without `.svc` and the cluster domain (Kubernetes docs,
/// "StatefulSets, Stable Network ID").
pub fn pod_host(node: &str, namespace: &str) -> String {
    format!("{}.{}.{namespace}", pod_name(node), headless_service_name(node))
}

/// Name of the volume claim that Kubernetes creates for that pod from the template [`DATA_VOLUME`].
pub fn pod_claim_name(node: &str) -> String {
    format!("{DATA_VOLUME}-{}", pod_name(node))
}

/// The validator that would use a volume claim of this name; the inverse of [`pod_claim_name`].
pub(crate) fn node_name_from_pvc(claim: &str) -> Option<&str> {
    claim.strip_prefix(DATA_VOLUME)?.strip_prefix('-')?.strip_suffix("-0")
}

/// Name of the pod with which `reset` empties the database of a Horizon.
pub(crate) fn reset_pod_name(node: &str) -> String {
    format!("{node}-reset")
}

/// Name of a SorobanRpc's volume claim.
pub fn claim_name(node: &str) -> String {
    format!("{node}-data")
}

/// Name of the Lease with the slots of a network, by the short hash of the network.
pub fn slots_lease_name(network_hash: &str) -> String {
    format!("stellar-turns-{network_hash}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_are_of_our_labels() {
        assert_eq!(OURS, format!("{MANAGED_BY}={OPERATOR}"));
        assert_eq!(LISTS_AND_SLOTS, format!("{OURS},{NETWORK}"));
        assert_eq!(BUDGETS, format!("{OURS},{PEERS}"));
        assert!(USER_ANNOTATIONS.iter().all(|name| ANNOTATIONS.contains(name)));
    }
}
