# Alerting rules for the chart's PrometheusRule.
# Metrics: docs/reference/operator-metrics.md. Runbooks: docs/troubleshooting/alerts.md.
- alert: RedoubtOperatorWithoutLeader
  expr: (sum(redoubt_operator_leader) or vector(0)) < 1
  for: 1m
  labels:
    severity: critical
  annotations:
    summary: The Redoubt operator has no leader
    description: Clusters keep serving, but are not repaired or updated. Check the operator Pods and their Lease.
- alert: RedoubtReconcileFails
  expr: increase(redoubt_operator_reconciles_total{result="failed"}[10m]) > 5
  for: 5m
  labels:
    severity: warning
  annotations:
    summary: The Redoubt operator is failing to reconcile
    description: '{{ $value | humanize }} reconciles failed in 10 minutes. Check the log of Pod {{ $labels.pod }}.'
- alert: RedoubtShardWithoutMaster
  expr: redoubt_operator_shard_serving == 0
  for: 1m
  labels:
    severity: critical
  annotations:
    summary: Shard {{ $labels.shard }} of {{ $labels.namespace }}/{{ $labels.cluster }} has no master
    description: Commands on the shard's keys fail. Check status.blockers of the RedoubtCluster.
- alert: RedoubtNotReady
  expr: >-
    max by (namespace, cluster) (
    redoubt_operator_condition{type="Ready", reason!~"Hibernating|Hibernated|Restoring|Following|AwaitingPrimarySite"}
    ) == 0
  for: 10m
  labels:
    severity: warning
  annotations:
    summary: Cluster {{ $labels.namespace }}/{{ $labels.cluster }} is not ready
    description: The Ready condition and status.blockers of the RedoubtCluster have the reason.
- alert: RedoubtStalled
  expr: max by (namespace, cluster, reason) (redoubt_operator_condition{type="Stalled"}) > 0
  for: 5m
  labels:
    severity: warning
  annotations:
    summary: Cluster {{ $labels.namespace }}/{{ $labels.cluster }} needs manual action ({{ $labels.reason }})
    description: The operator cannot resolve this by itself. The Stalled condition of the RedoubtCluster has the remedy.
- alert: RedoubtReplicaMissing
  expr: >-
    max by (namespace, cluster) (redoubt_operator_condition{type="ReplicationHealthy"}) == 0
    unless on (namespace, cluster) redoubt_operator_condition{type="Ready", reason=~"Hibernating|Hibernated"}
  for: 5m
  labels:
    severity: warning
  annotations:
    summary: Cluster {{ $labels.namespace }}/{{ $labels.cluster }} lacks a replica that is in sync
    description: The loss of a master could now lose data. The ReplicationHealthy condition names the shard.
- alert: RedoubtLongOutage
  expr: >-
    redoubt_operator_last_outage_seconds > 5
    and time() - redoubt_operator_last_outage_timestamp_seconds < 600
  labels:
    severity: warning
  annotations:
    summary: Shard {{ $labels.shard }} of {{ $labels.namespace }}/{{ $labels.cluster }} had a long outage
    description: The shard had no master for {{ $value | humanizeDuration }}. Check the Events of the RedoubtCluster.
- alert: RedoubtAvailabilityBurns
  expr: >-
    (rate(redoubt_operator_outage_seconds_total[1h]) > 0.0144 and rate(redoubt_operator_outage_seconds_total[5m]) > 0.0144)
    or (rate(redoubt_operator_outage_seconds_total[6h]) > 0.006 and rate(redoubt_operator_outage_seconds_total[30m]) > 0.006)
  labels:
    severity: warning
  annotations:
    summary: Shard {{ $labels.shard }} of {{ $labels.namespace }}/{{ $labels.cluster }} keeps losing its master
    description: The shard is unavailable {{ $value | humanizePercentage }} of the time, and the error budget is 0.1%. Check the Events for restarts and evictions.
- alert: RedoubtDataLost
  expr: redoubt_operator_data_lost > 0
  labels:
    severity: critical
  annotations:
    summary: Cluster {{ $labels.namespace }}/{{ $labels.cluster }} lost data
    description: A shard lacks writes that it had acknowledged. The DataLost condition names the shard and the time. Restore the data, then acknowledge the loss.
