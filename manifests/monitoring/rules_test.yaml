# Each alert is tested once firing and once silent. tests/control-plane/manifests runs this file with promtool.
rule_files: [rules.yaml]
evaluation_interval: 30s
tests:
  - name: at rest nothing fires
    interval: 1m
    input_series:
      - { series: 'stellar_operator_leader{job="o", namespace="a", pod="1"}', values: "1x180" }
      - { series: 'stellar_operator_leader{job="o", namespace="a", pod="2"}', values: "0x180" }
      - { series: 'stellar_operator_members{job="o", namespace="s", configmap="p"}', values: "4x180" }
      - { series: 'stellar_operator_voting_members{job="o", namespace="s", configmap="p"}', values: "4x180" }
      - { series: 'stellar_operator_validators{job="o", namespace="s", configmap="p"}', values: "4x180" }
      - { series: 'stellar_operator_list_not_ours{job="o", namespace="s", configmap="p"}', values: "0x180" }
      - { series: 'stellar_operator_shared_seeds{job="o", namespace="s", configmap="p"}', values: "0x180" }
      - { series: 'stellar_operator_group_connected{job="o", namespace="s", configmap="p"}', values: "1x180" }
      - { series: 'stellar_operator_tolerated_failures{job="o", namespace="s", configmap="p"}', values: "1x180" }
      - { series: 'stellar_operator_nodes{namespace="s", node_type="Validator", condition="Degraded", status="False", reason="AsExpected"}', values: "4x180" }
      - { series: 'stellar_operator_nodes{namespace="s", node_type="Horizon", condition="Ready", status="False", reason="Suspended"}', values: "1x180" }
      - { series: 'stellar_operator_rollout_stalled{job="o", namespace="s", configmap="p"}', values: "0x180" }
      - { series: 'stellar_operator_restarts_total{job="o", namespace="s", configmap="p", cause="PeersChanged"}', values: "4x90 8x90" }
      - { series: 'stellar_operator_certificate_expiry_timestamp_seconds{job="o", namespace="a", certificate="leaf"}', values: "2592000x180" }
      - { series: 'stellar_operator_admission_reviews_total{job="o", namespace="a", path="mutate", outcome="allowed"}', values: "0+1x180" }
      - { series: 'stellar_operator_api_calls_total{job="o", namespace="a", verb="get", outcome="ok"}', values: "0+100x180" }
      - { series: 'stellar_operator_group_voting_members{job="o", namespace="s", configmap="p"}', values: "4x180" }
      - { series: 'stellar_health_voting{namespace="s", pod="v-0"}', values: "1x180" }
      - { series: 'stellar_health_group_peers{namespace="s", pod="v-0"}', values: "3x180" }
      - { series: 'stellar_health_group_peers_connected{namespace="s", pod="v-0"}', values: "3x180" }
      - { series: 'stellar_core_ledger_num{namespace="s", pod="v-0", network="n"}', values: "100+12x180" }
      - { series: 'stellar_core_ledger_age{namespace="s", pod="v-0", network="n"}', values: "4x180" }
      - { series: 'stellar_core_catching_up{namespace="s", pod="v-0", network="n"}', values: "0x180" }
      - { series: 'stellar_core_quorum_fail_at{namespace="s", pod="v-0", network="n"}', values: "2x180" }
      - { series: 'stellar_core_quorum_missing{namespace="s", pod="v-0", network="n"}', values: "0x180" }
      - { series: 'stellar_core_quorum_transitive_intersection{namespace="s", pod="v-0", network="n"}', values: "1x180" }
    alert_rule_test:
      - { alertname: StellarOperatorWithoutLeader, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarOperatorTwoLeaders, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarSeedInUse, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarGroupLosesQuorum, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarLedgerStalled, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarGroupToleratesNoFailure, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarQuorumAtRisk, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarQuorumsDoNotIntersect, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarValidatorStoppedVoting, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarValidatorDoesNotVote, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarValidatorNotJoined, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarPodBlocked, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarLedgerForked, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarNodeDegraded, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarStatefulSetNotConnected, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarApiNotReady, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarGroupNotConnected, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarValidatorNotConnected, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarRolloutStalled, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarRestartPending, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarRestartsRepeat, eval_time: 100m, exp_alerts: [] }
      - { alertname: StellarListNotWritten, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarListNotOurs, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarDiscoveryFails, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarApiServerRefuses, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarReadsRefused, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarReviewsUndecided, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarCertificateExpires, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarCertificateNotKept, eval_time: 170m, exp_alerts: [] }
      - { alertname: StellarOperatorNotReady, eval_time: 170m, exp_alerts: [] }
  - name: one of two installs has no leader
    interval: 1m
    input_series:
      - { series: 'stellar_operator_leader{job="o", namespace="a", pod="1"}', values: "0x180" }
      - { series: 'stellar_operator_leader{job="o", namespace="b", pod="1"}', values: "1x180" }
      - { series: 'stellar_operator_leader{job="o", namespace="b", pod="2"}', values: "0x180" }
    alert_rule_test:
      - alertname: StellarOperatorWithoutLeader
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, job: o, namespace: a }
            exp_annotations:
              summary: "No stellar-operator replica is the leader."
              description: "Validators keep running, but peer lists and rollouts are frozen. Check the operator's pods and their logs."
              runbook_url: docs/operations.md#stellaroperatorwithoutleader
  - name: one of two installs is gone
    interval: 1m
    input_series:
      - { series: 'stellar_operator_leader{job="o", namespace="a", pod="1"}', values: "1x10 _x170" }
      - { series: 'stellar_operator_leader{job="o", namespace="b", pod="1"}', values: "1x180" }
    alert_rule_test:
      - { alertname: StellarOperatorWithoutLeader, eval_time: 10m, exp_alerts: [] }
      - alertname: StellarOperatorWithoutLeader
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: critical, job: o, namespace: a }
            exp_annotations:
              summary: "No stellar-operator replica is the leader."
              description: "Validators keep running, but peer lists and rollouts are frozen. Check the operator's pods and their logs."
              runbook_url: docs/operations.md#stellaroperatorwithoutleader
  - name: both replicas of the only install are gone
    interval: 1m
    input_series:
      - { series: 'stellar_operator_leader{job="o", namespace="a", pod="1"}', values: "1x10 _x170" }
      - { series: 'stellar_operator_leader{job="o", namespace="a", pod="2"}', values: "0x10 _x170" }
    alert_rule_test:
      - alertname: StellarOperatorWithoutLeader
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: critical, job: o, namespace: a }
            exp_annotations:
              summary: "No stellar-operator replica is the leader."
              description: "Validators keep running, but peer lists and rollouts are frozen. Check the operator's pods and their logs."
              runbook_url: docs/operations.md#stellaroperatorwithoutleader
  - name: no operator exports metrics
    interval: 1m
    input_series: []
    alert_rule_test:
      - alertname: StellarOperatorWithoutLeader
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "No stellar-operator replica is the leader."
              description: "Validators keep running, but peer lists and rollouts are frozen. Check the operator's pods and their logs."
              runbook_url: docs/operations.md#stellaroperatorwithoutleader
  - name: two operators lead
    interval: 1m
    input_series:
      - { series: 'stellar_operator_leader{job="o", namespace="a", pod="1"}', values: "1x180" }
      - { series: 'stellar_operator_leader{job="o", namespace="a", pod="2"}', values: "1x180" }
    alert_rule_test:
      - alertname: StellarOperatorTwoLeaders
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: o, namespace: a }
            exp_annotations:
              summary: "More than one stellar-operator replica claims to be the leader."
              description: "Check whether a replica has lost its connection to the API server. Two leaders cannot grant the same restart slot."
              runbook_url: docs/operations.md#stellaroperatortwoleaders
  - name: two pods run with one seed
    interval: 1m
    input_series:
      - { series: 'stellar_operator_shared_seeds{namespace="s", configmap="p"}', values: "2x180" }
      - { series: 'stellar_operator_shared_seeds{namespace="s", configmap="other"}', values: "0x180" }
    alert_rule_test:
      - alertname: StellarSeedInUse
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, namespace: s, configmap: p }
            exp_annotations:
              summary: "Validators of s/p that share a seed with another running pod: 2."
              description: "Two nodes with one seed harm consensus. Suspend one of the nodes immediately. The SeedInUse condition names the pods."
              runbook_url: docs/operations.md#stellarseedinuse
  - name: two of four do not vote
    interval: 1m
    input_series:
      - { series: 'stellar_operator_group_members{namespace="s", configmap="p"}', values: "4x180" }
      - { series: 'stellar_operator_group_voting_members{namespace="s", configmap="p"}', values: "2x180" }
      # These stay silent: two of three are two thirds, a single member has no quorum to lose, and members in the
      # group's other namespaces count.
      - { series: 'stellar_operator_group_members{namespace="s", configmap="three"}', values: "3x180" }
      - { series: 'stellar_operator_group_voting_members{namespace="s", configmap="three"}', values: "2x180" }
      - { series: 'stellar_operator_group_members{namespace="s", configmap="one"}', values: "1x180" }
      - { series: 'stellar_operator_group_voting_members{namespace="s", configmap="one"}', values: "0x180" }
      - { series: 'stellar_operator_members{namespace="s", configmap="shared"}', values: "1x180" }
      - { series: 'stellar_operator_voting_members{namespace="s", configmap="shared"}', values: "0x180" }
      - { series: 'stellar_operator_group_members{namespace="s", configmap="shared"}', values: "4x180" }
      - { series: 'stellar_operator_group_voting_members{namespace="s", configmap="shared"}', values: "3x180" }
    alert_rule_test:
      - alertname: StellarGroupLosesQuorum
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, namespace: s, configmap: p }
            exp_annotations:
              summary: "Fewer than two thirds of the members of s/p vote."
              description: "If the network depends on this group, it has halted or is about to halt. Run stellar-operator peers to see which validators are not voting."
              runbook_url: docs/operations.md#stellargrouplosesquorum
  - name: a network closes no ledgers
    interval: 1m
    input_series:
      - { series: 'stellar_core_ledger_age{namespace="s", pod="v-0", network="n"}', values: "5x10 60+60x170" }
      - { series: 'stellar_core_ledger_age{namespace="s", pod="w-0", network="n"}', values: "5x10 60+60x170" }
      # These stay silent: another validator of the network closes ledgers, or the only one catches up.
      - { series: 'stellar_core_ledger_age{namespace="goes-on", pod="v-0", network="n"}', values: "60+60x180" }
      - { series: 'stellar_core_ledger_age{namespace="goes-on", pod="w-0", network="n"}', values: "5x180" }
      - { series: 'stellar_core_ledger_age{namespace="catches-up", pod="v-0", network="n"}', values: "90000x180" }
      - { series: 'stellar_core_catching_up{namespace="catches-up", pod="v-0", network="n"}', values: "1x180" }
      # So does a node whose clock is ahead.
      - { series: 'stellar_core_ledger_age{namespace="clock", pod="v-0", network="n"}', values: "90x180" }
      - { series: 'stellar_core_ledger_num{namespace="clock", pod="v-0", network="n"}', values: "100+12x180" }
    alert_rule_test:
      - { alertname: StellarLedgerStalled, eval_time: 15m, exp_alerts: [] }
      - alertname: StellarLedgerStalled
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, namespace: s, network: n }
            exp_annotations:
              summary: "No validator in s closes ledgers of n."
              description: "The network has halted, or these validators have lost their connection to it."
              runbook_url: docs/operations.md#stellarledgerstalled
  - name: a large group that closes no ledgers causes one alert
    interval: 1m
    input_series:
      - { series: 'stellar_core_ledger_age{namespace="s", pod="v-0", network="n"}', values: "60+60x180" }
      - { series: 'stellar_operator_group_members{namespace="s", configmap="p"}', values: "4x180" }
      - { series: 'stellar_operator_group_voting_members{namespace="s", configmap="p"}', values: "0x180" }
    alert_rule_test:
      - { alertname: StellarLedgerStalled, eval_time: 170m, exp_alerts: [] }
      - alertname: StellarGroupLosesQuorum
        eval_time: 170m
        exp_alerts:
          - exp_labels: { severity: critical, namespace: s, configmap: p }
            exp_annotations:
              summary: "Fewer than two thirds of the members of s/p vote."
              description: "If the network depends on this group, it has halted or is about to halt. Run stellar-operator peers to see which validators are not voting."
              runbook_url: docs/operations.md#stellargrouplosesquorum
  - name: the quorum sets tolerate no further failure
    interval: 1m
    input_series:
      - { series: 'stellar_operator_tolerated_failures{namespace="s", configmap="p"}', values: "0x180" }
      - { series: 'stellar_operator_group_members{namespace="s", configmap="p"}', values: "4x180" }
      # These stay silent: three never tolerate a failure, and this one does.
      - { series: 'stellar_operator_tolerated_failures{namespace="s", configmap="three"}', values: "0x180" }
      - { series: 'stellar_operator_group_members{namespace="s", configmap="three"}', values: "3x180" }
      - { series: 'stellar_operator_tolerated_failures{namespace="s", configmap="seven"}', values: "1x180" }
      - { series: 'stellar_operator_group_members{namespace="s", configmap="seven"}', values: "7x180" }
    alert_rule_test:
      - alertname: StellarGroupToleratesNoFailure
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, configmap: p }
            exp_annotations:
              summary: "The quorum sets of s/p tolerate no further failure."
              description: "The network halts if one more validator fails or restarts."
              runbook_url: docs/operations.md#stellargrouptoleratesnofailure
  - name: a quorum set with validators outside of the cluster tolerates no further failure
    interval: 1m
    input_series:
      - { series: 'stellar_core_quorum_fail_at{namespace="s", pod="v-0", network="n"}', values: "1x180" }
      - { series: 'stellar_core_quorum_missing{namespace="s", pod="v-0", network="n"}', values: "1x180" }
      # These stay silent: a set that never tolerates a failure, a validator that is its own quorum, and a group for
      # which the operator counts the failures.
      - { series: 'stellar_core_quorum_fail_at{namespace="three", pod="v-0", network="n"}', values: "1x180" }
      - { series: 'stellar_core_quorum_missing{namespace="three", pod="v-0", network="n"}', values: "0x180" }
      - { series: 'stellar_core_quorum_fail_at{namespace="one", pod="v-0", network="n"}', values: "0x180" }
      - { series: 'stellar_core_quorum_missing{namespace="one", pod="v-0", network="n"}', values: "0x180" }
      - { series: 'stellar_core_quorum_fail_at{namespace="inside", pod="v-0", network="n"}', values: "1x180" }
      - { series: 'stellar_core_quorum_missing{namespace="inside", pod="v-0", network="n"}', values: "1x180" }
      - { series: 'stellar_operator_tolerated_failures{namespace="inside", configmap="p"}', values: "0x180" }
    alert_rule_test:
      - alertname: StellarQuorumAtRisk
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, network: n }
            exp_annotations:
              summary: "Validators in s that will halt if one more validator in their quorum set fails: 1."
              description: "Votes from at least one validator in the quorum set are already missing."
              runbook_url: docs/operations.md#stellarquorumatrisk
  - name: two quorums have no common validator
    interval: 1m
    input_series:
      - { series: 'stellar_core_quorum_transitive_intersection{namespace="s", pod="v-0", network="n"}', values: "0x180" }
      - { series: 'stellar_core_quorum_transitive_intersection{namespace="s", pod="w-0", network="n"}', values: "1x180" }
      - { series: 'stellar_core_quorum_transitive_intersection{namespace="s", pod="x-0", network="other"}', values: "1x180" }
    alert_rule_test:
      - alertname: StellarQuorumsDoNotIntersect
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: critical, namespace: s, network: n }
            exp_annotations:
              summary: "Validators in s report that not all quorums of n intersect."
              description: "Two groups of validators could close different ledgers, which would fork the network. Check the quorum sets."
              runbook_url: docs/operations.md#stellarquorumsdonotintersect
  - name: a validator that is alone stops voting at 5m, another loses its pod, and a new one has never voted
    interval: 30s
    input_series:
      - { series: 'stellar_health_voting{namespace="a", pod="v-0"}', values: "1x10 0x10" }
      - { series: 'stellar_operator_members{namespace="b", configmap="p"}', values: "1x21" }
      - { series: 'stellar_operator_voting_members{namespace="b", configmap="p"}', values: "1x11 0x9" }
      - { series: 'stellar_health_voting{namespace="c", pod="v-0"}', values: "0x21" }
    alert_rule_test:
      - { alertname: StellarValidatorStoppedVoting, eval_time: 5m30s, exp_alerts: [] }
      - alertname: StellarValidatorStoppedVoting
        eval_time: 6m30s
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a }
            exp_annotations:
              summary: "Validators in a that have stopped voting: 1."
              description: Unless this is a planned restart, do not stop any other validator of the organisation.
              runbook_url: docs/operations.md#stellarvalidatorstoppedvoting
          - exp_labels: { severity: warning, namespace: b }
            exp_annotations:
              summary: "Validators in b that have stopped voting: 1."
              description: Unless this is a planned restart, do not stop any other validator of the organisation.
              runbook_url: docs/operations.md#stellarvalidatorstoppedvoting
  - name: the uploads of one validator hang, and another publishes each checkpoint in time
    interval: 1m
    input_series:
      - { series: 'stellar_core_history_publish_queue{namespace="a", pod="v1-0"}', values: "1x4 2x4 3x20" }
      - { series: 'stellar_core_history_publish_queue{namespace="a", pod="v2-0"}', values: "1x30" }
    alert_rule_test:
      - { alertname: StellarArchiveFallsBehind, eval_time: 15m, exp_alerts: [] }
      - alertname: StellarArchiveFallsBehind
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, pod: v1-0 }
            exp_annotations:
              summary: "Checkpoints that a/v1-0 has not published yet: 3."
              description: Losing the validator's volume now would leave a gap in its history archive. Check for slow or hanging uploads.
              runbook_url: docs/operations.md#stellararchivefallsbehind
  - name: one of four does not vote
    interval: 1m
    input_series:
      - { series: 'stellar_operator_members{namespace="s", configmap="p"}', values: "4x180" }
      - { series: 'stellar_operator_voting_members{namespace="s", configmap="p"}', values: "3x180" }
    alert_rule_test:
      - alertname: StellarValidatorDoesNotVote
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, configmap: p }
            exp_annotations:
              summary: "Members of s/p that do not vote: 1."
              description: "The operator delays restarts if the quorum sets cannot spare another validator. Run stellar-operator peers to see the cause."
              runbook_url: docs/operations.md#stellarvalidatordoesnotvote
  - name: one of four never joins
    interval: 1m
    input_series:
      - { series: 'stellar_operator_validators{namespace="s", configmap="p"}', values: "4x180" }
      - { series: 'stellar_operator_members{namespace="s", configmap="p"}', values: "3x180" }
    alert_rule_test:
      - alertname: StellarValidatorNotJoined
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, configmap: p }
            exp_annotations:
              summary: "Validators of s/p that have not joined: 1."
              description: "These validators are not on the peer list, so the others do not connect to them. Check for a pod that has never started, an invalid spec or a different network."
              runbook_url: docs/operations.md#stellarvalidatornotjoined
  - name: a group falls apart
    interval: 1m
    input_series:
      - { series: 'stellar_operator_group_connected{namespace="s", configmap="p"}', values: "0x180" }
    alert_rule_test:
      - alertname: StellarGroupNotConnected
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, configmap: p }
            exp_annotations:
              summary: "Not all members of s/p can reach each other."
              description: "Some validators started with peer addresses that are now outdated. If restarts are allowed, the operator restarts just enough validators to reconnect the group."
              runbook_url: docs/operations.md#stellargroupnotconnected
  - name: a validator is cut off from its group
    interval: 1m
    input_series:
      - { series: 'stellar_operator_group_voting_members{namespace="s", configmap="p"}', values: "2x180" }
      - { series: 'stellar_health_voting{namespace="s", pod="cut-off-0"}', values: "0x180" }
      - { series: 'stellar_health_group_peers{namespace="s", pod="cut-off-0"}', values: "3x180" }
      - { series: 'stellar_health_group_peers_connected{namespace="s", pod="cut-off-0"}', values: "0x180" }
      - { series: 'stellar_core_ledger_num{namespace="s", pod="cut-off-0", network="n"}', values: "8x180" }
      # These stay silent: stellar-core does not answer, there is no other member, or none that votes.
      - { series: 'stellar_health_voting{namespace="s", pod="booting-0"}', values: "0x180" }
      - { series: 'stellar_health_group_peers{namespace="s", pod="booting-0"}', values: "3x180" }
      - { series: 'stellar_health_group_peers_connected{namespace="s", pod="booting-0"}', values: "0x180" }
      - { series: 'stellar_health_voting{namespace="s", pod="single-0"}', values: "1x180" }
      - { series: 'stellar_health_group_peers{namespace="s", pod="single-0"}', values: "0x180" }
      - { series: 'stellar_health_group_peers_connected{namespace="s", pod="single-0"}', values: "0x180" }
      - { series: 'stellar_core_ledger_num{namespace="s", pod="single-0", network="n"}', values: "8x180" }
      - { series: 'stellar_operator_group_voting_members{namespace="last", configmap="p"}', values: "1x180" }
      - { series: 'stellar_health_voting{namespace="last", pod="v-0"}', values: "1x180" }
      - { series: 'stellar_health_group_peers{namespace="last", pod="v-0"}', values: "1x180" }
      - { series: 'stellar_health_group_peers_connected{namespace="last", pod="v-0"}', values: "0x180" }
      - { series: 'stellar_core_ledger_num{namespace="last", pod="v-0", network="n"}', values: "8x180" }
    alert_rule_test:
      - alertname: StellarValidatorNotConnected
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, pod: cut-off-0 }
            exp_annotations:
              summary: "s/cut-off-0 is connected to no other member of its group."
              description: "Other members are voting, while this validator is either not voting or relies on peers outside the group."
              runbook_url: docs/operations.md#stellarvalidatornotconnected
  - name: a pod cannot run, also while the leader changes
    interval: 1m
    input_series:
      - { series: 'stellar_operator_pods_blocked{namespace="s", configmap="p", reason="ImagePullBackOff", pod="1"}', values: "2x20 stale" }
      - { series: 'stellar_operator_pods_blocked{namespace="s", configmap="p", reason="ImagePullBackOff", pod="2"}', values: "_x20 2x160" }
    alert_rule_test:
      - alertname: StellarPodBlocked
        eval_time: 9m
        exp_alerts: []
      - alertname: StellarPodBlocked
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, configmap: p, reason: ImagePullBackOff }
            exp_annotations:
              summary: "2 pods of s/p cannot run (ImagePullBackOff)."
              description: "See the validator's PodBlocked condition for the error from the scheduler or the kubelet."
              runbook_url: docs/operations.md#stellarpodblocked
  - name: two validators hold different ledgers
    interval: 1m
    input_series:
      - { series: 'stellar_operator_nodes{namespace="s", node_type="Validator", condition="Ledger", status="False", reason="Forked", pod="1"}', values: "2x20" }
    alert_rule_test:
      - alertname: StellarLedgerForked
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, namespace: s }
            exp_annotations:
              summary: "Validators in s hold different ledgers."
              description: "The network has forked. Do not delete any volume. Each validator's Ledger condition names a validator with a different history."
              runbook_url: docs/operations.md#stellarledgerforked
  - name: one StatefulSet of a user is not connected, and another starts
    interval: 1m
    input_series:
      - { series: 'stellar_operator_nodes{namespace="s", node_type="StatefulSet", condition="Connected", status="False", reason="NotAdmitted", pod="1"}', values: "1x20" }
      - { series: 'stellar_operator_nodes{namespace="s", node_type="StatefulSet", condition="Connected", status="Unknown", reason="Starting", pod="1"}', values: "1x20" }
    alert_rule_test:
      - alertname: StellarStatefulSetNotConnected
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, reason: NotAdmitted }
            exp_annotations:
              summary: "StatefulSets in s with stellar.org/join that need intervention (NotAdmitted): 1."
              description: "Run stellar-operator peers to see the affected StatefulSets and how to fix them."
              runbook_url: docs/operations.md#stellarstatefulsetnotconnected
  - name: nodes are degraded, also while the leader changes
    interval: 1m
    input_series:
      - { series: 'stellar_operator_nodes{namespace="s", node_type="SorobanRpc", condition="Degraded", status="True", reason="Refused", pod="1"}', values: "2x20 stale" }
      - { series: 'stellar_operator_nodes{namespace="s", node_type="SorobanRpc", condition="Degraded", status="True", reason="Refused", pod="2"}', values: "_x20 2x160" }
      - { series: 'stellar_operator_nodes{namespace="s", node_type="Horizon", condition="Ready", status="False", reason="PodsNotReady", pod="1"}', values: "1x180" }
    alert_rule_test:
      - alertname: StellarNodeDegraded
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, node_type: SorobanRpc, condition: Degraded, reason: Refused }
            exp_annotations:
              summary: "StellarNodes in s of type SorobanRpc that are Degraded (Refused): 2."
              description: "Run kubectl describe stellarnode to see the condition's message."
              runbook_url: docs/operations.md#stellarnodedegraded
      - alertname: StellarApiNotReady
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, node_type: Horizon }
            exp_annotations:
              summary: "StellarNodes in s of type Horizon whose pods are not all Ready: 1."
              description: "The API may be unavailable, or served by fewer pods than the spec asks for."
              runbook_url: docs/operations.md#stellarapinotready
  - name: a restart exceeds its deadline
    interval: 1m
    input_series:
      - { series: 'stellar_operator_rollout_stalled{namespace="s", configmap="p"}', values: "1x180" }
    alert_rule_test:
      - alertname: StellarRolloutStalled
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, configmap: p }
            exp_annotations:
              summary: "A restart in s/p exceeded its deadline, or the Lease that records restarts cannot be read."
              description: "The operator restarts no other member of the group until this is resolved."
              runbook_url: docs/operations.md#stellarrolloutstalled
  - name: a restart waits, also while the leader changes
    interval: 1m
    input_series:
      - { series: 'stellar_operator_pending_restarts{namespace="s", configmap="p", cause="SpecChanged", pod="1"}', values: "2x60 stale" }
      - { series: 'stellar_operator_pending_restarts{namespace="s", configmap="p", cause="SpecChanged", pod="2"}', values: "_x62 2x120" }
    alert_rule_test:
      - alertname: StellarRestartPending
        eval_time: 121m
        exp_alerts:
          - exp_labels: { severity: info, namespace: s, configmap: p, cause: SpecChanged }
            exp_annotations:
              summary: "Validators of s/p that have waited two hours for a restart (SpecChanged): 2."
              description: "A restart can wait for a pause, an approval, a manual update strategy or a validator that is not voting. Run stellar-operator peers to see the cause."
              runbook_url: docs/operations.md#stellarrestartpending
  - name: restarts repeat without end
    interval: 1m
    input_series:
      - { series: 'stellar_operator_restarts_total{job="o", namespace="s", configmap="p", cause="PeersChanged"}', values: "0+1x180" }
      - { series: 'stellar_operator_members{job="o", namespace="s", configmap="p"}', values: "4x180" }
    alert_rule_test:
      - alertname: StellarRestartsRepeat
        eval_time: 90m
        exp_alerts:
          - exp_labels: { severity: critical, namespace: s, configmap: p }
            exp_annotations:
              summary: "The operator restarts validators of s/p repeatedly."
              description: "There were more than four restarts per validator in one hour, or eight in six hours. Set stellar.org/pause-restarts on the namespace and find out what keeps changing."
              runbook_url: docs/operations.md#stellarrestartsrepeat
  - name: restarts of a large group repeat, as fast as its slots allow
    interval: 1m
    input_series:
      - { series: 'stellar_operator_restarts_total{job="o", namespace="s", configmap="p", cause="PeersChanged"}', values: "0+1x500" }
      - { series: 'stellar_operator_members{job="o", namespace="s", configmap="p"}', values: "30x500" }
    alert_rule_test:
      - { alertname: StellarRestartsRepeat, eval_time: 90m, exp_alerts: [] }
      - alertname: StellarRestartsRepeat
        eval_time: 360m
        exp_alerts:
          - exp_labels: { severity: critical, namespace: s, configmap: p }
            exp_annotations:
              summary: "The operator restarts validators of s/p repeatedly."
              description: "There were more than four restarts per validator in one hour, or eight in six hours. Set stellar.org/pause-restarts on the namespace and find out what keeps changing."
              runbook_url: docs/operations.md#stellarrestartsrepeat
  - name: a replica is not ready, and its certificate cannot be kept
    interval: 1m
    input_series:
      - { series: 'stellar_operator_ready{job="o", namespace="a", pod="1"}', values: "0x180" }
      - { series: 'stellar_operator_ready{job="o", namespace="a", pod="2"}', values: "1x180" }
      - { series: 'stellar_operator_certificate_failures_total{job="o", namespace="a", pod="1"}', values: "0+1x180" }
    alert_rule_test:
      - alertname: StellarOperatorNotReady
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: o, namespace: a, pod: "1" }
            exp_annotations:
              summary: "a/1 has not been ready for ten minutes."
              description: "If no replica is ready, StellarNodes cannot be created or changed. If the leader is not ready, no StellarNode is reconciled."
              runbook_url: docs/operations.md#stellaroperatornotready
      - alertname: StellarCertificateNotKept
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, job: o, namespace: a, pod: "1" }
            exp_annotations:
              summary: "The operator cannot check or update the webhook's certificate or the webhook configurations."
              description: "If the API server does not trust the webhook, StellarNodes cannot be created or changed. Check the operator's log for the API error."
              runbook_url: docs/operations.md#stellarcertificatenotkept
  - name: a list cannot be written
    interval: 1m
    input_series:
      - { series: 'stellar_operator_list_writes_total{job="o", result="failed"}', values: "0+1x180" }
    alert_rule_test:
      - alertname: StellarListNotWritten
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: o, result: failed }
            exp_annotations:
              summary: "The operator cannot write a peer list."
              description: "Validators keep running with the old peer list. Check the operator's log for the API error."
              runbook_url: docs/operations.md#stellarlistnotwritten
  - name: a list belongs to another owner
    interval: 1m
    input_series:
      - { series: 'stellar_operator_list_not_ours{namespace="s", configmap="p"}', values: "1x180" }
    alert_rule_test:
      - alertname: StellarListNotOurs
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: s, configmap: p }
            exp_annotations:
              summary: "The ConfigMap s/p belongs to another owner."
              description: "The operator will not overwrite this ConfigMap, so validators that use it as their peer list get no peers from the operator. Use another name for the peer list."
              runbook_url: docs/operations.md#stellarlistnotours
  - name: an object cannot be written
    interval: 1m
    input_series:
      # Each attempt waits 10 s for an answer, and the next begins 15 s later.
      - { series: 'stellar_operator_discovery_failures_total{job="o"}', values: "0+2.4x180" }
    alert_rule_test:
      - alertname: StellarDiscoveryFails
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: warning, job: o }
            exp_annotations:
              summary: "The operator's writes to the API server keep failing."
              description: "Check the operator's log for the object and the API error."
              runbook_url: docs/operations.md#stellardiscoveryfails
  - name: the API server does not answer
    interval: 1m
    input_series:
      - { series: 'stellar_operator_api_calls_total{job="o", namespace="a", verb="get", outcome="no_answer"}', values: "0+30x180" }
    alert_rule_test:
      - alertname: StellarApiServerRefuses
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: o, namespace: a, outcome: no_answer }
            exp_annotations:
              summary: "The operator's requests to the API server are failing: no_answer."
              description: "Check the health of the API server. A failed read never makes the operator remove a peer or restart a validator."
              runbook_url: docs/operations.md#stellarapiserverrefuses
  - name: the right to watch was removed
    interval: 1m
    input_series:
      - { series: 'stellar_operator_api_calls_total{job="o", namespace="a", verb="watch", resource="pods", outcome="client_error"}', values: "0x10 0+2x170" }
      - { series: 'stellar_operator_api_calls_total{job="o", namespace="a", verb="watch", resource="services", outcome="client_error"}', values: "0x10 1x170" }
      - { series: 'stellar_operator_api_calls_total{job="o", namespace="a", verb="get", resource="statefulsets", outcome="client_error"}', values: "0+9x180" }
    alert_rule_test:
      - alertname: StellarReadsRefused
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, job: o, namespace: a, resource: pods }
            exp_annotations:
              summary: "The API server does not let the operator read pods."
              description: "The operator cannot see changes to these objects. Check its RBAC permissions. A failed read never makes the operator remove a peer or restart a validator."
              runbook_url: docs/operations.md#stellarreadsrefused
  - name: a review cannot be decided
    interval: 1m
    input_series:
      - { series: 'stellar_operator_admission_reviews_total{job="o", namespace="a", path="mutate", outcome="undecided"}', values: "0 0 1x180" }
    alert_rule_test:
      - alertname: StellarReviewsUndecided
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, job: o, namespace: a, path: mutate }
            exp_annotations:
              summary: "The webhook mutate failed to evaluate an admission request."
              description: "The API server allows or refuses such a request according to the webhook's failurePolicy. Check the operator's log for the cause."
              runbook_url: docs/operations.md#stellarreviewsundecided
  - name: a certificate was not renewed
    interval: 1m
    input_series:
      - { series: 'stellar_operator_certificate_expiry_timestamp_seconds{job="o", namespace="a", certificate="leaf"}', values: "172800x180" }
    alert_rule_test:
      - alertname: StellarCertificateExpires
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: o, namespace: a, certificate: leaf }
            exp_annotations:
              summary: "The webhook's certificate (leaf) expires in less than three days."
              description: "The certificate was due for renewal after two thirds of its lifetime. Check the log of the operator, or of cert-manager if that issues the certificate."
              runbook_url: docs/operations.md#stellarcertificateexpires
  - name: one validator fails to publish, and another only needs a second attempt
    interval: 1m
    input_series:
      - { series: 'stellar_core_history_publish_failure_count{namespace="a", pod="v1-0"}', values: "0+1x180" }
      - { series: 'stellar_core_history_publish_success_count{namespace="a", pod="v1-0"}', values: "7x180" }
      - { series: 'stellar_core_history_publish_failure_count{namespace="a", pod="v2-0"}', values: "0+1x180" }
      - { series: 'stellar_core_history_publish_success_count{namespace="a", pod="v2-0"}', values: "0+1x180" }
    alert_rule_test:
      - alertname: StellarArchiveNotPublished
        eval_time: 5m
        exp_alerts: []
      - alertname: StellarArchiveNotPublished
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, pod: v1-0 }
            exp_annotations:
              summary: "a/v1-0 fails to publish to its history archives."
              description: "Other validators need published checkpoints to catch up after a long outage. Check stellar-core's log for the error."
              runbook_url: docs/operations.md#stellararchivenotpublished
  - name: a namespace that the leader waits for, and volumes that fill
    interval: 1m
    input_series:
      - { series: 'stellar_operator_namespace_awaited{namespace="team-a"}', values: 1x10 }
      - { series: 'stellar_operator_volume_claim{namespace="a",persistentvolumeclaim="full"}', values: 1x30 }
      - { series: 'stellar_operator_volume_claim{namespace="a",persistentvolumeclaim="steady"}', values: 1x30 }
      - { series: 'kubelet_volume_stats_capacity_bytes{namespace="a",persistentvolumeclaim="full"}', values: 100x30 }
      - { series: 'kubelet_volume_stats_available_bytes{namespace="a",persistentvolumeclaim="full"}', values: 5x30 }
      - { series: 'kubelet_volume_stats_capacity_bytes{namespace="a",persistentvolumeclaim="steady"}', values: 100x30 }
      - { series: 'kubelet_volume_stats_available_bytes{namespace="a",persistentvolumeclaim="steady"}', values: 20x30 }
      - { series: 'kubelet_volume_stats_capacity_bytes{namespace="a",persistentvolumeclaim="of-another"}', values: 100x30 }
      - { series: 'kubelet_volume_stats_available_bytes{namespace="a",persistentvolumeclaim="of-another"}', values: 5x30 }
    alert_rule_test:
      - { eval_time: 0m, alertname: StellarNamespaceNotWatched, exp_alerts: [] }
      - { eval_time: 1m, alertname: StellarVolumeFills, exp_alerts: [] }
      - eval_time: 6m
        alertname: StellarNamespaceNotWatched
        exp_alerts:
          - exp_labels: { severity: critical, namespace: team-a }
            exp_annotations:
              summary: The operator cannot watch namespace team-a.
              description: The operator does not update that namespace's peer lists or restart the validators of its networks. Check the leader's log for the API error.
              runbook_url: docs/operations.md#stellarnamespacenotwatched
      - eval_time: 20m
        alertname: StellarVolumeFills
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, persistentvolumeclaim: full }
            exp_annotations:
              summary: The volume a/full is nearly full.
              description: A node stops when its volume is full. Raise spec.storage.size of its StellarNode.
              runbook_url: docs/operations.md#stellarvolumefills
  - name: inodes that run out while bytes are free, and a file system that counts none
    interval: 1m
    input_series:
      - { series: 'stellar_operator_volume_claim{namespace="a",persistentvolumeclaim="few"}', values: 1x30 }
      - { series: 'kubelet_volume_stats_inodes{namespace="a",persistentvolumeclaim="few"}', values: 1000x30 }
      - { series: 'kubelet_volume_stats_inodes_free{namespace="a",persistentvolumeclaim="few"}', values: 50x30 }
      - { series: 'stellar_operator_volume_claim{namespace="a",persistentvolumeclaim="falls"}', values: 1x30 }
      - { series: 'kubelet_volume_stats_inodes{namespace="a",persistentvolumeclaim="falls"}', values: 1000x30 }
      - { series: 'kubelet_volume_stats_inodes_free{namespace="a",persistentvolumeclaim="falls"}', values: 290-1x30 }
      - { series: 'stellar_operator_volume_claim{namespace="a",persistentvolumeclaim="steady"}', values: 1x30 }
      - { series: 'kubelet_volume_stats_inodes{namespace="a",persistentvolumeclaim="steady"}', values: 1000x30 }
      - { series: 'kubelet_volume_stats_inodes_free{namespace="a",persistentvolumeclaim="steady"}', values: 200x30 }
      - { series: 'stellar_operator_volume_claim{namespace="a",persistentvolumeclaim="btrfs"}', values: 1x30 }
      - { series: 'kubelet_volume_stats_inodes{namespace="a",persistentvolumeclaim="btrfs"}', values: 0x30 }
      - { series: 'kubelet_volume_stats_inodes_free{namespace="a",persistentvolumeclaim="btrfs"}', values: 0x30 }
      - { series: 'stellar_operator_nodes{namespace="a", node_type="Validator", condition="StorageHealthy", status="False", reason="InodesLow"}', values: "1x30" }
    alert_rule_test:
      - { eval_time: 10m, alertname: StellarVolumeRunsOutOfInodes, exp_alerts: [] }
      - { eval_time: 20m, alertname: StellarStorageUnhealthy, exp_alerts: [] }
      - eval_time: 20m
        alertname: StellarVolumeRunsOutOfInodes
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, persistentvolumeclaim: few }
            exp_annotations:
              summary: "The volume a/few has few inodes left."
              description: A node stops when it cannot create a file, however many bytes are free. Raise spec.storage.size of its StellarNode.
              runbook_url: docs/operations.md#stellarvolumerunsoutofinodes
          - exp_labels: { severity: warning, namespace: a, persistentvolumeclaim: falls }
            exp_annotations:
              summary: "The volume a/falls has few inodes left."
              description: A node stops when it cannot create a file, however many bytes are free. Raise spec.storage.size of its StellarNode.
              runbook_url: docs/operations.md#stellarvolumerunsoutofinodes
  - name: a local path runs low, a corrupt validator keeps starting, and a release is too old
    interval: 1m
    input_series:
      - { series: 'stellar_operator_nodes{namespace="a", node_type="Validator", condition="StorageHealthy", status="False", reason="BytesLow"}', values: "2x10" }
      - { series: 'stellar_operator_nodes{namespace="b", node_type="Validator", condition="StorageHealthy", status="False", reason="DataCorrupt"}', values: "1 1 stale 1 1 stale 1x5" }
      - { series: 'stellar_operator_nodes{namespace="f", node_type="StatefulSet", condition="Connected", status="False", reason="PvcDeleted"}', values: "1x10" }
      - { series: 'stellar_operator_nodes{namespace="g", node_type="Validator", condition="StorageHealthy", status="False", reason="PvcDeleted"}', values: "4x10" }
      - { series: 'stellar_operator_nodes{namespace="c", node_type="Horizon", condition="ProtocolSupported", status="False", reason="ReleaseTooOld"}', values: "1x10" }
      - { series: 'stellar_operator_nodes{namespace="d", node_type="Validator", condition="BackupCurrent", status="False", reason="BackupStale"}', values: "4x10" }
      - { series: 'stellar_operator_nodes{namespace="e", node_type="Validator", condition="BackupCurrent", status="False", reason="BackupDamaged"}', values: "2x10" }
      - { series: 'stellar_health_backup_damaged{namespace="e", pod="a-0", file="bucket/a.gz"}', values: "1x10" }
      - { series: 'stellar_health_backup_damaged{namespace="e", pod="b-0", file="bucket/a.gz"}', values: "1x10" }
    alert_rule_test:
      - { eval_time: 4m, alertname: StellarBackupStale, exp_alerts: [] }
      - eval_time: 6m
        alertname: StellarBackupStale
        exp_alerts:
          - exp_labels: { severity: warning, namespace: d, reason: BackupStale }
            exp_annotations:
              summary: "Validators in d whose backup is behind or damaged (BackupStale): 4."
              description: A restore would lose the ledgers after status.backup.ledger. See the BackupCurrent condition for the cause.
              runbook_url: docs/operations.md#stellarbackupstale
          - exp_labels: { severity: warning, namespace: e, reason: BackupDamaged }
            exp_annotations:
              summary: "Validators in e whose backup is behind or damaged (BackupDamaged): 2."
              description: "A restore would lose the ledgers after status.backup.ledger. See the BackupCurrent condition for the cause. Missing or damaged: bucket/a.gz"
              runbook_url: docs/operations.md#stellarbackupstale
      - eval_time: 0m
        alertname: StellarPvcDeleted
        exp_alerts:
          - exp_labels: { severity: critical, namespace: f }
            exp_annotations:
              summary: A PVC of a node in f is being deleted.
              description: The data is lost when the pod stops. Set the PersistentVolume's reclaim policy to Retain now.
              runbook_url: docs/operations.md#stellarpvcdeleted
          - exp_labels: { severity: critical, namespace: g }
            exp_annotations:
              summary: A PVC of a node in g is being deleted.
              description: The data is lost when the pod stops. Set the PersistentVolume's reclaim policy to Retain now.
              runbook_url: docs/operations.md#stellarpvcdeleted
      - { eval_time: 20m, alertname: StellarPvcDeleted, exp_alerts: [] }
      - { eval_time: 4m, alertname: StellarStorageUnhealthy, exp_alerts: [] }
      - { eval_time: 4m, alertname: StellarReleaseTooOld, exp_alerts: [] }
      - eval_time: 6m
        alertname: StellarStorageUnhealthy
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, reason: BytesLow }
            exp_annotations:
              summary: "Nodes in a whose volume needs attention (BytesLow): 2."
              description: See each node's StorageHealthy condition, or `stellar-operator peers`, for the problem and its fix.
              runbook_url: docs/operations.md#stellarstorageunhealthy
          - exp_labels: { severity: warning, namespace: b, reason: DataCorrupt }
            exp_annotations:
              summary: "Nodes in b whose volume needs attention (DataCorrupt): 1."
              description: See each node's StorageHealthy condition, or `stellar-operator peers`, for the problem and its fix.
              runbook_url: docs/operations.md#stellarstorageunhealthy
      - eval_time: 6m
        alertname: StellarReleaseTooOld
        exp_alerts:
          - exp_labels: { severity: critical, namespace: c, node_type: Horizon, reason: ReleaseTooOld }
            exp_annotations:
              summary: "StellarNodes in c of type Horizon that are too old for their network (ReleaseTooOld): 1."
              description: These nodes cannot follow the ledger. Raise spec.version to a release that supports the network's protocol, which the ProtocolSupported condition names.
              runbook_url: docs/operations.md#stellarreleasetooold

  - name: only a Horizon whose core claims to be in sync at an old ledger falls behind
    interval: 1m
    input_series:
      - { series: 'horizon_history_latest_ledger_closed_ago_seconds{namespace="a", pod="stuck"}', values: 3+60x10 }
      - { series: 'horizon_stellar_core_synced{namespace="a", pod="stuck"}', values: 1x10 }
      - { series: 'horizon_history_latest_ledger{namespace="a", pod="stuck"}', values: 70x10 }
      - { series: 'horizon_history_latest_ledger_closed_ago_seconds{namespace="a", pod="healthy"}', values: 3x10 }
      - { series: 'horizon_stellar_core_synced{namespace="a", pod="healthy"}', values: 1x10 }
      - { series: 'horizon_history_latest_ledger{namespace="a", pod="healthy"}', values: 70x10 }
      - { series: 'horizon_history_latest_ledger_closed_ago_seconds{namespace="a", pod="halted"}', values: 3+60x10 }
      - { series: 'horizon_stellar_core_synced{namespace="a", pod="halted"}', values: 0x10 }
      - { series: 'horizon_history_latest_ledger{namespace="a", pod="halted"}', values: 70x10 }
      - { series: 'horizon_history_latest_ledger_closed_ago_seconds{namespace="a", pod="empty"}', values: 9000x10 }
      - { series: 'horizon_stellar_core_synced{namespace="a", pod="empty"}', values: 1x10 }
      - { series: 'horizon_history_latest_ledger{namespace="a", pod="empty"}', values: 0x10 }
    alert_rule_test:
      - { eval_time: 6m, alertname: StellarHorizonFallsBehind, exp_alerts: [] }
      - eval_time: 8m
        alertname: StellarHorizonFallsBehind
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, pod: stuck }
            exp_annotations:
              summary: a/stuck serves an old ledger, although its stellar-core reports being in sync.
              description: Clients get outdated balances. Check whether Horizon can write to its database, and otherwise restart Horizon.
              runbook_url: docs/operations.md#stellarhorizonfallsbehind
