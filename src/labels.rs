//! Every label, annotation and object name that this program reads or writes.
//!
//! Any name that is used in more than one file is defined here. docs/labels.md is generated from the comments that
//! start with "Label" or "Annotation". In those comments, "(metadata)" means that the annotation is on the StatefulSet
//! itself rather than on its pod template, and "see `Type`" points to the code that defines the value.

#![warn(missing_docs)]

/// Maximum length of a DNS label, a label value, and a label name without its prefix (RFC 1123; "Labels and
/// Selectors").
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
/// Label of the peer list and of validators' pods: a short hash of the network's passphrase.
pub const NETWORK: &str = "stellar.org/network";

/// Label of validators' pods and of their group's PodDisruptionBudget: the name of the peer list, see [`peers_value`].
pub const PEERS: &str = "stellar.org/peers";

/// Label of a user-managed StatefulSet, or of its pod template: the name of the peer list to join.
pub(crate) const JOIN: &str = "stellar.org/join";
/// Label that the webhook adds to a user-managed StatefulSet and its pods: the peer list that they have joined.
pub(crate) const JOINED: &str = "stellar.org/joined";
/// Annotation of a user-managed StatefulSet: the container that runs stellar-core.
pub(crate) const CORE_CONTAINER_NAME: &str = "stellar.org/core-container";
/// Annotation of a user-managed StatefulSet: stellar-core's `HTTP_PORT`.
pub(crate) const COMMAND_PORT: &str = "stellar.org/command-port";
/// Annotation of a user-managed StatefulSet without a PVC: `true` allows replacing its pods, although that loses their
/// ledger.
pub(crate) const ACCEPT_DATA_LOSS: &str = "stellar.org/accept-data-loss";
/// Annotation of a user-managed StatefulSet: the name of the volume that contains the ledger.
pub(crate) const LEDGER_VOLUME: &str = "stellar.org/ledger-volume";
/// Annotation of a user-managed StatefulSet: the requests and limits of its sidecar.
pub(crate) const SIDECAR_RESOURCES: &str = "stellar.org/sidecar-resources";
/// Annotation of a user-managed StatefulSet: the image pull Secret for the operator's sidecar.
pub(crate) const SIDECAR_PULL_SECRET: &str = "stellar.org/sidecar-pull-secret";
/// Annotation of a user-managed StatefulSet: `true` declares that each pod has its own seed, which allows several
/// replicas.
pub(crate) const DISTINCT_SEEDS: &str = "stellar.org/distinct-seeds";
/// Annotation of a user-managed StatefulSet: with `true`, the operator rather than Kubernetes replaces outdated pods,
/// each in a restart slot.
pub(crate) const PROTECT: &str = "stellar.org/protect";
/// The annotations that apply only to a user-managed StatefulSet or its pod template.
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
/// Annotation of a user-managed pod template: what the webhook added to the template, see `AdmissionRecord`.
pub(crate) const ADDED: &str = "stellar.org/added";
/// Annotation of a user-managed StatefulSet: the status that its sidecar last reported, see `RecordedStatus`.
pub(crate) const STANDING: &str = "stellar.org/standing";
/// Annotation of a protected StatefulSet: the user's update strategy, which was replaced with `OnDelete`, see
/// `HoldRecord`.
pub(crate) const HELD: &str = "stellar.org/held";
/// Annotation of a protected StatefulSet: the revision and identity with which its pod last voted, see `ProvenState`.
pub(crate) const PROVEN: &str = "stellar.org/proven";
/// Annotation of a user-managed StatefulSet: the UID of a pod to replace once it gets a restart slot.
pub(crate) const REPLACE: &str = "stellar.org/replace";
/// Annotation of a user-managed StatefulSet: the digest of the last [`RESTART`] that the operator passed on to its
/// pods.
pub(crate) const RESTART_SEEN: &str = "stellar.org/restart-seen";
/// Annotation of a user-managed pod: the labels that the operator added to the pod.
pub(crate) const LABELLED: &str = "stellar.org/labelled";
/// Annotation of a user-managed pod: changes with the peer list, so that the kubelet refreshes the mounted list at
/// once.
pub(crate) const LIST_VERSION: &str = "stellar.org/list-version";

