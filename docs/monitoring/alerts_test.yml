# Run with: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: one leader, one node lost and one far behind
    interval: 15s
    input_series:
      - {series: 'up{job="ha-dispatcher",instance="n1"}', values: 1x80}
      - {series: 'up{job="ha-dispatcher",instance="n2"}', values: 1x80}
      - {series: 'up{job="ha-dispatcher",instance="n3"}', values: 0x80}
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher",instance="n1"}', values: 1x80}
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher",instance="n2"}', values: 0x80}
      - {series: 'ha_dispatcher_mesos_subscribed{job="ha-dispatcher",instance="n1"}', values: 1x80}
      - {series: 'ha_dispatcher_mesos_subscribed{job="ha-dispatcher",instance="n2"}', values: 0x80}
      - {series: 'ha_dispatcher_raftstore_applied_index{job="ha-dispatcher",instance="n1"}', values: 10000+1x80}
      - {series: 'ha_dispatcher_raftstore_applied_index{job="ha-dispatcher",instance="n2"}', values: 100x80}
    alert_rule_test:
      - {eval_time: 10m, alertname: HaDispatcherNoLeader}
      - {eval_time: 10m, alertname: HaDispatcherNotSubscribed}
      - eval_time: 10m
        alertname: HaDispatcherNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, instance: n3}
            exp_annotations:
              summary: Node n3 is down.
              description: The cluster's fault tolerance is reduced. Restart the node, and it will catch up on its own.
      - eval_time: 10m
        alertname: HaDispatcherNodeLags
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, instance: n2}
            exp_annotations:
              summary: Node n2 is 9940 log entries behind.
              description: Check the node's disk and network.
  - name: no leader
    interval: 15s
    input_series:
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher",instance="n1"}', values: 0x20}
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher",instance="n2"}', values: 0x20}
      - {series: 'ha_dispatcher_mesos_subscribed{job="ha-dispatcher",instance="n1"}', values: 0x20}
    alert_rule_test:
      - eval_time: 2m
        alertname: HaDispatcherNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: ha-dispatcher}
            exp_annotations:
              summary: The cluster has no leader and is rejecting submissions.
              description: Running drivers are not affected. Run 'ha-dispatcher cluster health', and restart the nodes that are down.
      - eval_time: 2m
        alertname: HaDispatcherNotSubscribed
        exp_alerts:
          - exp_labels: {severity: critical, job: ha-dispatcher}
            exp_annotations:
              summary: No node is subscribed to Mesos, so drivers cannot start.
              description: Check the Mesos master. 'ha-dispatcher cluster health' shows the reason.
  - name: drivers that no agent could run
    interval: 15s
    input_series:
      - {series: 'ha_dispatcher_impossible_drivers{job="ha-dispatcher",instance="n1"}', values: 0x8 2x20}
      - {series: 'ha_dispatcher_impossible_drivers{job="ha-dispatcher",instance="n2"}', values: 0x28}
    alert_rule_test:
      - {eval_time: 2m, alertname: HaDispatcherDriversImpossible}
      - eval_time: 5m
        alertname: HaDispatcherDriversImpossible
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher}
            exp_annotations:
              summary: 2 drivers fit no agent or are larger than a limit.
              description: List them with 'ha-dispatcher list --stuck -o wide'. Kill them and resubmit with lower requirements, add a suitable agent, or raise the limit.
  - name: uploaded files with too few copies
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_uploaded_files_underreplicated{job="ha-dispatcher",instance="n1"}', values: 2x12}
      - {series: 'ha_dispatcher_uploaded_files_lost{job="ha-dispatcher",instance="n1"}', values: 1x12}
    alert_rule_test:
      - eval_time: 11m
        alertname: HaDispatcherUploadsAtRisk
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher}
            exp_annotations:
              summary: 3 uploaded files have too few copies, or none.
              description: "'ha-dispatcher cluster health' says which nodes lack them, and why."
  - name: a deadlock, and a probable one
    interval: 15s
    input_series:
      - {series: 'ha_dispatcher_deadlocked_drivers{job="ha-dispatcher",instance="n1",certainty="certain"}', values: 0x8 8x40}
      - {series: 'ha_dispatcher_deadlocked_drivers{job="ha-dispatcher",instance="n2",certainty="certain"}', values: 0x9 8x39}
      - {series: 'ha_dispatcher_deadlocked_drivers{job="ha-dispatcher",instance="n1",certainty="probable"}', values: 0x8 2x40}
    alert_rule_test:
      - {eval_time: 2m, alertname: HaDispatcherDeadlock}
      - {eval_time: 5m, alertname: HaDispatcherProbableDeadlock}
      - eval_time: 5m
        alertname: HaDispatcherDeadlock
        exp_alerts:
          - exp_labels: {severity: critical, job: ha-dispatcher}
            exp_annotations:
              summary: "8 drivers are deadlocked: they hold the room that their executors need."
              description: "'ha-dispatcher cluster health' names them, and says whether to kill one, add agents or raise a limit."
      - eval_time: 10m
        alertname: HaDispatcherProbableDeadlock
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher}
            exp_annotations:
              summary: "2 drivers may be deadlocked: they wait for room that each other's executors hold."
              description: "'ha-dispatcher cluster health' names them. If their jobs make no progress, kill one, add agents or raise a limit."
  - name: one of two certificates expires in six days
    interval: 15s
    input_series:
      - {series: 'ha_dispatcher_certificate_expiration_timestamp_seconds{job="ha-dispatcher",instance="n1",file="node.pem"}', values: 519000x80}
      - {series: 'ha_dispatcher_certificate_renewal_timestamp_seconds{job="ha-dispatcher",instance="n1",file="node.pem"}', values: 0x80}
      - {series: 'ha_dispatcher_certificate_expiration_timestamp_seconds{job="ha-dispatcher",instance="n1",file="ca.pem"}', values: 9000000x80}
      - {series: 'ha_dispatcher_certificate_renewal_timestamp_seconds{job="ha-dispatcher",instance="n1",file="ca.pem"}', values: 6000000x80}
    alert_rule_test:
      - eval_time: 10m
        alertname: HaDispatcherCertificateEndsSoon
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, instance: n1, file: node.pem}
            exp_annotations:
              summary: node.pem on n1 expires in 6d 0h 0m 0s.
              description: Clients and other nodes will reject the node once the certificate expires. 'ha-dispatcher cluster health' shows how to renew it.
  - name: a run takes longer than its interval
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_schedule_missed_runs_total{job="ha-dispatcher",instance="n1",schedule="nightly"}', values: 0x60}
      - {series: 'ha_dispatcher_schedule_skipped_runs_total{job="ha-dispatcher",instance="n1",schedule="nightly"}', values: 0x30 1x30}
      - {series: 'ha_dispatcher_schedule_missed_runs_total{job="ha-dispatcher",instance="n1",schedule="hourly"}', values: 3x60}
      - {series: 'ha_dispatcher_schedule_skipped_runs_total{job="ha-dispatcher",instance="n1",schedule="hourly"}', values: 0x60}
    alert_rule_test:
      - eval_time: 60m
        alertname: HaDispatcherRunsMissed
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, schedule: nightly}
            exp_annotations:
              summary: Schedule nightly missed or skipped 1 of its runs in the past hour.
              description: "'ha-dispatcher schedule status nightly' shows why. Use 'ha-dispatcher schedule backfill' to make up the runs, but leave out any times that are listed as uncertain, because those may have run."
  - name: a schedule that has never succeeded has several problems, which are then resolved
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_schedule_failing{job="ha-dispatcher",instance="n1",schedule="nightly"}', values: 1x10 0x10}
      - {series: 'ha_dispatcher_schedule_failing{job="ha-dispatcher",instance="n2",schedule="nightly"}', values: 1x10 0x10}
      - {series: 'ha_dispatcher_schedule_backfill_failed_times{job="ha-dispatcher",instance="n1",schedule="nightly"}', values: 2x10 stale}
      - {series: 'ha_dispatcher_schedule_backfill_failed_times{job="ha-dispatcher",instance="n2",schedule="nightly"}', values: 2x10 stale}
      - {series: 'ha_dispatcher_schedule_uncertain_times{job="ha-dispatcher",instance="n1",schedule="nightly"}', values: 3x10 stale}
      - {series: 'ha_dispatcher_schedule_uncertain_times{job="ha-dispatcher",instance="n2",schedule="nightly"}', values: 3x10 stale}
      - {series: 'ha_dispatcher_schedule_owner_revoked{job="ha-dispatcher",instance="n1",schedule="nightly"}', values: 1x10 stale}
      - {series: 'ha_dispatcher_schedule_owner_revoked{job="ha-dispatcher",instance="n2",schedule="nightly"}', values: 1x10 stale}
      - {series: 'ha_dispatcher_schedule_failing{job="ha-dispatcher",instance="n1",schedule="hourly"}', values: 0x20}
    alert_rule_test:
      - eval_time: 5m
        alertname: HaDispatcherScheduleFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, schedule: nightly}
            exp_annotations:
              summary: A run of schedule nightly failed, was lost or reached a time limit.
              description: "'ha-dispatcher schedule status nightly' names the run and the cause. The alert ends when a rerun ('ha-dispatcher resubmit') or the next regular run succeeds."
      - {eval_time: 15m, alertname: HaDispatcherScheduleFailing, exp_alerts: []}
      - eval_time: 5m
        alertname: HaDispatcherBackfillFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, schedule: nightly}
            exp_annotations:
              summary: The backfill of schedule nightly failed for 2 of its times.
              description: "'ha-dispatcher schedule status nightly' lists them, and 'ha-dispatcher schedule backfill nightly --failed' runs them again."
      - {eval_time: 15m, alertname: HaDispatcherBackfillFailed, exp_alerts: []}
      - eval_time: 5m
        alertname: HaDispatcherRunsUncertain
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, schedule: nightly}
            exp_annotations:
              summary: After a restore, it is unknown whether schedule nightly ran at 3 of its times.
              description: "'ha-dispatcher schedule status nightly' lists them. Check the job's output first. 'schedule run' runs the latest, 'schedule backfill' runs a range, and 'schedule resume' dismisses them all."
      - {eval_time: 15m, alertname: HaDispatcherRunsUncertain, exp_alerts: []}
      - eval_time: 5m
        alertname: HaDispatcherScheduleOwnerRevoked
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, schedule: nightly}
            exp_annotations:
              summary: Schedule nightly keeps running although its owner's last token was revoked.
              description: "Give it to another user with 'ha-dispatcher schedule give', or pause or delete it."
      - {eval_time: 15m, alertname: HaDispatcherScheduleOwnerRevoked, exp_alerts: []}
  - name: two nodes report that the state of one differs
    interval: 15s
    input_series:
      - {series: 'ha_dispatcher_raftstore_state_differs{job="ha-dispatcher",instance="n1",member="n1"}', values: 0x8}
      - {series: 'ha_dispatcher_raftstore_state_differs{job="ha-dispatcher",instance="n1",member="n2"}', values: 0x3 1x4}
      - {series: 'ha_dispatcher_raftstore_state_differs{job="ha-dispatcher",instance="n2",member="n2"}', values: 0x3 1x4}
    alert_rule_test:
      - {eval_time: 30s, alertname: HaDispatcherStateDiffers}
      - eval_time: 90s
        alertname: HaDispatcherStateDiffers
        exp_alerts:
          - exp_labels: {severity: critical, job: ha-dispatcher, member: n2}
            exp_annotations:
              summary: The state of node n2 differs from that of the others.
              description: It may give wrong answers, and act on them as the leader. Follow the runbook "Repair a node whose state differs".
  - name: comparisons stop
    interval: 1m
    input_series:
      - {series: 'up{job="ha-dispatcher",instance="n1"}', values: 1x130}
      - {series: 'ha_dispatcher_raftstore_verified_timestamp_seconds{job="ha-dispatcher",instance="n1"}', values: 60x130}
    alert_rule_test:
      - {eval_time: 1h, alertname: HaDispatcherStatesNotCompared}
      - eval_time: 125m
        alertname: HaDispatcherStatesNotCompared
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher}
            exp_annotations:
              summary: The states of all nodes have not been compared for over an hour.
              description: Run 'ha-dispatcher cluster verify' to see which node is skipped, and why.
  - name: backups stop on n1, never begin on n2, work on n3 and are off on n4
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_backup_last_success_timestamp_seconds{job="ha-dispatcher",instance="n1"}', values: 60x90}
      - {series: 'ha_dispatcher_backup_interval_seconds{job="ha-dispatcher",instance="n1"}', values: 3600x90}
      - {series: 'ha_dispatcher_backup_last_success_timestamp_seconds{job="ha-dispatcher",instance="n2"}', values: 0x90}
      - {series: 'ha_dispatcher_backup_interval_seconds{job="ha-dispatcher",instance="n2"}', values: 3600x90}
      - {series: 'ha_dispatcher_backup_last_success_timestamp_seconds{job="ha-dispatcher",instance="n3"}', values: 1x59 3600x30}
      - {series: 'ha_dispatcher_backup_interval_seconds{job="ha-dispatcher",instance="n3"}', values: 3600x90}
      - {series: 'ha_dispatcher_backup_last_success_timestamp_seconds{job="ha-dispatcher",instance="n4"}', values: 0x90}
      - {series: 'ha_dispatcher_backup_interval_seconds{job="ha-dispatcher",instance="n4"}', values: 0x90}
    alert_rule_test:
      - {eval_time: 5m, alertname: HaDispatcherBackupOverdue}
      - eval_time: 81m
        alertname: HaDispatcherBackupOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, instance: n1}
            exp_annotations:
              summary: Node n1 has saved no backup for 1h 20m 0s.
              description: Run 'ha-dispatcher cluster health' to see why.
          - exp_labels: {severity: warning, job: ha-dispatcher, instance: n2}
            exp_annotations:
              summary: Node n2 has no backup.
              description: Run 'ha-dispatcher cluster health' to see why.
