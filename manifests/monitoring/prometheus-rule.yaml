# Generated from rules.yaml.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: stellar-operator
spec:
  groups:
    - name: stellar-operator
      rules:
        - alert: StellarOperatorWithoutLeader
          # The second clause detects an operator whose metrics have disappeared, and the third a day without any metrics.
          expr: >-
            max by (job, namespace) (stellar_operator_leader) == 0
            or (max by (job, namespace) (max_over_time(stellar_operator_leader[1d])) unless max by (job, namespace) (stellar_operator_leader))
            or absent(max_over_time(stellar_operator_leader[1d]))
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: No stellar-operator replica is the leader.
            description: Validators keep running, but peer lists and rollouts are frozen. Check the operator's pods and their logs.
            runbook_url: docs/operations.md#stellaroperatorwithoutleader
        - alert: StellarOperatorTwoLeaders
          expr: count by (job, namespace) (stellar_operator_leader == 1) > 1
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: More than one stellar-operator replica claims to be the leader.
            description: Check whether a replica has lost its connection to the API server. Two leaders cannot grant the same restart slot.
            runbook_url: docs/operations.md#stellaroperatortwoleaders
        - alert: StellarOperatorNotReady
          expr: min by (job, namespace, pod) (stellar_operator_ready) == 0
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.namespace }}/{{ $labels.pod }} has not been ready for ten minutes."
            description: If no replica is ready, StellarNodes cannot be created or changed. If the leader is not ready, no StellarNode is reconciled.
            runbook_url: docs/operations.md#stellaroperatornotready
        - alert: StellarNamespaceNotWatched
          expr: max by (namespace) (stellar_operator_namespace_awaited) > 0
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: "The operator cannot watch namespace {{ $labels.namespace }}."
            description: The operator does not update that namespace's peer lists or restart the validators of its networks. Check the leader's log for the API error.
            runbook_url: docs/operations.md#stellarnamespacenotwatched
        - alert: StellarVolumeFills
          # Less than 10 % is free, or less than 30 % and the volume will be full within four days.
          expr: >-
            (kubelet_volume_stats_available_bytes < 0.1 * kubelet_volume_stats_capacity_bytes
            or (kubelet_volume_stats_available_bytes < 0.3 * kubelet_volume_stats_capacity_bytes
            and predict_linear(kubelet_volume_stats_available_bytes[6h], 4 * 24 * 3600) < 0))
            and on (namespace, persistentvolumeclaim) stellar_operator_volume_claim
          for: 15m
          keep_firing_for: 5m
          labels:
            severity: warning
          annotations:
            summary: "The volume {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} is nearly full."
            description: A node stops when its volume is full. Raise spec.storage.size of its StellarNode.
            runbook_url: docs/operations.md#stellarvolumefills
        - alert: StellarVolumeRunsOutOfInodes
          # The thresholds match StellarVolumeFills. A file system without an inode limit reports 0 for both metrics.
          expr: >-
            (kubelet_volume_stats_inodes_free < 0.1 * kubelet_volume_stats_inodes
            or (kubelet_volume_stats_inodes_free < 0.3 * kubelet_volume_stats_inodes
            and predict_linear(kubelet_volume_stats_inodes_free[6h], 4 * 24 * 3600) < 0))
            and on (namespace, persistentvolumeclaim) stellar_operator_volume_claim
          for: 15m
          keep_firing_for: 5m
          labels:
            severity: warning
          annotations:
            summary: "The volume {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has few inodes left."
            description: A node stops when it cannot create a file, however many bytes are free. Raise spec.storage.size of its StellarNode.
            runbook_url: docs/operations.md#stellarvolumerunsoutofinodes
        - alert: StellarBackupStale
          expr: max by (namespace, reason) (stellar_operator_nodes{condition="BackupCurrent"}) > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "Validators in {{ $labels.namespace }} whose backup is behind or damaged ({{ $labels.reason }}): {{ $value }}."
            # The file is not a label of the alert, because each change of a label would restart the five-minute timer.
            description: >-
              A restore would lose the ledgers after status.backup.ledger. See the BackupCurrent condition for the cause.
              {{- range printf "topk(5, count by (file) (stellar_health_backup_damaged{namespace=%q}))" $labels.namespace | query }}
              Missing or damaged: {{ .Labels.file }}{{ end }}
            runbook_url: docs/operations.md#stellarbackupstale
        - alert: StellarPvcDeleted
          # No delay: the data is lost as soon as the pod stops.
          expr: max by (namespace) (max_over_time(stellar_operator_nodes{reason="PvcDeleted"}[2m])) > 0
          labels:
            severity: critical
          annotations:
            summary: "A PVC of a node in {{ $labels.namespace }} is being deleted."
            description: The data is lost when the pod stops. Set the PersistentVolume's reclaim policy to Retain now.
            runbook_url: docs/operations.md#stellarpvcdeleted
        - alert: StellarStorageUnhealthy
          # This also covers local paths and emptyDirs, which have no kubelet metrics. The 2m range spans container restarts.
          expr: >-
            max by (namespace, reason) (max_over_time(stellar_operator_nodes{condition="StorageHealthy", reason!~".*Low|PvcDeleted"}[2m])) > 0
            or (max by (namespace, reason) (max_over_time(stellar_operator_nodes{condition="StorageHealthy", reason=~".*Low"}[2m])) > 0
            unless on (namespace) ALERTS{alertname=~"StellarVolumeFills|StellarVolumeRunsOutOfInodes"})
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "Nodes in {{ $labels.namespace }} whose volume needs attention ({{ $labels.reason }}): {{ $value }}."
            description: See each node's StorageHealthy condition, or `stellar-operator peers`, for the problem and its fix.
            runbook_url: docs/operations.md#stellarstorageunhealthy
        - alert: StellarReleaseTooOld
          expr: max by (namespace, node_type, reason) (max_over_time(stellar_operator_nodes{condition="ProtocolSupported"}[2m])) > 0
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: "StellarNodes in {{ $labels.namespace }} of type {{ $labels.node_type }} that are too old for their network ({{ $labels.reason }}): {{ $value }}."
            description: These nodes cannot follow the ledger. Raise spec.version to a release that supports the network's protocol, which the ProtocolSupported condition names.
            runbook_url: docs/operations.md#stellarreleasetooold
        - alert: StellarSeedInUse
          expr: max by (namespace, configmap) (stellar_operator_shared_seeds) > 0
          # Keep firing across a change of leader, which interrupts the group metrics.
          keep_firing_for: 5m
          labels:
            severity: critical
          annotations:
            summary: "Validators of {{ $labels.namespace }}/{{ $labels.configmap }} that share a seed with another running pod: {{ $value }}."
            description: Two nodes with one seed harm consensus. Suspend one of the nodes immediately. The SeedInUse condition names the pods.
            runbook_url: docs/operations.md#stellarseedinuse
        - alert: StellarGroupLosesQuorum
          # With fewer than three members there is no majority to lose.
          expr: >-
            3 * max by (namespace, configmap) (stellar_operator_group_voting_members)
            < 2 * (max by (namespace, configmap) (stellar_operator_group_members) > 2)
          for: 5m
          # Keep firing across a change of leader, which interrupts the group metrics.
          keep_firing_for: 5m
          labels:
            severity: critical
          annotations:
            summary: "Fewer than two thirds of the members of {{ $labels.namespace }}/{{ $labels.configmap }} vote."
            description: If the network depends on this group, it has halted or is about to halt. Run stellar-operator peers to see which validators are not voting.
            runbook_url: docs/operations.md#stellargrouplosesquorum
        - alert: StellarLedgerStalled
          # An old ledger does not indicate a halt if the validator is catching up, or if its clock is ahead.
          # StellarGroupLosesQuorum covers groups of three or more.
          expr: >-
            min by (namespace, network) (stellar_core_ledger_age unless stellar_core_catching_up == 1) > 60
            unless on (namespace, network) (changes(stellar_core_ledger_num[2m]) > 0 unless stellar_core_catching_up == 1)
            unless on (namespace) ALERTS{alertname="StellarGroupLosesQuorum"}
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: "No validator in {{ $labels.namespace }} closes ledgers of {{ $labels.network }}."
            description: The network has halted, or these validators have lost their connection to it.
            runbook_url: docs/operations.md#stellarledgerstalled
        - alert: StellarGroupToleratesNoFailure
          # Groups of up to three validators are excluded, because they normally tolerate no failure.
          expr: >-
            max by (namespace, configmap) (stellar_operator_tolerated_failures) == 0
            and max by (namespace, configmap) (stellar_operator_group_members) > 3
          for: 20m
          labels:
            severity: warning
          annotations:
            summary: "The quorum sets of {{ $labels.namespace }}/{{ $labels.configmap }} tolerate no further failure."
            description: The network halts if one more validator fails or restarts.
            runbook_url: docs/operations.md#stellargrouptoleratesnofailure
        - alert: StellarArchiveNotPublished
          # A checkpoint is due every 64 ledgers. A failure is ignored if a retry succeeds.
          expr: >-
            increase(stellar_core_history_publish_failure_count[20m]) > 0
            and increase(stellar_core_history_publish_success_count[20m]) == 0
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.namespace }}/{{ $labels.pod }} fails to publish to its history archives."
            description: Other validators need published checkpoints to catch up after a long outage. Check stellar-core's log for the error.
            runbook_url: docs/operations.md#stellararchivenotpublished
        - alert: StellarArchiveFallsBehind
          # stellar-core does not count a slow or hanging upload as a failure.
          expr: max by (namespace, pod) (stellar_core_history_publish_queue) > 2
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "Checkpoints that {{ $labels.namespace }}/{{ $labels.pod }} has not published yet: {{ $value }}."
            description: Losing the validator's volume now would leave a gap in its history archive. Check for slow or hanging uploads.
            runbook_url: docs/operations.md#stellararchivefallsbehind
        - alert: StellarQuorumAtRisk
          # Requiring a missing validator excludes sets that never tolerate a failure. If all validators are in the cluster,
          # StellarGroupToleratesNoFailure covers this.
          expr: >-
            count by (namespace, network) (stellar_core_quorum_fail_at == 1 and stellar_core_quorum_missing > 0)
            unless on (namespace) stellar_operator_tolerated_failures
          for: 20m
          labels:
            severity: warning
          annotations:
            summary: "Validators in {{ $labels.namespace }} that will halt if one more validator in their quorum set fails: {{ $value }}."
            description: Votes from at least one validator in the quorum set are already missing.
            runbook_url: docs/operations.md#stellarquorumatrisk
        - alert: StellarQuorumsDoNotIntersect
          expr: min by (namespace, network) (stellar_core_quorum_transitive_intersection) == 0
          # A change of several quorum sets takes several restarts.
          for: 10m
          labels:
            severity: critical
          annotations:
            summary: "Validators in {{ $labels.namespace }} report that not all quorums of {{ $labels.network }} intersect."
            description: Two groups of validators could close different ledgers, which would fork the network. Check the quorum sets.
            runbook_url: docs/operations.md#stellarquorumsdonotintersect
        - alert: StellarValidatorStoppedVoting
          # The sidecar's metric reacts first, even while the operator is down. The second clause detects a missing pod.
          expr: >-
            count by (namespace) (stellar_health_voting == 0 and max_over_time(stellar_health_voting[1h]) == 1)
            or sum by (namespace) (max by (namespace, configmap) (stellar_operator_members) - max by (namespace, configmap) (stellar_operator_voting_members)) > 0
          for: 30s
          labels:
            severity: warning
          annotations:
            summary: "Validators in {{ $labels.namespace }} that have stopped voting: {{ $value }}."
            description: Unless this is a planned restart, do not stop any other validator of the organisation.
            runbook_url: docs/operations.md#stellarvalidatorstoppedvoting
        - alert: StellarValidatorDoesNotVote
          expr: max by (namespace, configmap) (stellar_operator_members) - max by (namespace, configmap) (stellar_operator_voting_members) > 0
          for: 20m
          labels:
            severity: warning
          annotations:
            summary: "Members of {{ $labels.namespace }}/{{ $labels.configmap }} that do not vote: {{ $value }}."
            description: The operator delays restarts if the quorum sets cannot spare another validator. Run stellar-operator peers to see the cause.
            runbook_url: docs/operations.md#stellarvalidatordoesnotvote
        - alert: StellarValidatorNotJoined
          expr: max by (namespace, configmap) (stellar_operator_validators) - max by (namespace, configmap) (stellar_operator_members) > 0
          for: 30m
          labels:
            severity: warning
          annotations:
            summary: "Validators of {{ $labels.namespace }}/{{ $labels.configmap }} that have not joined: {{ $value }}."
            description: These validators are not on the peer list, so the others do not connect to them. Check for a pod that has never started, an invalid spec or a different network.
            runbook_url: docs/operations.md#stellarvalidatornotjoined
        - alert: StellarPodBlocked
          expr: sum by (namespace, configmap, reason) (max without (instance, pod) (stellar_operator_pods_blocked)) > 0
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "{{ $value }} pods of {{ $labels.namespace }}/{{ $labels.configmap }} cannot run ({{ $labels.reason }})."
            description: See the validator's PodBlocked condition for the error from the scheduler or the kubelet.
            runbook_url: docs/operations.md#stellarpodblocked
        - alert: StellarLedgerForked
          expr: sum by (namespace) (max without (instance, pod) (stellar_operator_nodes{condition="Ledger", reason="Forked"})) > 0
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "Validators in {{ $labels.namespace }} hold different ledgers."
            description: The network has forked. Do not delete any volume. Each validator's Ledger condition names a validator with a different history.
            runbook_url: docs/operations.md#stellarledgerforked
        - alert: StellarNodeDegraded
          expr: >-
            sum by (namespace, node_type, condition, reason)
            (max without (instance, pod) (stellar_operator_nodes{condition=~"Degraded|ConfigInvalid", status="True"})) > 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: "StellarNodes in {{ $labels.namespace }} of type {{ $labels.node_type }} that are {{ $labels.condition }} ({{ $labels.reason }}): {{ $value }}."
            description: Run kubectl describe stellarnode to see the condition's message.
            runbook_url: docs/operations.md#stellarnodedegraded
        - alert: StellarStatefulSetNotConnected
          expr: max by (namespace, reason) (max_over_time(stellar_operator_nodes{condition="Connected", status="False"}[2m])) > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "StatefulSets in {{ $labels.namespace }} with stellar.org/join that need intervention ({{ $labels.reason }}): {{ $value }}."
            description: Run stellar-operator peers to see the affected StatefulSets and how to fix them.
            runbook_url: docs/operations.md#stellarstatefulsetnotconnected
        - alert: StellarApiNotReady
          expr: >-
            sum by (namespace, node_type)
            (max without (instance, pod) (stellar_operator_nodes{node_type!="Validator", condition="Ready", reason="PodsNotReady"})) > 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: "StellarNodes in {{ $labels.namespace }} of type {{ $labels.node_type }} whose pods are not all Ready: {{ $value }}."
            description: The API may be unavailable, or served by fewer pods than the spec asks for.
            runbook_url: docs/operations.md#stellarapinotready
        - alert: StellarHorizonFallsBehind
          # In a halt or a catch-up, stellar-core is not in sync. Before its first ledger, Horizon reports a huge age.
          expr: >-
            max by (namespace, pod) (horizon_history_latest_ledger_closed_ago_seconds > 120
            and on (namespace, pod) horizon_stellar_core_synced == 1
            and on (namespace, pod) horizon_history_latest_ledger > 0)
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.namespace }}/{{ $labels.pod }} serves an old ledger, although its stellar-core reports being in sync."
            description: Clients get outdated balances. Check whether Horizon can write to its database, and otherwise restart Horizon.
            runbook_url: docs/operations.md#stellarhorizonfallsbehind
        - alert: StellarGroupNotConnected
          expr: max by (namespace, configmap) (stellar_operator_group_connected) == 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: "Not all members of {{ $labels.namespace }}/{{ $labels.configmap }} can reach each other."
            description: Some validators started with peer addresses that are now outdated. If restarts are allowed, the operator restarts just enough validators to reconnect the group.
            runbook_url: docs/operations.md#stellargroupnotconnected
        - alert: StellarValidatorNotConnected
          # While stellar-core does not answer, the health container counts no connections. While no other member votes,
          # other alerts fire.
          expr: >-
            max by (namespace, pod) (
            stellar_health_group_peers > 0 and stellar_health_group_peers_connected == 0
            and on (namespace, pod) stellar_core_ledger_num
            and stellar_health_voting < on (namespace) group_left () max by (namespace) (stellar_operator_group_voting_members))
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.namespace }}/{{ $labels.pod }} is connected to no other member of its group."
            description: Other members are voting, while this validator is either not voting or relies on peers outside the group.
            runbook_url: docs/operations.md#stellarvalidatornotconnected
        - alert: StellarRolloutStalled
          expr: max by (namespace, configmap) (stellar_operator_rollout_stalled) == 1
          labels:
            severity: warning
          annotations:
            summary: "A restart in {{ $labels.namespace }}/{{ $labels.configmap }} exceeded its deadline, or the Lease that records restarts cannot be read."
            description: The operator restarts no other member of the group until this is resolved.
            runbook_url: docs/operations.md#stellarrolloutstalled
        - alert: StellarRestartPending
          # A change of leader does not reset the timer.
          expr: sum by (namespace, configmap, cause) (max without (instance, pod) (max_over_time(stellar_operator_pending_restarts[5m]))) > 0
          for: 2h
          labels:
            severity: info
          annotations:
            summary: "Validators of {{ $labels.namespace }}/{{ $labels.configmap }} that have waited two hours for a restart ({{ $labels.cause }}): {{ $value }}."
            description: A restart can wait for a pause, an approval, a manual update strategy or a validator that is not voting. Run stellar-operator peers to see the cause.
            runbook_url: docs/operations.md#stellarrestartpending
        - alert: StellarRestartsRepeat
          # Validators restart one at a time, so a restart loop in a large group shows only over six hours.
          expr: >-
            sum by (namespace, configmap) (increase(stellar_operator_restarts_total[1h])) > 4 * max by (namespace, configmap) (stellar_operator_members)
            or sum by (namespace, configmap) (increase(stellar_operator_restarts_total[6h])) > 8 * max by (namespace, configmap) (stellar_operator_members)
          labels:
            severity: critical
          annotations:
            summary: "The operator restarts validators of {{ $labels.namespace }}/{{ $labels.configmap }} repeatedly."
            description: There were more than four restarts per validator in one hour, or eight in six hours. Set stellar.org/pause-restarts on the namespace and find out what keeps changing.
            runbook_url: docs/operations.md#stellarrestartsrepeat
        - alert: StellarListNotWritten
          expr: increase(stellar_operator_list_writes_total{result="failed"}[15m]) > 5
          labels:
            severity: warning
          annotations:
            summary: The operator cannot write a peer list.
            description: Validators keep running with the old peer list. Check the operator's log for the API error.
            runbook_url: docs/operations.md#stellarlistnotwritten
        - alert: StellarListNotOurs
          expr: max by (namespace, configmap) (stellar_operator_list_not_ours) == 1
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "The ConfigMap {{ $labels.namespace }}/{{ $labels.configmap }} belongs to another owner."
            description: The operator will not overwrite this ConfigMap, so validators that use it as their peer list get no peers from the operator. Use another name for the peer list.
            runbook_url: docs/operations.md#stellarlistnotours
        - alert: StellarDiscoveryFails
          expr: rate(stellar_operator_discovery_failures_total[10m]) > 0.02
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: The operator's writes to the API server keep failing.
            description: Check the operator's log for the object and the API error.
            runbook_url: docs/operations.md#stellardiscoveryfails
        - alert: StellarApiServerRefuses
          expr: sum by (job, namespace, outcome) (rate(stellar_operator_api_calls_total{outcome=~"no_answer|server_error|throttled"}[5m])) > 0.1
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "The operator's requests to the API server are failing: {{ $labels.outcome }}."
            description: Check the health of the API server. A failed read never makes the operator remove a peer or restart a validator.
            runbook_url: docs/operations.md#stellarapiserverrefuses
        - alert: StellarReadsRefused
          # A watch that ends counts once. A refused watch is retried and counts each time.
          expr: sum by (job, namespace, resource) (increase(stellar_operator_api_calls_total{verb=~"list|watch", outcome="client_error"}[10m])) > 3
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "The API server does not let the operator read {{ $labels.resource }}."
            description: The operator cannot see changes to these objects. Check its RBAC permissions. A failed read never makes the operator remove a peer or restart a validator.
            runbook_url: docs/operations.md#stellarreadsrefused
        - alert: StellarReviewsUndecided
          expr: sum by (job, namespace, path) (increase(stellar_operator_admission_reviews_total{outcome="undecided"}[10m])) > 0
          labels:
            severity: warning
          annotations:
            summary: "The webhook {{ $labels.path }} failed to evaluate an admission request."
            description: The API server allows or refuses such a request according to the webhook's failurePolicy. Check the operator's log for the cause.
            runbook_url: docs/operations.md#stellarreviewsundecided
        - alert: StellarCertificateNotKept
          expr: increase(stellar_operator_certificate_failures_total[15m]) > 5
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: The operator cannot check or update the webhook's certificate or the webhook configurations.
            description: If the API server does not trust the webhook, StellarNodes cannot be created or changed. Check the operator's log for the API error.
            runbook_url: docs/operations.md#stellarcertificatenotkept
        - alert: StellarCertificateExpires
          expr: min by (job, namespace, certificate) (stellar_operator_certificate_expiry_timestamp_seconds) - time() < 3 * 24 * 3600
          labels:
            severity: critical
          annotations:
            summary: "The webhook's certificate ({{ $labels.certificate }}) expires in less than three days."
            description: The certificate was due for renewal after two thirds of its lifetime. Check the log of the operator, or of cert-manager if that issues the certificate.
            runbook_url: docs/operations.md#stellarcertificateexpires