/// Annotation of a validator's StatefulSet: the port that other validators dial.
pub const PEER_PORT: &str = "stellar.org/peer-port";
/// Annotation of a pod template: time of the last restart to reload the peer list (RFC 3339).
pub const RESTARTS: &str = "stellar.org/restarts.io";
/// Annotation of a pod template: hash of the part of the StellarNode's spec that the template was built from.
pub const SPEC_HASH: &str = "stellar.org/spec-hash";
/// Annotation of a validator's pod: its `health` container makes stellar-core dial members that join or move.
pub const DIALS_PEERS: &str = "stellar.org/dials-peers";
/// Annotation of a validator's pod: hash of the settings that determine its quorum set.
pub const QUORUM_SET: &str = "stellar.org/quorum-set";
/// Annotation of a validator's StatefulSet (metadata): the validator's group membership, which must survive restarts of
/// the pod and the operator, see `MemberRecord`.
pub const MEMBER: &str = "stellar.org/member";
/// Annotation of a StatefulSet (metadata): the peer list that the pod is assumed to have loaded if it reports none.
pub const LOADED_PEERS: &str = "stellar.org/loaded-peers";
/// Annotation of a StatefulSet (metadata): when the validator last restarted to reload the peer list, and for which set
/// of peers, see `LastRestart`.
pub const LAST_RESTART: &str = "stellar.org/last-restart";
/// Annotation of a pod template: a hash of everything that the pod runs, apart from its peers and its quorum set.
pub(crate) const SOFTWARE_HASH: &str = "stellar.org/software-hash";
/// Annotation of a StatefulSet (metadata): the validator's last restart for a hang, see `HangRestart`.
pub(crate) const HANG_RESTART: &str = "stellar.org/hang-restart";
/// Annotation of a StatefulSet (metadata): the time of a restart slot that was released unused, see `Step::GiveBack`.
pub const SLOT_GIVEN_BACK: &str = "stellar.org/turn-given-back";
/// Annotation of a StellarNode or a user-managed StatefulSet: approves the pending change with this hash. That can be a
/// restart with `--restart manual`, a recovery plan, a generated quorum set that could lose a ledger, or a rollout that
/// has failed at one validator.
pub const APPROVE_RESTART: &str = "stellar.org/approve-restart";
/// Annotation of a StellarNode, a user-managed StatefulSet or a namespace: any value except `false` pauses restarts.
pub const PAUSE_RESTARTS: &str = "stellar.org/pause-restarts";
/// Annotation of a StellarNode or a user-managed StatefulSet: each new value restarts the node once; a validator waits
/// for a restart slot. The pod template stores a digest of the last applied value.
pub const RESTART: &str = "stellar.org/restart";
/// Start of the value that `stellar-operator restart` gives to [`RESTART`] for Horizon and RPC. Only such a value replaces
/// a pod that an earlier release built.
pub(crate) const REBUILD_PREFIX: &str = "rebuild-";
/// Annotation of a StatefulSet (metadata): the fields that another program changed, see `Drift`.
pub const DRIFTED: &str = "stellar.org/drifted";
/// Annotation of a StatefulSet (metadata): another program's edit of the pod template, which waits for a restart slot.
/// Removing the annotation discards the edit.
pub(crate) const WAITING_EDIT: &str = "stellar.org/waiting-edit";
/// Annotation of a validator's pod template: the ID of the last [`WAITING_EDIT`] that the operator applied.
pub(crate) const APPLIED_EDIT: &str = "stellar.org/applied-edit";
/// Annotation of a network's restart Lease: the validators that hold a restart slot, see `Slot`.
pub const SLOTS: &str = "stellar.org/turns";
/// Annotation of a network's restart Lease: when each namespace last had a restart slot, see `SlotLease`.
pub const SLOTS_SERVED: &str = "stellar.org/turns-served";
/// Annotation of a network's restart Lease: the peer lists that are joined across namespaces, see `SlotLease`.
pub const JOINED_LISTS: &str = "stellar.org/joined-lists";
/// Annotation of the peer list: the settings of the operator that writes it, see `PublishedSettings`.
pub const SETTINGS: &str = "stellar.org/operator-settings";
/// Annotation of a validator's PVC: the network that its ledger belongs to, see `LedgerRecord`.
pub(crate) const LEDGER: &str = "stellar.org/ledger";
/// Annotation of a validator's or RPC's PVC: the last StellarNode that used it, and that node's network, see `PvcUser`.
pub(crate) const USED_BY: &str = "stellar.org/used-by";
/// Annotation of a PVC, a Namespace or the CRD: with the value `true`, the admission policies allow its deletion.
pub(crate) const ALLOW_DELETION: &str = "stellar.org/allow-deletion";
/// Annotation of a validator's pod: the change whose new images are being tried in this pod, see `PreflightRecord`.
pub(crate) const PREFLIGHT: &str = "stellar.org/preflight";
/// Annotation of a validator's pod template: the name expected in the marker file that identifies its volume, see
/// `Marker`.
pub(crate) const VOLUME: &str = "stellar.org/volume";
/// Annotation of a validator's pod: the operator's permission to start stellar-core, see `StartPermit`.
pub(crate) const START: &str = "stellar.org/start";
/// Annotation of a validator's pod: the validators that start together with this pod, in the format of [`PEERS_JSON`].
pub(crate) const START_PEERS: &str = "stellar.org/start-peers";
/// Annotation of a validator's pod: changes repeatedly to prompt the kubelet, until it has delivered [`START`] to the
/// pod.
pub(crate) const START_REMINDER: &str = "stellar.org/start-reminder";
/// Annotation of a validator's pod: allows `new-db` to empty a PostgreSQL database. The value is the pod's UID, so that
/// a copy in a template or backup cannot authorise another pod.
pub(crate) const EMPTY_DATABASE: &str = "stellar.org/empty-database";
/// Annotation of a StellarNode: requests a comparison of the ledgers on a halted network's volumes. The value is the
/// UID of the pod to stop, or any new text if the validator is suspended.
pub(crate) const RECOVER: &str = "stellar.org/recover";
/// Annotation of a StellarNode: lets a Horizon or RPC node start after a recovery, by declaring that its data contains
/// no ledger lost by the recovery plan with this hash.
pub(crate) const RESET: &str = "stellar.org/reset";
/// Annotation of a validator's pod: the network upgrades that its `health` container tells stellar-core to vote for,
/// see `Parameters`.
pub(crate) const UPGRADES: &str = "stellar.org/upgrades";
/// Annotation of a validator's pod template: its `health` container reads [`UPGRADES`].
pub(crate) const ARMS_UPGRADES: &str = "stellar.org/arms-upgrades";
/// Annotation of a validator's pod template: the public keys of the organisation's validators, which the `health`
/// container monitors.
pub(crate) const ORGANISATION: &str = "stellar.org/organisation";
/// Annotation of a validator's pod template: hash of its spec without peers and the quorum set.
pub(crate) const SPEC_HASH_WITHOUT_QUORUM: &str = "stellar.org/spec-hash-without-quorum";
/// Annotation of a pod with a blocked restart: the validator whose absence means that this restart would break the
/// quorum.
pub(crate) const VETO: &str = "stellar.org/veto";
/// Annotation of a network's restart Lease: the validators that received a changed template in the current rollout, the
/// changes that are held back, and deleted validators that are still in a quorum set.
pub(crate) const ROLLOUT: &str = "stellar.org/rollout";
/// Annotation of a StellarNode or a StatefulSet: lets the restart with this hash go ahead, although its organisation or
/// its network may need the validator.
pub(crate) const RESTART_ANYWAY: &str = "stellar.org/restart-anyway";
/// Annotation of a StellarNode: the validator's public key, so that the first quorum set can be generated before a pod
/// has reported the key.
pub(crate) const PUBLIC_KEY: &str = "stellar.org/public-key";
/// Annotation of a StellarNode: how many validators its new network has. Once they all exist, the first quorum set is
/// generated without waiting for `--quiet`.
pub(crate) const VALIDATOR_COUNT: &str = "stellar.org/validator-count";
/// The `unhealthyPodEvictionPolicy` with which a PodDisruptionBudget also protects pods that are not Ready.
pub(crate) const STRICT_EVICTION: &str = "IfHealthyBudget";
/// Annotation of a Horizon or SorobanRpc pod template: hash of the settings that are derived from the network's
/// validators.
pub(crate) const UPSTREAM: &str = "stellar.org/upstream";
/// Annotation of a Horizon or SorobanRpc pod template: the quorum set of the captive core, see `CaptiveQuorumSet`.
pub(crate) const TRUSTED: &str = "stellar.org/trusted";
/// Key of `spec.podAnnotations`: the ID that `init` assigned to the network. The ID is in the spec because the API
/// server calls the webhook only for changes to the spec.
pub(crate) const NETWORK_ID: &str = "stellar.org/network-id";
/// The operator's annotations that a user may set on a StellarNode or a StatefulSet.
pub const USER_ANNOTATIONS: [&str; 4] = [PEER_PORT, APPROVE_RESTART, PAUSE_RESTARTS, RESTART];