- alert: RedoubtCopiesKept
  expr: max by (namespace, cluster, reason) (redoubt_operator_condition{type="CopiesKept"}) > 0
  for: 1h
  labels:
    severity: warning
  annotations:
    summary: Cluster {{ $labels.namespace }}/{{ $labels.cluster }} keeps a copy that may have lost writes ({{ $labels.reason }})
    description: status.keptCopies of the RedoubtCluster names each volume and file. Recover what you need, then delete the copy.
- alert: RedoubtMembersNotSpread
  expr: max by (namespace, cluster) (redoubt_operator_condition{type="FaultTolerant", reason=~"SharedNode|SharedZone"}) == 0
  for: 2h
  labels:
    severity: warning
  annotations:
    summary: Cluster {{ $labels.namespace }}/{{ $labels.cluster }} would lose a shard with one node or zone
    description: The FaultTolerant condition names the node or zone. Make room on another node, and the operator moves a replica there.
- alert: RedoubtWritesRefused
  expr: max by (namespace, cluster, reason) (redoubt_operator_condition{type="Writable", reason!="NoMaster"}) == 0
  for: 1m
  labels:
    severity: critical
  annotations:
    summary: Cluster {{ $labels.namespace }}/{{ $labels.cluster }} refuses writes ({{ $labels.reason }})
    description: A master serves its slots but accepts no writes. The Writable condition of the RedoubtCluster has the remedy.
- alert: RedoubtWritesBlocked
  expr: redoubt_operator_shard_durability{state="Blocked"} > 0
  for: 1m
  labels:
    severity: critical
  annotations:
    summary: Shard {{ $labels.shard }} of {{ $labels.namespace }}/{{ $labels.cluster }} rejects writes
    description: Synchronous replication is waiting for a member. Check status.blockers of the RedoubtCluster.
- alert: RedoubtDurabilityDegraded
  expr: redoubt_operator_shard_durability{state=~"Degraded|Asynchronous"} > 0
  for: 2m
  labels:
    severity: warning
  annotations:
    summary: Shard {{ $labels.shard }} of {{ $labels.namespace }}/{{ $labels.cluster }} does not meet spec.durability
    description: The master may hold the only copy of acknowledged writes. Check the replicas and status.blockers.
- alert: RedoubtSiteLinkDown
  expr: >-
    max by (namespace, cluster) (redoubt_operator_site_link{link="Down"})
    and on (namespace, cluster) redoubt_operator_site_role{role="Standby"}
    unless on (namespace, cluster) redoubt_operator_condition{type="Ready", reason=~"Hibernating|Hibernated"}
  for: 2m
  labels:
    severity: warning
  annotations:
    summary: Standby {{ $labels.namespace }}/{{ $labels.cluster }} has no link to the primary site
    description: A forced promotion would lose all writes since the link failed. The SitesLinked condition names the shards. Check whether the primary site is up.
- alert: RedoubtSiteLags
  # The lag also grows while the link is down. A link that keeps reconnecting raises only this alert.
  expr: >-
    max by (namespace, cluster) (redoubt_operator_site_lag_seconds) >= 30
    unless on (namespace, cluster) ALERTS{alertname="RedoubtSiteLinkDown", alertstate="firing"}
    unless on (namespace, cluster) redoubt_operator_condition{type="Ready", reason=~"Hibernating|Hibernated"}
  for: 5m
  labels:
    severity: warning
  annotations:
    summary: A standby site of {{ $labels.namespace }}/{{ $labels.cluster }} is at least {{ $value | humanizeDuration }} behind
    description: A forced promotion would lose the writes of that period, and a switchover cannot start. Check the bandwidth between the sites and the standby's CPU usage.
- alert: RedoubtStandbyMissing
  expr: >-
    max by (namespace, cluster) (redoubt_operator_site_link{link!="Up"})
    and on (namespace, cluster) redoubt_operator_site_role{role="Primary"}
    unless on (namespace, cluster) redoubt_operator_condition{type="Ready", reason=~"Hibernating|Hibernated"}
  for: 10m
  labels:
    severity: warning
  annotations:
    summary: A shard of {{ $labels.namespace }}/{{ $labels.cluster }} is not replicated to a standby site
    description: The loss of this site would lose the shard's recent writes. The SitesLinked condition names the shard.
