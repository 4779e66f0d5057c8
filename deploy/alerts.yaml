# Alert rules for Prometheus, which has to scrape every coordinator, storage node and Redis port as
# the job `holdfast`. README.md says how. The labels `cluster` and `namespace` distinguish clusters.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastNotScraped
        expr: up{job="holdfast"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Prometheus gets no metrics from {{ $labels.instance }}, so other alerts may be missing.
          action: Start the process. If it runs, open the targets page of Prometheus to see the reason.
      - alert: HoldfastNoLeader
        # Every cluster that is scraped and has no leader. `up` also counts where no coordinator runs.
        expr: >-
          group by (cluster, namespace) (kv_leader or up{job="holdfast"})
          unless group by (cluster, namespace) (kv_leader == 1)
          or on () absent(kv_leader)
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: There is no leader. Only reads at level one work.
          action: Open /readyz?verbose on each coordinator, and start the voters that it names.
      - alert: HoldfastNodeDown
        expr: kv_node_up == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Storage node {{ $labels.node }} does not answer.
          action: Start it again with its data, or remove it with removenode.
      - alert: HoldfastMemberWithoutPod
        # Only in Kubernetes, where the id of a node is the name of its pod.
        expr: >-
          kv_node_up{pod!="", node=~"holdfast-node-.+"} == 0 and kv_node_slots > 0
          unless on (cluster, namespace, node) label_replace(up{job="holdfast"}, "node", "$1", "pod", "(.+)")
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Storage node {{ $labels.node }} holds data, but has no running pod. If it was scaled away, the disruption budget does not count it.
          action: Drain no machine, and do not update. If the pod is pending, make room for it. If it is gone, scale the StatefulSet up again, or run removenode.
      - alert: HoldfastUnderReplicated
        expr: kv_slots_under_replicated > 0 and kv_rebalance_operations == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} slots have too few copies, and no operation is fixing that."
          action: Add a node, or lower the number of copies with setreplica.
      - alert: HoldfastZoneNeeded
        expr: kv_zone_slots_stopped > 0
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: If zone {{ $labels.zone }} fails, {{ $value }} of 4096 slots refuse writes.
          action: Run status in a shell. It says whether to add nodes in another zone, or to spread the copies.
      - alert: HoldfastVotersMissing
        expr: kv_voters_answering < kv_voters
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Some voters do not answer. Without a majority, there can be no leader.
          action: Start the nodes that are down.
      - alert: HoldfastNoStandby
        # One node with one copy, such as an embedded store, is not meant to survive a failure.
        expr: kv_standbys == 0 unless (kv_nodes == 1 and kv_copies_wanted == 1)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: There is no standby. If the leader fails, the cluster stops.
          action: Start another coordinator with --join.
      - alert: HoldfastLag
        expr: kv_node_lag_seconds > 300 and kv_node_slots_missed > 0 and kv_node_up == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} is up, but has been missing writes for {{ $value | humanizeDuration }}.
          action: Run repair in a shell, and check the log of the node.
      - alert: HoldfastSlow
        expr: histogram_quantile(0.99, sum by (le, operation, cluster, namespace) (rate(kv_operation_duration_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.operation }}: 1 % take longer than {{ $value | humanizeDuration }}."
          action: Run nodes and slowlog in a shell, or compare kv_node_disk_delay_seconds and kv_node_event_loop_delay_seconds.
      - alert: HoldfastNodeSlow
        expr: kv_node_disk_delay_seconds > 0.25 or kv_node_event_loop_delay_seconds > 0.25
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The disk or the process of node {{ $labels.node }} blocks for {{ $value | humanizeDuration }}.
          action: Run nodes in a shell to see which of the two it is. Then check that machine.
      - alert: HoldfastShedding
        expr: rate(kv_operations_shed_total[5m]) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The cluster refuses operations with OVERLOADED.
          action: Slow clients down, or add nodes.
      - alert: HoldfastGreedyClients
        expr: kv_clients_paused > 0 or rate(kv_clients_dropped_total[5m]) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} slows down clients that send too much or do not read their answers."
          action: Run clients in a shell to see which ones.
      - alert: HoldfastUnknownOutcomes
        expr: sum by (cluster, namespace) (increase(kv_operations_total{outcome="unknown"}[10m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Some operations of the last ten minutes have an unknown outcome.
          action: Look for unstable nodes or network connections.
      - alert: HoldfastDiskFull
        expr: kv_node_disk_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of node {{ $labels.node }} is full, so the node refuses puts.
          action: Delete data, free or add space, or add nodes.
      - alert: HoldfastDiskNearlyFull
        expr: kv_disk_writable_bytes / kv_disk_size_bytes < 0.1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Less than 10 % of the disk of {{ $labels.instance }} is left for new data.
          action: Delete data, free or add space, or add nodes. A full node refuses puts.
      - alert: HoldfastTableDamaged
        # A node that heals by itself can be done before the next scrape, and its disk is still bad.
        expr: max_over_time(kv_node_damaged[15m]) == 1 or kv_node_damage_age_seconds < 900
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: The disk of node {{ $labels.node }} has damaged one of its files.
          action: Run status in a shell. It says whether the node heals by itself. Then check that disk.
      - alert: HoldfastScrubOverdue
        # A node that has never finished one counts from the start of its first.
        expr: kv_node_scrub_age_seconds > 8 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} has not finished a scrub for {{ $value | humanizeDuration }}.
          action: Run verify in a shell.
      - alert: HoldfastPurgeStopped
        # A healthy cluster stays below a few minutes. Each new leader begins at 0.
        expr: kv_purge_overdue_seconds > 900
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The purge of tombstones is overdue by {{ $value | humanizeDuration }}, so deleted keys keep taking disk space.
          action: Run status in a shell. A purge needs every replica, so start or replace the nodes that are down. If all are up, run repair, and check the logs.
      - alert: HoldfastCollectionFilling
        # From the HTTP port of `runtime redis`. Several ports can report the same key.
        expr: max by (cluster, namespace, key) (kv_redis_collection_fill_ratio) >= 0.5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The Redis collection {{ $labels.key | printf "%q" }} has reached {{ $value | humanizePercentage }} of its size limit.
          action: Remove members, or keep this data in Redis. A full collection refuses writes.
      - alert: HoldfastFollowerBehind
        # Also if the follower has not connected to a new leader: its series of the last 30 days is gone.
        expr: >-
          max by (cluster, namespace, follower) (kv_follower_behind_seconds) > 600
          or max by (cluster, namespace, follower) (last_over_time(kv_follower_behind_seconds[30d]))
          unless max by (cluster, namespace, follower) (kv_follower_behind_seconds)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The copy {{ $labels.follower }} has not stored the latest changes.
          action: Read the log of `runtime follow` there, and start it again. If it is retired, run stepdown in a shell, and silence this alert for 30 days.
      - alert: HoldfastSecretsUnusable
        # A process and the leader both report the same holder.
        expr: min by (cluster, namespace, holder) (kv_secrets_usable) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The token or TLS files of {{ $labels.holder }} are unreadable, invalid or expired. It runs, but could not restart.
          action: Correct the file that status or its log names, which needs no restart. Until then, do not stop it.
      - alert: HoldfastCertificateExpires
        # A process and the leader both report the same holder.
        expr: min by (cluster, namespace, holder, part) (kv_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The TLS certificate ({{ $labels.part }}) of {{ $labels.holder }} has {{ $value | humanizeDuration }} left. After that, no client can connect.
          action: Replace the files, which needs no restart. If you have, run status in a shell to see why they are not in use.