/// The annotations that the operator's decisions depend on, apart from the [`JOIN_ANNOTATIONS`].
#[rustfmt::skip]
const ANNOTATIONS: &[&str] = &[
    ADDED, APPLIED_EDIT, APPROVE_RESTART, ARMS_UPGRADES, DIALS_PEERS, DRIFTED, HANG_RESTART, HELD, JOINED_LISTS,
    LABELLED, LAST_RESTART, LIST_VERSION, LOADED_PEERS, MEMBER, ORGANISATION, PAUSE_RESTARTS, PEER_PORT, PREFLIGHT,
    PROVEN, PUBLIC_KEY, QUORUM_SET, RECOVER, REPLACE, RESET, RESTART, RESTARTS, RESTART_ANYWAY, RESTART_SEEN, ROLLOUT,
    SETTINGS, SLOTS, SLOTS_SERVED, SLOT_GIVEN_BACK, SOFTWARE_HASH, SPEC_HASH, SPEC_HASH_WITHOUT_QUORUM, STANDING, START,
    UPGRADES, VALIDATOR_COUNT, VETO, VOLUME, WAITING_EDIT,
];

/// Returns `true` if the operator's decisions depend on this annotation.
pub(crate) fn is_operator_annotation(name: &str) -> bool {
    ANNOTATIONS.contains(&name) || JOIN_ANNOTATIONS.contains(&name)
}