- alert: RedoubtSiteSwitchoverPending
  expr: >-
    max by (namespace, cluster) (redoubt_operator_condition{type="PrimarySiteApplied"}) == 0
    unless on (namespace, cluster) redoubt_operator_site_role{role="Promoting"}
    unless on (namespace, cluster) redoubt_operator_condition{type="Ready", reason=~"Hibernating|Hibernated"}
  for: 15m
  labels:
    severity: warning
  annotations:
    summary: The primary site of {{ $labels.namespace }}/{{ $labels.cluster }} differs from spec.sites.primary
    description: A switchover starts only when both sites have the same spec.sites.primary. The PrimarySiteApplied condition has the reason.
- alert: RedoubtSiteSwitchoverWouldFail
  expr: max by (namespace, cluster, reason) (redoubt_operator_condition{type="SwitchoverReady", reason!~"NotSeen|NotCaughtUp|SlotsMove"}) == 0
  for: 15m
  labels:
    severity: warning
  annotations:
    summary: A site switchover of {{ $labels.namespace }}/{{ $labels.cluster }} would not succeed ({{ $labels.reason }})
    description: The standby could not take over. The SwitchoverReady condition names the shard and the cause.
- alert: RedoubtNoPrimarySite
  expr: >-
    max by (namespace, cluster) (redoubt_operator_site_role{role="Promoting"})
    unless on (namespace, cluster) redoubt_operator_condition{type="Ready", reason=~"Hibernating|Hibernated"}
  for: 1m
  labels:
    severity: critical
  annotations:
    summary: No site of {{ $labels.namespace }}/{{ $labels.cluster }} accepts writes
    description: A switchover or forced promotion has begun and not finished. Restore the link between the sites, or force a promotion.
- alert: RedoubtNotArchived
  expr: redoubt_operator_archived == 0
  for: 10m
  labels:
    severity: warning
  annotations:
    summary: Writes to {{ $labels.namespace }}/{{ $labels.cluster }} are not being archived
    description: Current writes cannot be restored. The Archived condition of the RedoubtCluster has the reason.
- alert: RedoubtArchiveLags
  expr: redoubt_operator_archive_lag_seconds > redoubt_operator_archive_interval_seconds + 60
  for: 5m
  labels:
    severity: warning
  annotations:
    summary: The archive of {{ $labels.namespace }}/{{ $labels.cluster }} is {{ $value | humanizeDuration }} behind
    description: Losing the whole cluster now would lose the writes of that period. Check the log of the archive Pod.
- alert: RedoubtBackupFailed
  expr: redoubt_operator_backup_failed > 0
  labels:
    severity: warning
  annotations:
    summary: The latest backup of {{ $labels.namespace }}/{{ $labels.cluster }} failed
    description: The operator does not retry it. The status of the RedoubtBackup or its schedule has the reason.
- alert: RedoubtBackupOverdue
  expr: redoubt_operator_backup_overdue_seconds > 3600
  for: 15m
  labels:
    severity: warning
  annotations:
    summary: A scheduled backup of {{ $labels.namespace }}/{{ $labels.cluster }} is overdue
    description: Schedule {{ $labels.schedule }} was due {{ $value | humanizeDuration }} ago, and no backup has completed since.
- alert: RedoubtMemoryFillingUp
  # The short range ends the forecast after a single bulk load. A standby site follows its primary site.
  expr: >-
    redoubt_pod_unevictable_memory_share{role="master"} > 0.4
    and predict_linear(redoubt_pod_unevictable_memory_share[1h], 6 * 3600) > 1
    and predict_linear(redoubt_pod_unevictable_memory_share[15m], 12 * 3600) > 1
    unless on (namespace, cluster) redoubt_operator_site_role{role="Standby"}
  for: 20m
  labels:
    severity: warning
  annotations:
    summary: '{{ $labels.namespace }}/{{ $labels.pod }} will reach maxmemory within 6 hours'
    description: The server cannot evict the growing data, so writes will fail. Run kubectl redoubt memory to find the keys.
- alert: RedoubtMemoryNearlyFull
  # Replicas and standby sites never evict, so they are as full as the master of a full cache.
  expr: >-
    redoubt_pod_memory_share > 0.9
    unless on (namespace, cluster, shard) redoubt_pod_evicted_per_second > 0
    unless (redoubt_pod_memory_share < 1.1 and on (namespace, cluster) redoubt_operator_site_role{role="Standby"})
  for: 5m
  labels:
    severity: warning
  annotations:
    summary: '{{ $labels.namespace }}/{{ $labels.pod }} uses {{ $value | humanizePercentage }} of maxmemory'
    description: With the noeviction policy, writes fail at 100%. Raise resources.limits.memory, or add shards.
