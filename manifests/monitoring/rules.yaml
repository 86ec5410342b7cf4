# Alert rules for Prometheus. docs/operations.md says what to do about each, under its name.
#
# `make generate` makes prometheus-rule.yaml and the chart's rules from this file; a test checks it with
# promtool.
groups:
  - name: stellar-operator
    rules:
      - alert: StellarOperatorWithoutLeader
        # The second part is for an install that is gone, the third for one that never was: not both at once.
        expr: >-
          max by (job, namespace) (stellar_operator_leader) == 0
          or (max by (job, namespace) (max_over_time(stellar_operator_leader[1d])) unless max by (job, namespace) (stellar_operator_leader))
          or absent(max_over_time(stellar_operator_leader[1d]))
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: No stellar-operator leads.
          description: Lists of peers are not updated and no slot is granted. Validators keep running with the peers that they loaded.
          runbook_url: docs/operations.md#stellaroperatorwithoutleader
      - alert: StellarOperatorTwoLeaders
        expr: count by (job, namespace) (stellar_operator_leader == 1) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: More than one stellar-operator reports that it leads.
          description: Slots stay exclusive because each is taken with a precondition. One of the operators may be cut off from the API server.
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
          summary: "The leader cannot watch namespace {{ $labels.namespace }}."
          description: It writes no list there, and restarts no validator of the networks there. Its log has the API server's answer.
          runbook_url: docs/operations.md#stellarnamespacenotwatched
      - alert: StellarVolumeFills
        # Less than 10 % is free, or less than 30 % and the rest lasts less than four days.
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
        # As for bytes. A file system without a limit reports 0 for both.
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
          # As a label, a file that changes would start the five minutes again.
          description: >-
            A restore would lose the ledgers after status.backup.ledger. The condition BackupCurrent says why.
            {{- range printf "topk(5, count by (file) (stellar_health_backup_damaged{namespace=%q}))" $labels.namespace | query }}
            Missing or damaged: {{ .Labels.file }}{{ end }}
          runbook_url: docs/operations.md#stellarbackupstale
      - alert: StellarStorageUnhealthy
        # A kubelet has no metrics of a local path or an emptyDir. The range bridges the restarts of a container that fails.
        expr: >-
          max by (namespace, reason) (max_over_time(stellar_operator_nodes{condition="StorageHealthy", reason!~".*Low"}[2m])) > 0
          or (max by (namespace, reason) (max_over_time(stellar_operator_nodes{condition="StorageHealthy", reason=~".*Low"}[2m])) > 0
          unless on (namespace) ALERTS{alertname=~"StellarVolumeFills|StellarVolumeRunsOutOfInodes"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Validators in {{ $labels.namespace }} whose volume needs attention ({{ $labels.reason }}): {{ $value }}."
          description: The condition StorageHealthy of each has the way out.
          runbook_url: docs/operations.md#stellarstorageunhealthy
      - alert: StellarReleaseTooOld
        expr: max by (namespace, node_type, reason) (max_over_time(stellar_operator_nodes{condition="ProtocolSupported"}[2m])) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "StellarNodes in {{ $labels.namespace }} of type {{ $labels.node_type }} that are too old for their network ({{ $labels.reason }}): {{ $value }}."
          description: They follow no further ledger. The condition ProtocolSupported of each names both protocols.
          runbook_url: docs/operations.md#stellarreleasetooold
      - alert: StellarSeedInUse
        expr: max by (namespace, configmap) (stellar_operator_shared_seeds) > 0
        # A new leader has no metrics of groups before its first decision.
        keep_firing_for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Validators of {{ $labels.namespace }}/{{ $labels.configmap }} that share a seed with another running pod: {{ $value }}."
          description: Two nodes with one seed harm consensus. The condition SeedInUse of each names the pods. Suspend one of the two at once.
          runbook_url: docs/operations.md#stellarseedinuse
      - alert: StellarGroupLosesQuorum
        # With fewer than three members there is no majority to lose.
        expr: >-
          3 * max by (namespace, configmap) (stellar_operator_group_voting_members)
          < 2 * (max by (namespace, configmap) (stellar_operator_group_members) > 2)
        for: 5m
        # A new leader has no metrics of groups before its first decision.
        keep_firing_for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Fewer than two thirds of the members of {{ $labels.namespace }}/{{ $labels.configmap }} vote."
          description: A network whose quorum sets consist of this group has stopped closing ledgers or is about to stop.
          runbook_url: docs/operations.md#stellargrouplosesquorum
      - alert: StellarLedgerStalled
        # A validator that catches up has an old ledger while its network goes on, and so has one whose clock is ahead.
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
        # Three equal validators or fewer never tolerate one.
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
        # A checkpoint is due every 64 ledgers. A failure that the next attempt mends does not count.
        expr: >-
          increase(stellar_core_history_publish_failure_count[20m]) > 0
          and increase(stellar_core_history_publish_success_count[20m]) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} fails to publish to its history archives."
          description: A validator that was away for long can only return with a published checkpoint.
          runbook_url: docs/operations.md#stellararchivenotpublished
      - alert: StellarArchiveFallsBehind
        # An upload that hangs or is slow counts no failure.
        expr: max by (namespace, pod) (stellar_core_history_publish_queue) > 2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Checkpoints that {{ $labels.namespace }}/{{ $labels.pod }} has not published yet: {{ $value }}."
          description: Only its volume has them. If the volume is lost now, they are missing in the archive.
          runbook_url: docs/operations.md#stellararchivefallsbehind
      - alert: StellarQuorumAtRisk
        # A set that never tolerates a failure stops once one is missing. Where all validators are in the cluster,
        # StellarGroupToleratesNoFailure covers this.
        expr: >-
          count by (namespace, network) (stellar_core_quorum_fail_at == 1 and stellar_core_quorum_missing > 0)
          unless on (namespace) stellar_operator_tolerated_failures
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "Validators in {{ $labels.namespace }} that stop if one more of their quorum set fails: {{ $value }}."
          description: At least one validator of the set is silent already.
          runbook_url: docs/operations.md#stellarquorumatrisk
      - alert: StellarQuorumsDoNotIntersect
        expr: min by (namespace, network) (stellar_core_quorum_transitive_intersection) == 0
        # A change of several quorum sets takes several restarts.
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Validators in {{ $labels.namespace }} report that not all quorums of {{ $labels.network }} intersect."
          description: The network can split into two that disagree.
          runbook_url: docs/operations.md#stellarquorumsdonotintersect
      - alert: StellarValidatorStoppedVoting
        # The sidecar knows first, and needs no operator. The second part is for a pod that is gone.
        expr: >-
          count by (namespace) (stellar_health_voting == 0 and max_over_time(stellar_health_voting[1h]) == 1)
          or sum by (namespace) (max by (namespace, configmap) (stellar_operator_members) - max by (namespace, configmap) (stellar_operator_voting_members)) > 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "Validators in {{ $labels.namespace }} that have stopped voting: {{ $value }}."
          description: Unless this is a planned restart, stop no other validator of the organisation.
          runbook_url: docs/operations.md#stellarvalidatorstoppedvoting
      - alert: StellarValidatorDoesNotVote
        expr: max by (namespace, configmap) (stellar_operator_members) - max by (namespace, configmap) (stellar_operator_voting_members) > 0
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "Members of {{ $labels.namespace }}/{{ $labels.configmap }} that do not vote: {{ $value }}."
          description: Restarts wait if the quorum sets cannot spare another member.
          runbook_url: docs/operations.md#stellarvalidatordoesnotvote
      - alert: StellarValidatorNotJoined
        expr: max by (namespace, configmap) (stellar_operator_validators) - max by (namespace, configmap) (stellar_operator_members) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Validators of {{ $labels.namespace }}/{{ $labels.configmap }} that have not joined: {{ $value }}."
          description: Each of them was never Ready, cannot be built, or belongs to another network. The members do not connect to it.
          runbook_url: docs/operations.md#stellarvalidatornotjoined
      - alert: StellarPodBlocked
        expr: sum by (namespace, configmap, reason) (max without (instance, pod) (stellar_operator_pods_blocked)) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} pods of {{ $labels.namespace }}/{{ $labels.configmap }} cannot run ({{ $labels.reason }})."
          description: The condition PodBlocked of the validator has the words of the scheduler or the kubelet.
          runbook_url: docs/operations.md#stellarpodblocked
      - alert: StellarLedgerForked
        expr: sum by (namespace) (max without (instance, pod) (stellar_operator_nodes{condition="Ledger", reason="Forked"})) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Validators in {{ $labels.namespace }} hold different ledgers."
          description: The condition Ledger of each names the other side. Keep all volumes.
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
          description: The condition's message says what is wrong.
          runbook_url: docs/operations.md#stellarnodedegraded
      - alert: StellarStatefulSetNotConnected
        expr: max by (namespace, reason) (max_over_time(stellar_operator_nodes{condition="Connected", status="False"}[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "StatefulSets in {{ $labels.namespace }} with stellar.org/join that need intervention ({{ $labels.reason }}): {{ $value }}."
          description: The command stellar-operator peers names each, with its fix.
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
      - alert: StellarGroupNotConnected
        expr: max by (namespace, configmap) (stellar_operator_group_connected) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Not all members of {{ $labels.namespace }}/{{ $labels.configmap }} can reach each other."
          description: This follows from the addresses that they loaded. The operator restarts as few members as reconnect the group, if restarts are allowed.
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
          description: Other members vote. This one does not, or depends on peers outside the group.
          runbook_url: docs/operations.md#stellarvalidatornotconnected
      - alert: StellarRolloutStalled
        expr: max by (namespace, configmap) (stellar_operator_rollout_stalled) == 1
        labels:
          severity: warning
        annotations:
          summary: "A restart in {{ $labels.namespace }}/{{ $labels.configmap }} exceeded its deadline, or the Lease of its slots cannot be read."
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
          description: A pause, a missing approval, an update strategy or a member that does not vote delays it.
          runbook_url: docs/operations.md#stellarrestartpending
      - alert: StellarRestartsRepeat
        # Slots come one after the other: a large group cannot restart often within an hour.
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
          summary: A list of known peers cannot be written.
          description: The list keeps its old content, and no validator is restarted because of it.
          runbook_url: docs/operations.md#stellarlistnotwritten
      - alert: StellarListNotOurs
        expr: max by (namespace, configmap) (stellar_operator_list_not_ours) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The ConfigMap {{ $labels.namespace }}/{{ $labels.configmap }} belongs to another owner."
          description: The operator never writes it. Validators that read it get no peers from the operator.
          runbook_url: docs/operations.md#stellarlistnotours
      - alert: StellarDiscoveryFails
        expr: rate(stellar_operator_discovery_failures_total[10m]) > 0.02
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The operator fails to write an object.
          description: The log names the object and the API server's answer.
          runbook_url: docs/operations.md#stellardiscoveryfails
      - alert: StellarApiServerRefuses
        expr: sum by (job, namespace, outcome) (rate(stellar_operator_api_calls_total{outcome=~"no_answer|server_error|throttled"}[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Calls of the operator to the API server fail: {{ $labels.outcome }}."
          description: The operator removes and restarts nothing because of objects that it cannot read.
          runbook_url: docs/operations.md#stellarapiserverrefuses
      - alert: StellarReadsRefused
        # A watch that ends counts once. A refused watch is retried and counts each time.
        expr: sum by (job, namespace, resource) (increase(stellar_operator_api_calls_total{verb=~"list|watch", outcome="client_error"}[10m])) > 3
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The API server does not let the operator read {{ $labels.resource }}."
          description: The operator does not see later changes. It removes and restarts nothing because of objects that it cannot read.
          runbook_url: docs/operations.md#stellarreadsrefused
      - alert: StellarReviewsUndecided
        expr: sum by (job, namespace, path) (increase(stellar_operator_admission_reviews_total{outcome="undecided"}[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "The webhook {{ $labels.path }} received a review that it could not decide."
          description: The API server then applies the webhook's failurePolicy.
          runbook_url: docs/operations.md#stellarreviewsundecided
      - alert: StellarCertificateNotKept
        expr: increase(stellar_operator_certificate_failures_total[15m]) > 5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The operator fails to check or update the webhook's certificate or its registrations.
          description: If the API server does not trust the webhook, StellarNodes cannot be created or changed. The log has the API server's answer.
          runbook_url: docs/operations.md#stellarcertificatenotkept
      - alert: StellarCertificateExpires
        expr: min by (job, namespace, certificate) (stellar_operator_certificate_expiry_timestamp_seconds) - time() < 3 * 24 * 3600
        labels:
          severity: critical
        annotations:
          summary: "The webhook's certificate ({{ $labels.certificate }}) expires in less than three days."
          description: It should have been renewed at two thirds of its lifetime.
          runbook_url: docs/operations.md#stellarcertificateexpires