/// Annotations that stop Argo CD ("Sync Options") and Flux ("Kustomization", `prune`) from deleting an object when it
/// leaves the repository or its application is deleted.
pub const KEPT: [(&str, &str); 2] = [
    ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
    ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
];
/// Annotation of the operator's ConfigMaps: keeps Stakater's Reloader from restarting the pods that use them. Each new pod
/// changes the peer list, so those restarts would never end.
pub(crate) const RELOADER_IGNORE: &str = "reloader.stakater.com/ignore";
/// Annotation of a pod: the default container for `kubectl logs` and `kubectl exec`.
pub const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";
/// Annotation of a pod: the volumes that may be lost when the cluster autoscaler removes its machine.
pub const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";

/// Selector: all objects that the operator manages.
pub const OURS: &str = "app.kubernetes.io/managed-by=stellar-operator";
/// Selector: the peer lists and the Leases with slots. It excludes the leader's Lease, which changes every few
/// seconds.
pub const LISTS_AND_SLOTS: &str = "app.kubernetes.io/managed-by=stellar-operator,stellar.org/network";
/// Selectors: the pods that the operator reads. No pod matches both.
pub(crate) const PODS: [&str; 2] = [INSTANCE, "stellar.org/joined,!app.kubernetes.io/instance"];
/// Selector: the PodDisruptionBudgets of groups.
pub const BUDGETS: &str = "app.kubernetes.io/managed-by=stellar-operator,stellar.org/peers";

/// Label that Kubernetes sets on a pod of a StatefulSet: the ControllerRevision with the pod's template.
pub const REVISION: &str = "controller-revision-hash";