- alert: RedoubtMemoryLimitReached
  expr: >-
    redoubt_pod_memory_unreclaimable_bytes / redoubt_pod_memory_limit_bytes
    and redoubt_pod_memory_limit_reached > 0
  for: 5m
  labels:
    severity: warning
  annotations:
    summary: '{{ $labels.namespace }}/{{ $labels.pod }} restricts clients at {{ $value | humanizePercentage }} of its memory limit'
    description: The server delays writes, refuses commands or evicts keys below maxmemory, so that no member of its shard is OOM-killed. Raise resources.limits.memory.
- alert: RedoubtEvicting
  expr: redoubt_pod_evicted_per_second > 0
  for: 15m
  labels:
    severity: info
  annotations:
    summary: '{{ $labels.namespace }}/{{ $labels.pod }} is evicting {{ $value | humanize }} keys per second'
    description: Eviction is normal for a cache, so use RedoubtEvictionsCostHits for a cache. Otherwise, raise resources.limits.memory, or add shards.
- alert: RedoubtEvictionsCostHits
  expr: redoubt_pod_avoidable_miss_ratio > 0.1
  for: 15m
  labels:
    severity: warning
  annotations:
    summary: '{{ $labels.namespace }}/{{ $labels.pod }} misses {{ $value | humanizePercentage }} of its lookups for lack of memory'
    description: Clients read keys again that the server has evicted. The field status.cache shows the hit ratio at each size. Raise resources.limits.memory, or add shards.
- alert: RedoubtConnectionsNearLimit
  expr: redoubt_pod_connected_clients / redoubt_pod_max_clients > 0.9
  for: 2m
  labels:
    severity: warning
  annotations:
    summary: '{{ $labels.namespace }}/{{ $labels.pod }} uses {{ $value | humanizePercentage }} of maxclients'
    description: The server rejects new connections at 100%. Look for a connection leak, or raise maxclients.
- alert: RedoubtUserExhaustsConnections
  expr: >-
    redoubt_pod_top_user_connections
    and ignoring (user) (redoubt_pod_connected_clients / redoubt_pod_max_clients > 0.9)
  for: 2m
  labels:
    severity: warning
  annotations:
    summary: 'User {{ $labels.user }} holds {{ $value }} connections to {{ $labels.namespace }}/{{ $labels.pod }}'
    description: The server is near maxclients, and this user has the most connections. Fix or limit the user's application.
- alert: RedoubtReplicaLags
  expr: redoubt_pod_replica_lag_bytes > 33554432
  for: 2m
  labels:
    severity: warning
  annotations:
    summary: Replica {{ $labels.namespace }}/{{ $labels.pod }} is {{ $value | humanize1024 }}B behind its master
    description: A failover to this replica would lose writes. Check the replica's log, CPU usage and network.
- alert: RedoubtWritesThrottled
  expr: redoubt_pod_writes_throttled_share > 0.1
  for: 5m
  labels:
    severity: warning
  annotations:
    summary: Writes to {{ $labels.namespace }}/{{ $labels.pod }} wait for a replica {{ $value | humanizePercentage }} of the time
    description: The master slows its clients so that a replica can catch up. Check the replica's CPU usage, volume and network.
- alert: RedoubtPersistenceFails
  expr: redoubt_pod_persistence_failing > 0
  for: 2m
  labels:
    severity: critical
  annotations:
    summary: '{{ $labels.namespace }}/{{ $labels.pod }} cannot write its RDB or AOF file'
    description: A master rejects writes until persistence recovers. Check the Pod's log. If the volume is full, raise storage.size.
- alert: RedoubtNamespaceNotServed
  expr: redoubt_operator_namespace_served == 0
  for: 5m
  labels:
    severity: warning
  annotations:
    summary: The Redoubt operator cannot access namespace {{ $labels.namespace }}
    description: The namespace or the operator's Role was deleted. Recreate them, or remove the namespace from watchNamespaces.
- alert: RedoubtPodsNotScraped
  expr: >-
    sum without (result) (rate(redoubt_operator_scrapes_total{result="failed"}[5m]))
    > sum without (result) (rate(redoubt_operator_scrapes_total[5m])) / 3
  for: 10m
  labels:
    severity: warning
  annotations:
    summary: The Redoubt operator cannot scrape many server Pods
    description: Memory, eviction and lag alerts cannot fire for these Pods. Check that NetworkPolicies allow the operator to reach port 9121.
