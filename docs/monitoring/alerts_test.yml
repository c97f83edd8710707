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
  - name: a cluster that nobody has resumed
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_paused{job="ha-dispatcher",instance="n1"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 10m, alertname: HaDispatcherPaused}
      - eval_time: 16m
        alertname: HaDispatcherPaused
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher}
            exp_annotations:
              summary: The cluster is paused, so earlier drivers and schedules wait.
              description: Review what would start and be killed with 'ha-dispatcher cluster resume'.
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
  - name: an agent whose launches keep failing
    interval: 15s
    input_series:
      - {series: 'ha_dispatcher_agent_failed_launches{job="ha-dispatcher",instance="n1",agent="S2",host="a2",error="no Docker"}', values: _x8 4x20}
      - {series: 'ha_dispatcher_agent_failed_launches{job="ha-dispatcher",instance="n2",agent="S2",host="a2",error="no Docker"}', values: _x8 3x20}
    alert_rule_test:
      - {eval_time: 2m, alertname: HaDispatcherAgentFailsLaunches}
      - eval_time: 5m
        alertname: HaDispatcherAgentFailsLaunches
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, agent: S2, host: a2}
            exp_annotations:
              summary: 4 launches in a row have failed on agent a2.
              description: "Repair or pause the agent, unless the job is at fault. The last error was: no Docker"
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
  - name: a first run is missed, a node replays its log, and another run is missed during a long gap
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_schedule_last_missed_timestamp_seconds{job="ha-dispatcher",instance="n1",schedule="nightly"}', values: _x5 120x70 60 120x3 _x90 5400x5}
    alert_rule_test:
      - eval_time: 6m
        alertname: HaDispatcherRunsMissed
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, schedule: nightly}
            exp_annotations:
              summary: Schedule nightly missed or skipped its run for 1970-01-01 00:02:00 +0000 UTC.
              description: "'ha-dispatcher schedule status nightly' shows why. Use 'ha-dispatcher schedule backfill' to make up the runs, but leave out any times that are listed as uncertain, because those may have run."
      - {eval_time: 79m, alertname: HaDispatcherRunsMissed}
      - eval_time: 173m
        alertname: HaDispatcherRunsMissed
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, schedule: nightly}
            exp_annotations:
              summary: Schedule nightly missed or skipped its run for 1970-01-01 01:30:00 +0000 UTC.
              description: "'ha-dispatcher schedule status nightly' shows why. Use 'ha-dispatcher schedule backfill' to make up the runs, but leave out any times that are listed as uncertain, because those may have run."
  - name: a node is scraped but unhealthy
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_cluster_has_leader{job="ha-dispatcher",instance="n1"}', values: 1x9}
      - {series: 'ha_dispatcher_cluster_has_leader{job="ha-dispatcher",instance="n2"}', values: 1x9}
      - {series: 'ha_dispatcher_cluster_can_lose_nodes{job="ha-dispatcher",instance="n1"}', values: 0x9}
      - {series: 'ha_dispatcher_cluster_can_lose_nodes{job="ha-dispatcher",instance="n2"}', values: 1x9}
      - {series: 'ha_dispatcher_cluster_voters{job="ha-dispatcher",instance="n1"}', values: 3x9}
      - {series: 'ha_dispatcher_cluster_member_healthy{job="ha-dispatcher",instance="n1",member="n2"}', values: 0x9}
      - {series: 'ha_dispatcher_cluster_member_healthy{job="ha-dispatcher",instance="n2",member="n2"}', values: 1x9}
      - {series: 'ha_dispatcher_cluster_member_cannot_lead{job="ha-dispatcher",instance="n1",member="n3"}', values: 1x9}
      - {series: 'ha_dispatcher_mesos_subscribed{job="ha-dispatcher",instance="n1"}', values: 1x7 0 0}
    alert_rule_test:
      - eval_time: 6m
        alertname: HaDispatcherNodeCannotLead
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, member: n3}
            exp_annotations:
              summary: Node n3 could not take over as the leader.
              description: "'ha-dispatcher cluster health' shows why."
      - {eval_time: 9m, alertname: HaDispatcherNodeCannotLead}
      - {eval_time: 1m, alertname: HaDispatcherNodeUnhealthy}
      - {eval_time: 1m, alertname: HaDispatcherNoRedundancy}
      - eval_time: 6m
        alertname: HaDispatcherNodeUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, member: n2}
            exp_annotations:
              summary: Node n2 is unhealthy.
              description: "'ha-dispatcher cluster health' shows why."
      - eval_time: 6m
        alertname: HaDispatcherNoRedundancy
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher}
            exp_annotations:
              summary: The cluster cannot afford to lose another node.
              description: "Repair the nodes that 'ha-dispatcher cluster health' lists, or add a voter, before you restart any other."
  - name: one of five nodes is cut off, and has outdated values
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_cluster_has_leader{job="ha-dispatcher",instance="n1"}', values: 1x9}
      - {series: 'ha_dispatcher_cluster_has_leader{job="ha-dispatcher",instance="n2"}', values: 0x9}
      - {series: 'ha_dispatcher_cluster_can_lose_nodes{job="ha-dispatcher",instance="n1"}', values: 1x9}
      - {series: 'ha_dispatcher_cluster_can_lose_nodes{job="ha-dispatcher",instance="n2"}', values: 0x9}
      - {series: 'ha_dispatcher_cluster_voters{job="ha-dispatcher",instance="n1"}', values: 5x9}
      - {series: 'ha_dispatcher_raftstore_applied_index{job="ha-dispatcher",instance="n1"}', values: 9x9}
      - {series: 'ha_dispatcher_raftstore_applied_index{job="ha-dispatcher",instance="n2"}', values: 5x9}
      - {series: 'ha_dispatcher_queue_room{job="ha-dispatcher",instance="n1"}', values: 9x9}
      - {series: 'ha_dispatcher_queue_room{job="ha-dispatcher",instance="n2"}', values: 0x9}
      - {series: 'ha_dispatcher_schedule_failing{job="ha-dispatcher",instance="n1",schedule="nightly"}', values: 0x9}
      - {series: 'ha_dispatcher_schedule_failing{job="ha-dispatcher",instance="n2",schedule="nightly"}', values: 1x9}
    alert_rule_test:
      - {eval_time: 6m, alertname: HaDispatcherNoRedundancy}
      - {eval_time: 6m, alertname: HaDispatcherQueueFull}
      - {eval_time: 6m, alertname: HaDispatcherScheduleFailing}
  - name: a cluster of one node
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_cluster_has_leader{job="ha-dispatcher",instance="n1"}', values: 1x9}
      - {series: 'ha_dispatcher_cluster_can_lose_nodes{job="ha-dispatcher",instance="n1"}', values: 0x9}
      - {series: 'ha_dispatcher_cluster_voters{job="ha-dispatcher",instance="n1"}', values: 1x9}
    alert_rule_test:
      - {eval_time: 6m, alertname: HaDispatcherNoRedundancy}
  - name: one clock is wrong
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_cluster_member_warning{job="ha-dispatcher",instance="n1",member="n1"}', values: 0x9}
      - {series: 'ha_dispatcher_cluster_member_warning{job="ha-dispatcher",instance="n2",member="n1"}', values: 0x9}
      - {series: 'ha_dispatcher_cluster_member_warning{job="ha-dispatcher",instance="n3",member="n1"}', values: 1x9}
      - {series: 'ha_dispatcher_cluster_member_warning{job="ha-dispatcher",instance="n1",member="n3"}', values: 1x9}
      - {series: 'ha_dispatcher_cluster_member_warning{job="ha-dispatcher",instance="n2",member="n3"}', values: 1x9}
      - {series: 'ha_dispatcher_cluster_member_warning{job="ha-dispatcher",instance="n3",member="n3"}', values: 0x9}
    alert_rule_test:
      - eval_time: 6m
        alertname: HaDispatcherNodeWarning
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, member: n3}
            exp_annotations:
              summary: Node n3 has a warning.
              description: "'ha-dispatcher cluster health' shows it. Examples are a wrong clock and a certificate file that the node refused."
  - name: only the node itself knows of its warning
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_cluster_member_warning{job="ha-dispatcher",instance="n1",member="n1"}', values: 1x9}
      - {series: 'ha_dispatcher_cluster_member_warning{job="ha-dispatcher",instance="n2",member="n1"}', values: 0x9}
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher",instance="n1",node="n1"}', values: 0x9}
    alert_rule_test:
      - eval_time: 6m
        alertname: HaDispatcherNodeWarning
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, member: n1}
            exp_annotations:
              summary: Node n1 has a warning.
              description: "'ha-dispatcher cluster health' shows it. Examples are a wrong clock and a certificate file that the node refused."
  - name: the leader cannot be scraped
    interval: 1m
    input_series:
      - {series: 'up{job="ha-dispatcher",instance="n1"}', values: 1x9}
      - {series: 'up{job="ha-dispatcher",instance="n2"}', values: 0x9}
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher",instance="n1"}', values: 0x9}
      - {series: 'ha_dispatcher_cluster_has_leader{job="ha-dispatcher",instance="n1"}', values: 1x9}
    alert_rule_test:
      - {eval_time: 6m, alertname: HaDispatcherNoLeader}
      - {eval_time: 6m, alertname: HaDispatcherNotSubscribed}
  - name: a healthy cluster hides neither one that is down nor one that has never subscribed
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher",instance="n1",cluster="a"}', values: 1x9}
      - {series: 'ha_dispatcher_mesos_subscribed{job="ha-dispatcher",instance="n1",cluster="a"}', values: 1x9}
      - {series: 'up{job="ha-dispatcher",instance="n2",cluster="b"}', values: 0x9}
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher-c",instance="n3"}', values: 1x9}
    alert_rule_test:
      - eval_time: 6m
        alertname: HaDispatcherNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: ha-dispatcher, cluster: b}
            exp_annotations:
              summary: The cluster has no leader and is rejecting submissions.
              description: Running drivers are not affected. Run 'ha-dispatcher cluster health', and restart the nodes that are down.
      - eval_time: 6m
        alertname: HaDispatcherNotSubscribed
        exp_alerts:
          - exp_labels: {severity: critical, job: ha-dispatcher-c}
            exp_annotations:
              summary: No node is subscribed to Mesos, so drivers cannot start.
              description: Check the Mesos master. 'ha-dispatcher cluster health' shows the reason.
  - name: busy nodes are scraped at different moments
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_raftstore_applied_index{job="ha-dispatcher",instance="n1"}', values: 9000+60000x9}
      - {series: 'ha_dispatcher_raftstore_applied_index{job="ha-dispatcher",instance="n2"}', values: 0+60000x9}
    alert_rule_test:
      - {eval_time: 8m, alertname: HaDispatcherNodeLags}
  - name: a rolling restart adds to a few elections
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_raftstore_leaderships_total{job="ha-dispatcher",instance="n1"}', values: 0 1 0 1 2x9}
      - {series: 'ha_dispatcher_raftstore_leaderships_total{job="ha-dispatcher",instance="n2"}', values: 0 1 1 0 1 2x8}
      - {series: 'process_start_time_seconds{job="ha-dispatcher",instance="n1"}', values: 0 0 100x9}
      - {series: 'process_start_time_seconds{job="ha-dispatcher",instance="n2"}', values: 0 0 0 160x9}
    alert_rule_test:
      - {eval_time: 9m, alertname: HaDispatcherLeaderChangesOften}
  - name: a disk stalls before the first scrape, and during a gap
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_raftstore_disk_stalls_total{job="ha-dispatcher",instance="n1"}', values: 1x20 _x20 2x5}
      - {series: 'process_start_time_seconds{job="ha-dispatcher",instance="n1"}', values: 0x20}
    alert_rule_test:
      - eval_time: 2m
        alertname: HaDispatcherDiskStalls
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, instance: n1}
            exp_annotations:
              summary: The disk on n1 has stalled.
              description: A node with a slow disk hands over leadership. Replace the disk if this happens again.
      - {eval_time: 19m, alertname: HaDispatcherDiskStalls}
      - eval_time: 43m
        alertname: HaDispatcherDiskStalls
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, instance: n1}
            exp_annotations:
              summary: The disk on n1 has stalled.
              description: A node with a slow disk hands over leadership. Replace the disk if this happens again.
  - name: an overloaded cluster
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_raftstore_leaderships_total{job="ha-dispatcher",instance="n1"}', values: 0+1x7 7x20}
      - {series: 'ha_dispatcher_raftstore_commit_stalled_seconds{job="ha-dispatcher",instance="n1"}', values: 5+60x20}
      - {series: 'ha_dispatcher_queue_room{job="ha-dispatcher",instance="n1"}', values: 0x20}
      - {series: 'ha_dispatcher_unplaced_drivers{job="ha-dispatcher",instance="n1"}', values: 4x7 0x12}
      - {series: 'ha_dispatcher_unplaced_drivers{job="ha-dispatcher",instance="n2"}', values: 0x8 4x11}
      - {series: 'process_open_fds{job="ha-dispatcher",instance="n1"}', values: 900x20}
      - {series: 'process_max_fds{job="ha-dispatcher",instance="n1"}', values: 1024x20}
    alert_rule_test:
      - {eval_time: 10m, alertname: HaDispatcherDriversFitNowhere}
      - eval_time: 18m
        alertname: HaDispatcherDriversFitNowhere
        exp_alerts:
          - exp_labels: {severity: info, job: ha-dispatcher}
            exp_annotations:
              summary: "4 drivers are waiting for resources."
              description: Add agents, or inspect the queued drivers with 'ha-dispatcher list'.
      - eval_time: 18m
        alertname: HaDispatcherLeaderChangesOften
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher}
            exp_annotations:
              summary: The leader has changed 7 times in the past hour.
              description: Look for slow disks, overloaded machines or an unreliable network.
      - eval_time: 6m
        alertname: HaDispatcherNothingCommitted
        exp_alerts:
          - exp_labels: {severity: critical, job: ha-dispatcher}
            exp_annotations:
              summary: The leader cannot commit anything, so submissions are blocked.
              description: "'ha-dispatcher cluster health' lists the nodes that are not writing to the log. Check their disks and the network."
      - eval_time: 6m
        alertname: HaDispatcherQueueFull
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher}
            exp_annotations:
              summary: A queue is full, so submissions are rejected.
              description: "'ha-dispatcher cluster health' says which. Kill drivers that can never run, add agents, or raise spark.mesos.maxDrivers."
      - eval_time: 6m
        alertname: HaDispatcherFewFilesLeft
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, instance: n1}
            exp_annotations:
              summary: Node n1 is using more than 80% of its file descriptors.
              description: Raise the limit (LimitNOFILE), or look for clients that keep too many connections open.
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
      - {series: 'ha_dispatcher_schedule_backlog_times{job="ha-dispatcher",instance="n1",schedule="hourly"}', values: 2x300}
    alert_rule_test:
      - {eval_time: 15m, alertname: HaDispatcherScheduleBacklog, exp_alerts: []}
      - eval_time: 65m
        alertname: HaDispatcherScheduleBacklog
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, schedule: hourly}
            exp_annotations:
              summary: Schedule hourly has had a backlog for an hour.
              description: "'ha-dispatcher schedule runs hourly' shows the run that the others wait for."
      - eval_time: 5m
        alertname: HaDispatcherScheduleFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, schedule: nightly}
            exp_annotations:
              summary: A run of schedule nightly failed, was lost or reached a time limit.
              description: "'ha-dispatcher schedule status nightly' names the run and the cause. The alert ends when a rerun ('ha-dispatcher resubmit') succeeds or, except with queue-all, the next regular run does."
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
  - name: a node with a limit runs short of memory
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_raftstore_state_memory_bytes{job="ha-dispatcher",node="n1"}', values: 29x4 31x10}
      - {series: 'ha_dispatcher_raftstore_memory_limit_bytes{job="ha-dispatcher",node="n1"}', values: 100x15}
      - {series: 'ha_dispatcher_raftstore_state_memory_bytes{job="ha-dispatcher",node="n2"}', values: 40x15}
      - {series: 'ha_dispatcher_raftstore_memory_limit_bytes{job="ha-dispatcher",node="n2"}', values: 0x15}
    alert_rule_test:
      - {eval_time: 8m, alertname: HaDispatcherMemoryShort}
      - eval_time: 12m
        alertname: HaDispatcherMemoryShort
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, node: n1}
            exp_annotations:
              summary: Node n1 is running short of memory.
              description: At half of its limit, the cluster refuses new work. Follow the runbook "Free a full cluster".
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
  - name: a node that has just started has time for its first backup
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_backup_last_success_timestamp_seconds{job="ha-dispatcher",instance="n1"}', values: 0x10}
      - {series: 'ha_dispatcher_backup_interval_seconds{job="ha-dispatcher",instance="n1"}', values: 3600x10}
      - {series: 'process_start_time_seconds{job="ha-dispatcher",instance="n1"}', values: 0x10}
    promql_expr_test:
      - {eval_time: 1m, expr: 'count(ALERTS{alertname="HaDispatcherBackupOverdue"})'}
      - {eval_time: 6m, expr: 'count(ALERTS{alertname="HaDispatcherBackupOverdue"})', exp_samples: [{labels: '{}', value: 1}]}
  - name: a token is about to expire, and is then revoked
    interval: 15s
    input_series:
      - {series: 'ha_dispatcher_tokens_expiring{job="ha-dispatcher",instance="n1"}', values: 1x44 0x40}
      - {series: 'ha_dispatcher_tokens_expiring{job="ha-dispatcher",instance="n2"}', values: 1x44 0x40}
    alert_rule_test:
      - eval_time: 10m
        alertname: HaDispatcherTokenEndsSoon
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher}
            exp_annotations:
              summary: "Tokens that are in use expire soon or have just expired: 1."
              description: Run 'ha-dispatcher cluster health' with the operate role to see which. Replace them, and then revoke them.
      - eval_time: 15m
        alertname: HaDispatcherTokenEndsSoon
  - name: a node that replays its log reports no missed run again
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_schedule_last_missed_timestamp_seconds{job="ha-dispatcher-b",instance="n2",schedule="nightly"}', values: _x9 120x60 60 120x3}
    alert_rule_test:
      - {eval_time: 73m, alertname: HaDispatcherRunsMissed}
  - name: jobs with similar names that scrape other programs are not clusters
    interval: 1m
    input_series:
      - {series: 'up{job="ha-dispatcher-shuffle",instance="a1"}', values: 1x9}
      - {series: 'up{job="ha-dispatcher-shuffle",instance="a2"}', values: 0x9}
      - {series: 'up{job="ha-dispatcher-hosts",instance="h1"}', values: 0x9}
      - {series: 'up{job="ha-dispatcher-b",instance="n1"}', values: 1 0x8}
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher-b",instance="n1"}', values: 1 stale}
    alert_rule_test:
      - eval_time: 9m
        alertname: HaDispatcherNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: ha-dispatcher-b}
            exp_annotations:
              summary: The cluster has no leader and is rejecting submissions.
              description: Running drivers are not affected. Run 'ha-dispatcher cluster health', and restart the nodes that are down.
  - name: a token counts once, whatever labels the nodes have, and not if only an outdated node knows it
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_tokens_expiring{job="ha-dispatcher",instance="n1",rack="a"}', values: 1x6 0x3}
      - {series: 'ha_dispatcher_tokens_expiring{job="ha-dispatcher",instance="n2",rack="b"}', values: 1x10}
      - {series: 'ha_dispatcher_cluster_has_leader{job="ha-dispatcher",instance="n2",rack="b"}', values: 1x6 0x3}
    alert_rule_test:
      - eval_time: 6m
        alertname: HaDispatcherTokenEndsSoon
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher}
            exp_annotations:
              summary: "Tokens that are in use expire soon or have just expired: 1."
              description: Run 'ha-dispatcher cluster health' with the operate role to see which. Replace them, and then revoke them.
      - {eval_time: 9m, alertname: HaDispatcherTokenEndsSoon}
  - name: a guarantee that is not kept alerts once, also while a node fails, and until the job starts
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_guarantee_longest_wait_seconds{job="ha-dispatcher",instance="n1",queue="etl"}', values: 0+60x7 stale}
      - {series: 'ha_dispatcher_guarantee_longest_wait_seconds{job="ha-dispatcher",instance="n2",queue="etl"}', values: 0+60x10 0x2}
      - {series: 'ha_dispatcher_guarantee_delay_seconds{job="ha-dispatcher",instance="n1"}', values: 60x7 stale}
      - {series: 'ha_dispatcher_guarantee_delay_seconds{job="ha-dispatcher",instance="n2"}', values: 60x13}
    alert_rule_test:
      - {eval_time: 5m, alertname: HaDispatcherGuaranteeNotKept}
      - eval_time: 7m
        alertname: HaDispatcherGuaranteeNotKept
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, queue: etl}
            exp_annotations:
              summary: A job has waited 7m 0s for room that queue etl is guaranteed.
              description: "'ha-dispatcher queue list' names the job and the cause. Follow the runbook \"Restore a guarantee\"."
      - eval_time: 9m
        alertname: HaDispatcherGuaranteeNotKept
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, queue: etl}
            exp_annotations:
              summary: A job has waited 9m 0s for room that queue etl is guaranteed.
              description: "'ha-dispatcher queue list' names the job and the cause. Follow the runbook \"Restore a guarantee\"."
      - {eval_time: 11m, alertname: HaDispatcherGuaranteeNotKept}
  - name: ordinary preemptions and an unused guarantee
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_guarantee_longest_wait_seconds{job="ha-dispatcher",instance="n1",queue="etl"}', values: 0 60 120 180 0 60 0 60 60 60 60}
      - {series: 'ha_dispatcher_guarantee_longest_wait_seconds{job="ha-dispatcher",instance="n1",queue="unused"}', values: 0x10}
      - {series: 'ha_dispatcher_guarantee_delay_seconds{job="ha-dispatcher",instance="n1"}', values: 60x10}
    alert_rule_test:
      - {eval_time: 4m, alertname: HaDispatcherGuaranteeNotKept}
      - {eval_time: 10m, alertname: HaDispatcherGuaranteeNotKept}
  - name: the alert allows for a long preemptAfter
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_guarantee_longest_wait_seconds{job="ha-dispatcher",instance="n1",queue="etl"}', values: 0+60x30}
      - {series: 'ha_dispatcher_guarantee_delay_seconds{job="ha-dispatcher",instance="n1"}', values: 630x30}
    alert_rule_test:
      - {eval_time: 20m, alertname: HaDispatcherGuaranteeNotKept}
      - eval_time: 30m
        alertname: HaDispatcherGuaranteeNotKept
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher, queue: etl}
            exp_annotations:
              summary: A job has waited 30m 0s for room that queue etl is guaranteed.
              description: "'ha-dispatcher queue list' names the job and the cause. Follow the runbook \"Restore a guarantee\"."
  - name: a wait that only an outdated node still knows
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_guarantee_longest_wait_seconds{job="ha-dispatcher",instance="n1",queue="etl"}', values: 0x10}
      - {series: 'ha_dispatcher_guarantee_longest_wait_seconds{job="ha-dispatcher",instance="n2",queue="etl"}', values: 0+60x10}
      - {series: 'ha_dispatcher_guarantee_delay_seconds{job="ha-dispatcher",instance="n1"}', values: 60x10}
      - {series: 'ha_dispatcher_guarantee_delay_seconds{job="ha-dispatcher",instance="n2"}', values: 60x10}
      - {series: 'ha_dispatcher_raftstore_applied_index{job="ha-dispatcher",instance="n1"}', values: 102x10}
      - {series: 'ha_dispatcher_raftstore_applied_index{job="ha-dispatcher",instance="n2"}', values: 100x10}
    alert_rule_test:
      - {eval_time: 10m, alertname: HaDispatcherGuaranteeNotKept}
  - name: one service has every problem, and another only what passes, such as an election and a restart
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="ha-dispatcher-sick",instance="n1"}', values: 0x40}
      - {series: 'process_start_time_seconds{job="ha-dispatcher-well",instance="n1"}', values: 0x35 2130x4}
      - {series: 'ha_dispatcher_raftstore_route_refusals_total{job="ha-dispatcher-well",instance="n1",route="add",code="rejected"}', values: 0+9x40}
      - {series: 'ha_dispatcher_raftstore_timers_overdue_seconds{job="ha-dispatcher-well",instance="n2"}', values: 0+60x40}
      - {series: 'ha_dispatcher_raftstore_route_refusals_total{job="ha-dispatcher-sick",instance="n1",route="add",code="internal"}', values: 0x35 1x5}
      - {series: 'ha_dispatcher_raftstore_route_refusals_total{job="ha-dispatcher-well",instance="n1",route="add",code="internal"}', values: 0x40}
      - {series: 'ha_dispatcher_raftstore_route_refusals_total{job="ha-dispatcher-sick",instance="n1",route="add",code="unavailable"}', values: 0+5x40}
      - {series: 'ha_dispatcher_raftstore_route_refusals_total{job="ha-dispatcher-well",instance="n1",route="add",code="unavailable"}', values: 0x37 9x2}
      - {series: 'ha_dispatcher_raftstore_key_budget_used_ratio{job="ha-dispatcher-sick",instance="n1"}', values: 0.9x40}
      - {series: 'ha_dispatcher_raftstore_key_budget_used_ratio{job="ha-dispatcher-well",instance="n1"}', values: 0.7x40}
      - {series: 'ha_dispatcher_raftstore_keys_dropped_total{job="ha-dispatcher-sick",instance="n1"}', values: 0x35 1x5}
      - {series: 'ha_dispatcher_raftstore_keys_dropped_total{job="ha-dispatcher-well",instance="n1"}', values: 3x35 0 3x3}
      - {series: 'ha_dispatcher_raftstore_paused{job="ha-dispatcher-sick",instance="n1"}', values: 1x40}
      - {series: 'ha_dispatcher_raftstore_paused{job="ha-dispatcher-well",instance="n1"}', values: 0x30 1x9}
      - {series: 'ha_dispatcher_raftstore_timers_overdue_seconds{job="ha-dispatcher-sick",instance="n1"}', values: 0+60x40}
      - {series: 'ha_dispatcher_raftstore_timers_overdue_seconds{job="ha-dispatcher-well",instance="n1"}', values: 1x40}
      - {series: 'ha_dispatcher_raftstore_timers_refused_total{job="ha-dispatcher-sick",instance="n1"}', values: 0x35 1x5}
      - {series: 'ha_dispatcher_raftstore_timers_refused_total{job="ha-dispatcher-well",instance="n1"}', values: 3x35 0 3x3}
      - {series: 'ha_dispatcher_raftstore_watchers_behind_total{job="ha-dispatcher-sick",instance="n1"}', values: 0+1x40}
      - {series: 'ha_dispatcher_raftstore_watchers_behind_total{job="ha-dispatcher-well",instance="n1"}', values: 0x35 9x4}
      - {series: 'ha_dispatcher_raftstore_outbox_failing_keys{job="ha-dispatcher-sick",instance="n1",outbox="mail"}', values: 2x40}
      - {series: 'ha_dispatcher_raftstore_outbox_failing_keys{job="ha-dispatcher-well",instance="n1",outbox="mail"}', values: 0x35 2x4}
      - {series: 'ha_dispatcher_raftstore_outbox_held_messages{job="ha-dispatcher-sick",instance="n1",outbox="mail"}', values: 1x40}
      - {series: 'ha_dispatcher_raftstore_outbox_held_messages{job="ha-dispatcher-well",instance="n1",outbox="mail"}', values: 0x40}
      - {series: 'ha_dispatcher_raftstore_outbox_stuck_deliveries{job="ha-dispatcher-sick",instance="n1",outbox="mail"}', values: 1x40}
      - {series: 'ha_dispatcher_raftstore_outbox_stuck_deliveries{job="ha-dispatcher-well",instance="n1",outbox="mail"}', values: 0x40}
      - {series: 'ha_dispatcher_raftstore_disabled_kinds{job="ha-dispatcher-sick",instance="n1"}', values: 1x40}
      - {series: 'ha_dispatcher_raftstore_disabled_kinds{job="ha-dispatcher-well",instance="n1"}', values: 0x40}
    alert_rule_test:
      - eval_time: 40m
        alertname: HaServiceKindsDisabled
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick}
            exp_annotations:
              summary: Kinds are switched off, so their commands are refused and their timers wait.
              description: The service's 'cluster status' names them. Once they are repaired, run 'cluster enable'.
      - eval_time: 40m
        alertname: HaServiceInternalErrors
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick, route: add}
            exp_annotations:
              summary: Requests to the route add have failed with an internal error.
              description: Look for a panic in the nodes' logs, and for a result that JSON cannot hold.
      - eval_time: 40m
        alertname: HaServiceUnavailable
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick}
            exp_annotations:
              summary: The service keeps answering that it is unavailable.
              description: Run the service's 'cluster status'.
      - eval_time: 40m
        alertname: HaServiceKeyBudgetLow
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick}
            exp_annotations:
              summary: Over 80% of the budget for idempotency keys is used.
              description: Once it is used up, new keys are refused. Raise Config.MaxKeys, or lower Config.KeyRetention.
      - eval_time: 40m
        alertname: HaServiceKeysDropped
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick}
            exp_annotations:
              summary: Idempotency keys were forgotten early, so a retry may be executed again.
              description: Upgrade all members from 0.9.0.
      - eval_time: 40m
        alertname: HaServicePaused
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick}
            exp_annotations:
              summary: The service is paused, so its outboxes deliver nothing.
              description: Review the messages with the service's 'cluster resume'.
      - eval_time: 40m
        alertname: HaServiceTimersOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick}
            exp_annotations:
              summary: Timers do not fire on time.
              description: Run the service's 'cluster status', and look for a kind that is slow.
      - eval_time: 40m
        alertname: HaServiceTimersRefused
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick}
            exp_annotations:
              summary: Apply has returned an error for the command of a timer.
              description: The timer does not fire again. The leader's log has the error.
      - eval_time: 40m
        alertname: HaServiceWatchersBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick}
            exp_annotations:
              summary: Watchers keep falling too far behind.
              description: They must read the state again each time. Look for slow clients.
      - eval_time: 40m
        alertname: HaServiceDeliveriesFail
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick, outbox: mail}
            exp_annotations:
              summary: Deliveries of the outbox mail keep failing.
              description: Check its receiver. The leader's log has the errors.
      - eval_time: 40m
        alertname: HaServiceMessagesHeld
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick, outbox: mail}
            exp_annotations:
              summary: The outbox mail has messages that are not tried again.
              description: The service's 'cluster status' names them. Drop them, or remove the cause and run 'cluster pause' and 'cluster resume'.
      - eval_time: 40m
        alertname: HaServiceDeliveriesStuck
        exp_alerts:
          - exp_labels: {severity: warning, job: ha-dispatcher-sick, instance: n1, outbox: mail}
            exp_annotations:
              summary: A delivery of the outbox mail is stuck on n1.
              description: It ignores the end of its context. Restart the node, and correct the function that delivers.
  - name: a healthy service has no alert, although it has no Mesos
    interval: 1m
    input_series:
      - {series: 'up{job="ha-dispatcher-ledger",instance="n1"}', values: 1x20}
      - {series: 'process_start_time_seconds{job="ha-dispatcher-ledger",instance="n1"}', values: 0x20}
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher-ledger",instance="n1"}', values: 1x20}
      - {series: 'ha_dispatcher_raftstore_applied_index{job="ha-dispatcher-ledger",instance="n1"}', values: 0+9x20}
      - {series: 'ha_dispatcher_raftstore_verified_timestamp_seconds{job="ha-dispatcher-ledger",instance="n1"}', values: 0+60x20}
      - {series: 'ha_dispatcher_raftstore_timers{job="ha-dispatcher-ledger",instance="n1"}', values: 0x20}
      - {series: 'ha_dispatcher_cluster_member_healthy{job="ha-dispatcher-ledger",instance="n1",member="n1"}', values: 1x20}
    promql_expr_test:
      - {eval_time: 20m, expr: ALERTS, exp_samples: []}
  - name: a service does not hide a dispatcher that has never subscribed, which has no alert of a service
    interval: 1m
    input_series:
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher",instance="n1"}', values: 1x20}
      - {series: 'ha_dispatcher_raftstore_leader{job="ha-dispatcher-ledger",instance="n1"}', values: 1x20}
      - {series: 'ha_dispatcher_raftstore_timers{job="ha-dispatcher-ledger",instance="n1"}', values: 0x20}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, job) (ALERTS)
        exp_samples: [{labels: '{alertname="HaDispatcherNotSubscribed",job="ha-dispatcher"}', value: 1}]