/// Default name of the peer list.
pub const DEFAULT_PEERS_CONFIG_MAP: &str = "stellar-peers";
/// Key of the peer list: newline-separated addresses. Also the name of the injected environment variable.
pub const KNOWN_PEERS: &str = "KNOWN_PEERS";
/// Key of the peer list: the list as a line of TOML.
pub const KNOWN_PEERS_CFG: &str = "known-peers.cfg";
/// Key of the peer list: one record per member.
pub const PEERS_JSON: &str = "peers.json";
/// Key of the peer list: a human-readable timestamp and counts.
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
/// Name of the init container that waits until the group's first quorum set has been generated.
pub(crate) const QUORUM_CONTAINER: &str = "await-quorum-set";
/// Name of the init container that reports the ledger on an unverified volume.
pub(crate) const REPORT_CONTAINER: &str = "report-ledger";
/// Name of the init container that waits until the validator's volume has been compared with the others.
pub(crate) const AWAIT_CONTAINER: &str = "await-ledger";
/// Name of the volume with the annotations [`START`] and [`START_PEERS`].
pub(crate) const START_VOLUME: &str = "ledger-order";
/// Name of the volume with the annotation [`UPGRADES`].
pub(crate) const UPGRADES_VOLUME: &str = "upgrades";
/// Name of the init container that initialises the history archives in older pod templates (formats 2 to 5).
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
/// Name of the peer list's volume in a user-managed pod, where it must not collide with the user's volumes.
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
/// Port of the `health` sidecar in a Horizon or SorobanRpc pod. Stellar RPC's captive core uses [`HEALTH_PORT`] for
/// queries.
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

/// Field manager of the fields that are built from a StellarNode's spec.
pub const MANAGER: &str = "stellar-operator";
/// Field manager of `spec.replicas`, and of a Deployment's owner.
pub const MANAGER_REPLICAS: &str = "stellar-operator-replicas";
/// Field manager of restarts that reload the peer list, and of the [`MEMBER`] record.
pub const MANAGER_ROLLOUT: &str = "stellar-operator-rollout";
/// Field manager of the edits by other programs that have waited for a restart slot.
pub(crate) const MANAGER_EDITS: &str = "stellar-operator-edits";
/// Field manager of the labels that a StatefulSet or Deployment gets from `spec.podLabels` after its creation.
pub(crate) const MANAGER_LABELS: &str = "stellar-operator-labels";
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
/// The operator's default image.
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

/// Returns the value of the [`PEERS`] label for a peer list. A name that is too long for a label value is hashed.
pub fn peers_value(config_map: &str) -> String {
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

/// Name of the Service through which partners reach a validator. `init` writes it.
pub(crate) fn partners_service_name(node: &str) -> String {
    format!("{node}-partners")
}

/// Name of the only pod of a validator, or of another StatefulSet: a StatefulSet numbers its pods from 0.
pub fn pod_name(stateful_set: &str) -> String {
    format!("{stateful_set}-0")
}

/// DNS name of a validator's pod, without `.svc` and the cluster domain (Kubernetes docs, "StatefulSets, Stable Network
/// ID").
pub fn pod_host(node: &str, namespace: &str) -> String {
    format!("{}.{}.{namespace}", pod_name(node), headless_service_name(node))
}

/// Name of the PVC that Kubernetes creates for a validator's pod from the [`DATA_VOLUME`] claim template.
pub fn pod_claim_name(node: &str) -> String {
    format!("{DATA_VOLUME}-{}", pod_name(node))
}

/// The validator that would use a PVC of this name; the inverse of [`pod_claim_name`].
pub(crate) fn node_name_from_pvc(claim: &str) -> Option<&str> {
    claim.strip_prefix(DATA_VOLUME)?.strip_prefix('-')?.strip_suffix("-0")
}

/// Name of the pod with which `reset` empties the database of a Horizon.
pub(crate) fn reset_pod_name(node: &str) -> String {
    format!("{node}-reset")
}

/// Name of a SorobanRpc's PVC.
pub fn claim_name(node: &str) -> String {
    format!("{node}-data")
}

/// Name of a network's restart Lease, which stores its slots. Stored names call a slot a "turn".
pub fn slots_lease_name(network_hash: &str) -> String {
    format!("stellar-turns-{network_hash}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_and_user_annotations_use_the_declared_names() {
        assert_eq!(OURS, format!("{MANAGED_BY}={OPERATOR}"));
        assert_eq!(LISTS_AND_SLOTS, format!("{OURS},{NETWORK}"));
        assert_eq!(BUDGETS, format!("{OURS},{PEERS}"));
        assert!(USER_ANNOTATIONS.iter().all(|name| ANNOTATIONS.contains(name)));
    }
}
