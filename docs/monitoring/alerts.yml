# Prometheus alerts for ha-dispatcher. They expect scrape jobs whose names begin with "ha-dispatcher", and that target
# every node's web UI port. Clusters must differ in their job or in a "cluster" label. See docs/operations.md#health.
# The job of a service on the library is named "ha-dispatcher-" and more, and targets its HTTP port. See docs/library/services.md#metrics.
groups:
  - name: ha-dispatcher
    rules:
      # Alerts about the replicated state ignore nodes that are behind, whose values may be outdated.
      - record: instance:ha_dispatcher_entries_behind
        expr: |
          max by (job, cluster) (ha_dispatcher_raftstore_applied_index{job=~"ha-dispatcher.*"})
            - on (job, cluster) group_right () ha_dispatcher_raftstore_applied_index
      - alert: HaDispatcherNoLeader
        # A job with a longer name counts only if it has had a node, because it may scrape shuffle services or hosts.
        expr: |
          max by (job, cluster) (ha_dispatcher_cluster_has_leader{job=~"ha-dispatcher.*"}
              or ha_dispatcher_raftstore_leader{job=~"ha-dispatcher.*"} or up{job="ha-dispatcher"} == 0
              or up == 0 and on (job, cluster) last_over_time(ha_dispatcher_raftstore_leader{job=~"ha-dispatcher.+"}[1d])) < 1
            or absent(ha_dispatcher_raftstore_leader{job="ha-dispatcher"})
              unless on () (last_over_time(ha_dispatcher_raftstore_leader{job=~"ha-dispatcher.+"}[1d]) or up{job="ha-dispatcher"} == 0)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader and is rejecting submissions.
          description: Running drivers are not affected. Run 'ha-dispatcher cluster health', and restart the nodes that are down.
      - alert: HaDispatcherNotSubscribed
        # It stays silent if there is a leader that Prometheus cannot scrape. Only a service has the metric of timers.
        expr: |
          max by (job, cluster) (ha_dispatcher_mesos_subscribed{job=~"ha-dispatcher.*"}
              or 0 * ha_dispatcher_raftstore_leader{job=~"ha-dispatcher.*"} unless on (job, cluster) ha_dispatcher_raftstore_timers) < 1
            unless max by (job, cluster) (ha_dispatcher_cluster_has_leader) > max by (job, cluster) (ha_dispatcher_raftstore_leader)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node is subscribed to Mesos, so drivers cannot start.
          description: Check the Mesos master. 'ha-dispatcher cluster health' shows the reason.
      - alert: HaDispatcherStateDiffers
        expr: |
          max by (job, cluster, member) (ha_dispatcher_raftstore_state_differs{job=~"ha-dispatcher.*"}
            unless on (job, cluster, instance) ha_dispatcher_cluster_has_leader == 0) > 0
        labels: {severity: critical}
        annotations:
          summary: The state of node {{ $labels.member }} differs from that of the others.
          description: It may give wrong answers, and act on them as the leader. Follow the runbook "Repair a node whose state differs".
      - alert: HaDispatcherMemoryShort
        expr: |
          ha_dispatcher_raftstore_state_memory_bytes{job=~"ha-dispatcher.*"} / (ha_dispatcher_raftstore_memory_limit_bytes > 0) > 0.3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} is running short of memory.
          description: At half of its limit, the cluster refuses new work. Follow the runbook "Free a full cluster".
      - alert: HaDispatcherStatesNotCompared
        # It stays silent while a node is down or too old to have the metric.
        expr: |
          time() - max by (job, cluster) (ha_dispatcher_raftstore_verified_timestamp_seconds{job=~"ha-dispatcher.*"}) > 3600
            and count by (job, cluster) (ha_dispatcher_raftstore_verified_timestamp_seconds{job=~"ha-dispatcher.*"}) == count by (job, cluster) (up{job=~"ha-dispatcher.*"})
            unless time() - min by (job, cluster) (process_start_time_seconds{job=~"ha-dispatcher.*"}) < 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The states of all nodes have not been compared for over an hour.
          description: Run 'ha-dispatcher cluster verify' to see which node is skipped, and why.
      - alert: HaDispatcherNodeDown
        expr: up{job=~"ha-dispatcher.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is down.
          description: The cluster's fault tolerance is reduced. Restart the node, and it will catch up on its own.
      - alert: HaDispatcherNodeUnhealthy
        expr: |
          min by (job, cluster, member) (ha_dispatcher_cluster_member_healthy{job=~"ha-dispatcher.*"}) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.member }} is unhealthy.
          description: "'ha-dispatcher cluster health' shows why."
      - alert: HaDispatcherNodeCannotLead
        # While Mesos is down, no node could lead, and HaDispatcherNotSubscribed says so.
        expr: |
          max by (job, cluster, member) (ha_dispatcher_cluster_member_cannot_lead{job=~"ha-dispatcher.*"}) > 0
            and on (job, cluster) max by (job, cluster) (ha_dispatcher_mesos_subscribed) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.member }} could not take over as the leader.
          description: "'ha-dispatcher cluster health' shows why."
      - alert: HaDispatcherNoRedundancy
        # Nodes without a leader count only if none has one. A cluster of one node is not meant to be redundant.
        expr: |
          (min by (job, cluster) (ha_dispatcher_cluster_can_lose_nodes{job=~"ha-dispatcher.*"} and ha_dispatcher_cluster_has_leader == 1)
            or max by (job, cluster) (ha_dispatcher_cluster_can_lose_nodes{job=~"ha-dispatcher.*"})) == 0
            and max by (job, cluster) (ha_dispatcher_cluster_voters) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cluster cannot afford to lose another node.
          description: "Repair the nodes that 'ha-dispatcher cluster health' lists, or add a voter, before you restart any other."
      - alert: HaDispatcherNodeWarning
        # Most nodes must report it, or the node itself, because one with a wrong clock warns about all the others.
        expr: |
          avg by (job, cluster, member) (ha_dispatcher_cluster_member_warning{job=~"ha-dispatcher.*"}) > 0.5
            or max by (job, cluster, member) (ha_dispatcher_cluster_member_warning{job=~"ha-dispatcher.*"}
              and on (job, cluster, instance, member) label_replace(ha_dispatcher_raftstore_leader, "member", "$1", "node", "(.*)")) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.member }} has a warning.
          description: "'ha-dispatcher cluster health' shows it. Examples are a wrong clock and a certificate file that the node refused."
      - alert: HaDispatcherNodeLags
        # Nodes are scraped at different moments, so the node must also lack entries that are a minute old.
        expr: |
          instance:ha_dispatcher_entries_behind > 5000
            and ha_dispatcher_raftstore_applied_index < on (job, cluster) group_left () max by (job, cluster) (ha_dispatcher_raftstore_applied_index offset 1m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is {{ $value }} log entries behind.
          description: Check the node's disk and network.
      - alert: HaDispatcherLeaderChangesOften
        # A rolling restart accounts for one change per node.
        expr: |
          sum by (job, cluster) (increase(ha_dispatcher_raftstore_leaderships_total{job=~"ha-dispatcher.*"}[1h])) > 5
            unless sum by (job, cluster) (increase(ha_dispatcher_raftstore_leaderships_total[1h]))
              <= 5 + count by (job, cluster) (changes(process_start_time_seconds{job=~"ha-dispatcher.*"}[1h]) > 0)
        labels: {severity: warning}
        annotations:
          summary: The leader has changed {{ $value | humanize }} times in the past hour.
          description: Look for slow disks, overloaded machines or an unreliable network.
      - alert: HaDispatcherDiskStalls
        # increase() misses stalls during a long gap in the scrapes, and before a node's first scrape.
        expr: |
          increase(ha_dispatcher_raftstore_disk_stalls_total{job=~"ha-dispatcher.*"}[15m]) > 0
            or ha_dispatcher_raftstore_disk_stalls_total{job=~"ha-dispatcher.*"} - last_over_time(ha_dispatcher_raftstore_disk_stalls_total[1d] offset 15m) > 0
            or ha_dispatcher_raftstore_disk_stalls_total{job=~"ha-dispatcher.*"} > 0 and on (job, cluster, instance) time() - process_start_time_seconds < 900
        labels: {severity: warning}
        annotations:
          summary: The disk on {{ $labels.instance }} has stalled.
          description: A node with a slow disk hands over leadership. Replace the disk if this happens again.
      - alert: HaDispatcherNothingCommitted
        expr: max by (job, cluster) (ha_dispatcher_raftstore_commit_stalled_seconds{job=~"ha-dispatcher.*"}) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The leader cannot commit anything, so submissions are blocked.
          description: "'ha-dispatcher cluster health' lists the nodes that are not writing to the log. Check their disks and the network."
      - alert: HaDispatcherQueueFull
        expr: |
          min by (job, cluster) (ha_dispatcher_queue_room{job=~"ha-dispatcher.*"}
            unless on (job, cluster, instance) instance:ha_dispatcher_entries_behind > 0) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A queue is full, so submissions are rejected.
          description: "'ha-dispatcher cluster health' says which. Kill drivers that can never run, add agents, or raise spark.mesos.maxDrivers."
      - alert: HaDispatcherPaused
        expr: max by (job, cluster) (ha_dispatcher_paused{job=~"ha-dispatcher.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The cluster is paused, so earlier drivers and schedules wait.
          description: Review what would start and be killed with 'ha-dispatcher cluster resume'.
      - alert: HaDispatcherDriversImpossible
        expr: max by (job, cluster) (ha_dispatcher_impossible_drivers{job=~"ha-dispatcher.*"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} drivers fit no agent or are larger than a limit."
          description: List them with 'ha-dispatcher list --stuck -o wide'. Kill them and resubmit with lower requirements, add a suitable agent, or raise the limit.
      - alert: HaDispatcherAgentFailsLaunches
        expr: max by (job, cluster, agent, host) (ha_dispatcher_agent_failed_launches{job=~"ha-dispatcher.*"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} launches in a row have failed on agent {{ $labels.host }}."
          description: >-
            Repair or pause the agent, unless the job is at fault. The last error was:
            {{ with printf "ha_dispatcher_agent_failed_launches{agent=%q}" $labels.agent | query }}{{ . | first | label "error" }}{{ end }}
      - alert: HaDispatcherUploadsAtRisk
        expr: min by (job, cluster) (ha_dispatcher_uploaded_files_underreplicated{job=~"ha-dispatcher.*"} + ha_dispatcher_uploaded_files_lost{job=~"ha-dispatcher.*"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} uploaded files have too few copies, or none."
          description: "'ha-dispatcher cluster health' says which nodes lack them, and why."
      - alert: HaDispatcherDeadlock
        expr: max by (job, cluster) (ha_dispatcher_deadlocked_drivers{job=~"ha-dispatcher.*",certainty="certain"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} drivers are deadlocked: they hold the room that their executors need."
          description: "'ha-dispatcher cluster health' names them, and says whether to kill one, add agents or raise a limit."
      - alert: HaDispatcherProbableDeadlock
        expr: max by (job, cluster) (ha_dispatcher_deadlocked_drivers{job=~"ha-dispatcher.*",certainty="probable"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} drivers may be deadlocked: they wait for room that each other's executors hold."
          description: "'ha-dispatcher cluster health' names them. If their jobs make no progress, kill one, add agents or raise a limit."
      - alert: HaDispatcherGuaranteeNotKept
        # A job may wait for preemption twice, for its driver and for its executors, and needs time to start in between.
        expr: |
          max by (job, cluster, queue) (ha_dispatcher_guarantee_longest_wait_seconds{job=~"ha-dispatcher.*"}
              > on (job, cluster, instance) group_left () 2 * ha_dispatcher_guarantee_delay_seconds + 180
            unless on (job, cluster, instance) instance:ha_dispatcher_entries_behind > 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A job has waited {{ $value | humanizeDuration }} for room that queue {{ $labels.queue }} is guaranteed.
          description: "'ha-dispatcher queue list' names the job and the cause. Follow the runbook \"Restore a guarantee\"."
      - alert: HaDispatcherDriversFitNowhere
        # Short waits are normal in a busy cluster.
        expr: |
          max by (job, cluster) (ha_dispatcher_unplaced_drivers{job=~"ha-dispatcher.*"}) > 0
            and count_over_time((max by (job, cluster) (ha_dispatcher_unplaced_drivers) > 0)[10m:1m]) >= 9
        for: 6m
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} drivers are waiting for resources."
          description: Add agents, or inspect the queued drivers with 'ha-dispatcher list'.
      - alert: HaDispatcherRunsMissed
        # It fires for a missed time of the past week that Prometheus did not know an hour ago. The counters rise unseen
        # during an outage, and again when a node replays its log, so they cannot be used.
        expr: |
          max by (job, cluster, queue, schedule) (ha_dispatcher_schedule_last_missed_timestamp_seconds{job=~"ha-dispatcher.*"}) > time() - 7 * 86400
            unless on (job, cluster, schedule) max by (job, cluster, schedule) (ha_dispatcher_schedule_last_missed_timestamp_seconds)
              <= max by (job, cluster, schedule) (max_over_time(ha_dispatcher_schedule_last_missed_timestamp_seconds[1d] offset 1h))
        labels: {severity: warning}
        annotations:
          summary: Schedule {{ $labels.schedule }} missed or skipped its run for {{ $value | humanizeTimestamp }}.
          description: "'ha-dispatcher schedule status {{ $labels.schedule }}' shows why. Use 'ha-dispatcher schedule backfill' to make up the runs, but leave out any times that are listed as uncertain, because those may have run."
      - alert: HaDispatcherScheduleFailing
        expr: |
          max by (job, cluster, queue, schedule) (ha_dispatcher_schedule_failing{job=~"ha-dispatcher.*"}
            unless on (job, cluster, instance) instance:ha_dispatcher_entries_behind > 0) > 0
        labels: {severity: warning}
        annotations:
          summary: A run of schedule {{ $labels.schedule }} failed, was lost or reached a time limit.
          description: "'ha-dispatcher schedule status {{ $labels.schedule }}' names the run and the cause. The alert ends when a rerun ('ha-dispatcher resubmit') succeeds or, except with queue-all, the next regular run does."
      - alert: HaDispatcherScheduleBacklog
        expr: |
          max by (job, cluster, queue, schedule) (ha_dispatcher_schedule_backlog_times{job=~"ha-dispatcher.*"}
            unless on (job, cluster, instance) instance:ha_dispatcher_entries_behind > 0) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Schedule {{ $labels.schedule }} has had a backlog for an hour.
          description: "'ha-dispatcher schedule runs {{ $labels.schedule }}' shows the run that the others wait for."
      - alert: HaDispatcherBackfillFailed
        expr: |
          max by (job, cluster, queue, schedule) (ha_dispatcher_schedule_backfill_failed_times{job=~"ha-dispatcher.*"}
            unless on (job, cluster, instance) instance:ha_dispatcher_entries_behind > 0) > 0
        labels: {severity: warning}
        annotations:
          summary: The backfill of schedule {{ $labels.schedule }} failed for {{ $value }} of its times.
          description: "'ha-dispatcher schedule status {{ $labels.schedule }}' lists them, and 'ha-dispatcher schedule backfill {{ $labels.schedule }} --failed' runs them again."
      - alert: HaDispatcherRunsUncertain
        expr: |
          max by (job, cluster, queue, schedule) (ha_dispatcher_schedule_uncertain_times{job=~"ha-dispatcher.*"}
            unless on (job, cluster, instance) instance:ha_dispatcher_entries_behind > 0) > 0
        labels: {severity: warning}
        annotations:
          summary: After a restore, it is unknown whether schedule {{ $labels.schedule }} ran at {{ $value }} of its times.
          description: "'ha-dispatcher schedule status {{ $labels.schedule }}' lists them. Check the job's output first. 'schedule run' runs the latest, 'schedule backfill' runs a range, and 'schedule resume' dismisses them all."
      - alert: HaDispatcherScheduleOwnerRevoked
        expr: |
          max by (job, cluster, queue, schedule) (ha_dispatcher_schedule_owner_revoked{job=~"ha-dispatcher.*"}
            unless on (job, cluster, instance) instance:ha_dispatcher_entries_behind > 0) > 0
        labels: {severity: warning}
        annotations:
          summary: Schedule {{ $labels.schedule }} keeps running although its owner's last token was revoked.
          description: "Give it to another user with 'ha-dispatcher schedule give', or pause or delete it."
      - alert: HaDispatcherFewFilesLeft
        expr: process_open_fds{job=~"ha-dispatcher.*"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is using more than 80% of its file descriptors.
          description: Raise the limit (LimitNOFILE), or look for clients that keep too many connections open.
      - alert: HaDispatcherCertificateEndsSoon
        expr: |
          ha_dispatcher_certificate_expiration_timestamp_seconds{job=~"ha-dispatcher.*"} - time()
            and ha_dispatcher_certificate_renewal_timestamp_seconds{job=~"ha-dispatcher.*"} <= time()
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.file }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: Clients and other nodes will reject the node once the certificate expires. 'ha-dispatcher cluster health' shows how to renew it.
      - alert: HaDispatcherBackupOverdue
        # The timestamp is 0 if the node has no backup, and the interval is 0 if none is expected. A node that starts has 5 minutes to save one.
        expr: |
          (
            ha_dispatcher_backup_last_success_timestamp_seconds{job=~"ha-dispatcher.*"} == 0
              or time() - ha_dispatcher_backup_last_success_timestamp_seconds{job=~"ha-dispatcher.*"} > ha_dispatcher_backup_interval_seconds + 300
          ) and ha_dispatcher_backup_interval_seconds > 0
            unless on (job, cluster, instance) time() - process_start_time_seconds < 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} has {{ if eq $value 0.0 }}no backup{{ else }}saved no backup for {{ $value | humanizeDuration }}{{ end }}."
          description: Run 'ha-dispatcher cluster health' to see why.
      - alert: HaDispatcherTokenEndsSoon
        expr: |
          max by (job, cluster) (ha_dispatcher_tokens_expiring{job=~"ha-dispatcher.*"}
            unless on (job, cluster, instance) ha_dispatcher_cluster_has_leader == 0) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tokens that are in use expire soon or have just expired: {{ $value }}."
          description: Run 'ha-dispatcher cluster health' with the operate role to see which. Replace them, and then revoke them.
  - name: ha-dispatcher-service
    rules:
      - alert: HaServiceInternalErrors
        expr: |
          sum by (job, cluster, route) (increase(ha_dispatcher_raftstore_route_refusals_total{job=~"ha-dispatcher.*",code="internal"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Requests to the route {{ $labels.route }} have failed with an internal error.
          description: Look for a panic in the nodes' logs, and for a result that JSON cannot hold.
      - alert: HaServiceUnavailable
        # An election or a restart causes a few such errors.
        expr: |
          sum by (job, cluster) (rate(ha_dispatcher_raftstore_route_refusals_total{job=~"ha-dispatcher.*",code="unavailable"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The service keeps answering that it is unavailable.
          description: Run the service's 'cluster status'.
      - alert: HaServiceKeyBudgetLow
        expr: |
          max by (job, cluster) (ha_dispatcher_raftstore_key_budget_used_ratio{job=~"ha-dispatcher.*"}) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Over 80% of the budget for idempotency keys is used.
          description: Once it is used up, new keys are refused. Raise Config.MaxKeys, or lower Config.KeyRetention.
      - alert: HaServiceKeysDropped
        # A node counts these again when it replays its log, so one that has just started is ignored.
        expr: |
          max by (job, cluster) (increase(ha_dispatcher_raftstore_keys_dropped_total{job=~"ha-dispatcher.*"}[15m])
            unless on (job, cluster, instance) time() - process_start_time_seconds < 1800) > 0
        labels: {severity: warning}
        annotations:
          summary: Idempotency keys were forgotten early, so a retry may be executed again.
          description: Upgrade all members from 0.9.0.
      - alert: HaServicePaused
        expr: |
          max by (job, cluster) (ha_dispatcher_raftstore_paused{job=~"ha-dispatcher.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The service is paused, so its outboxes deliver nothing.
          description: Review the messages with the service's 'cluster resume'.
      - alert: HaServiceTimersOverdue
        # A node that is behind has overdue timers that the others have fired.
        expr: |
          min by (job, cluster) (ha_dispatcher_raftstore_timers_overdue_seconds{job=~"ha-dispatcher.*"}) > 10
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Timers do not fire on time.
          description: Run the service's 'cluster status', and look for a kind that is slow.
      - alert: HaServiceTimersRefused
        # A node counts these again when it replays its log, so one that has just started is ignored.
        expr: |
          max by (job, cluster) (increase(ha_dispatcher_raftstore_timers_refused_total{job=~"ha-dispatcher.*"}[15m])
            unless on (job, cluster, instance) time() - process_start_time_seconds < 1800) > 0
        labels: {severity: warning}
        annotations:
          summary: Apply has returned an error for the command of a timer.
          description: The timer does not fire again. The leader's log has the error.
      - alert: HaServiceWatchersBehind
        expr: |
          sum by (job, cluster) (rate(ha_dispatcher_raftstore_watchers_behind_total{job=~"ha-dispatcher.*"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Watchers keep falling too far behind.
          description: They must read the state again each time. Look for slow clients.
      - alert: HaServiceDeliveriesFail
        expr: |
          max by (job, cluster, outbox) (ha_dispatcher_raftstore_outbox_failing_keys{job=~"ha-dispatcher.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Deliveries of the outbox {{ $labels.outbox }} keep failing.
          description: Check its receiver. The leader's log has the errors.
      - alert: HaServiceMessagesHeld
        expr: |
          max by (job, cluster, outbox) (ha_dispatcher_raftstore_outbox_held_messages{job=~"ha-dispatcher.*"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The outbox {{ $labels.outbox }} has messages that are not tried again.
          description: The service's 'cluster status' names them. Drop them, or remove the cause and run 'cluster pause' and 'cluster resume'.
      - alert: HaServiceDeliveriesStuck
        expr: |
          max by (job, cluster, instance, outbox) (ha_dispatcher_raftstore_outbox_stuck_deliveries{job=~"ha-dispatcher.*"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A delivery of the outbox {{ $labels.outbox }} is stuck on {{ $labels.instance }}.
          description: It ignores the end of its context. Restart the node, and correct the function that delivers.
      - alert: HaServiceKindsDisabled
        expr: max by (job, cluster) (ha_dispatcher_raftstore_disabled_kinds{job=~"ha-dispatcher.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Kinds are switched off, so their commands are refused and their timers wait.
          description: The service's 'cluster status' names them. Once they are repaired, run 'cluster enable'.
