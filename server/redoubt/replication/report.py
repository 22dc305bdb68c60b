"""The replication section of INFO, and the replication metrics.

The names match Redis and redis_exporter, so that existing tools and dashboards work. Importing this module
registers both reports.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.replication.coordinator import Replication
from redoubt.replication.master_link import RECEIVING, MasterLink
from redoubt.replication.peer import WAITING
from redoubt.reports import info, metrics

if TYPE_CHECKING:
    from redoubt.reports.info import Fields
    from redoubt.reports.metrics import Sample
    from redoubt.state.server import ServerState


def replication_fields(state: ServerState) -> Fields:
    """Return the fields of INFO replication."""
    replication = state.replication
    assert isinstance(replication, Replication)
    now_ms = state.now_ms
    config = state.config
    fields: Fields = [("role", "slave" if replication.is_replica else "master")]
    if replication.link is not None:
        fields += _replica_fields(replication, replication.link, now_ms)
    peers = replication.master.peers
    fields.append(("connected_slaves", len(peers)))
    fields.append(("replicas_waiting_psync", sum(peer.state == WAITING for peer in peers)))
    if config.min_replicas_to_write and config.min_replicas_max_lag:
        fields.append(("min_slaves_good_slaves", replication.master.good_count()))
    for number, peer in enumerate(peers):
        lag_s = peer.lag_s(now_ms) if peer.ack_ms else 0
        text = f"ip={peer.ip()},port={peer.port},state={peer.state},offset={peer.ack_offset},lag={lag_s}"
        fields.append((f"slave{number}", text))
    backlog, budget = replication.stream.backlog, replication.master.budget
    fields += [
        ("master_failover_state", replication.failover.stage),
        ("master_replid", replication.replid),
        ("master_replid2", replication.replid2),
        ("master_repl_offset", replication.offset),
        ("second_repl_offset", replication.offset2),
        ("repl_backlog_active", int(backlog is not None)),
        ("repl_backlog_size", config.repl_backlog_size),
        ("repl_backlog_first_byte_offset", 0 if backlog is None else backlog.first_offset()),
        ("repl_backlog_histlen", 0 if backlog is None else backlog.size_bytes),
        ("repl_writes_throttled", int(budget.throttle.is_active)),
        ("repl_writes_throttled_ms", budget.throttle.paused_ms),
        ("repl_memory_disconnections", budget.disconnections),
        ("repl_full_syncs_failed", replication.master.failed_syncs.total),
    ]
    return fields


def _replica_fields(replication: Replication, link: MasterLink, now_ms: int) -> Fields:
    config = replication.state.config
    is_up = replication.link_is_up
    fields: Fields = [
        ("master_host", link.host),
        ("master_port", link.port),
        ("master_link_status", "up" if is_up else "down"),
        ("master_last_io_seconds_ago", _last_io_s(replication, link, now_ms)),
        ("master_sync_in_progress", int(link.stage == RECEIVING)),
        ("slave_read_repl_offset", replication.offset),
        ("slave_repl_offset", replication.offset),
    ]
    if link.receiver is not None:
        total = max(link.receiver.size_bytes, 0)
        received = link.receiver.received_bytes
        fields += [
            ("master_sync_total_bytes", total),
            ("master_sync_read_bytes", received),
            ("master_sync_left_bytes", total - received if total else -received),
            ("master_sync_perc", f"{100 * received / total:.2f}" if total else "0.00"),
            ("master_sync_last_io_seconds_ago", max(0, now_ms - link.received_ms) // 1000),
        ]
    if not is_up:
        down_s = max(0, now_ms - replication.link_down_since_ms) // 1000
        fields.append(("master_link_down_since_seconds", down_s))
    if replication.replica.sync_error:
        fields.append(("master_sync_last_error", replication.replica.sync_error))
    if link.stop_reason:
        fields.append(("master_sync_stopped_reason", link.stop_reason))
    fields += [
        ("slave_priority", _priority(replication)),
        ("slave_read_only", int(config.replica_read_only)),
        ("replica_announced", int(config.replica_announced)),
        ("replica_out_of_sync", int(bool(replication.out_of_sync))),
    ]
    if replication.out_of_sync:
        fields.append(("replica_out_of_sync_reason", replication.out_of_sync))
    return fields


def _priority(replication: Replication) -> int:
    """Return replica-priority, or 0 for an out-of-sync replica: Sentinel never promotes priority 0."""
    return 0 if replication.out_of_sync else replication.state.config.replica_priority


def _last_io_s(replication: Replication, link: MasterLink, now_ms: int) -> int:
    """Return the seconds since the last data from the master, or -1 if the link is down."""
    return max(0, now_ms - link.received_ms) // 1000 if replication.link_is_up else -1


_REPLICAS: Final = metrics.gauge("redis_connected_slaves", "Number of connected replicas.")
_IN_SYNC: Final = metrics.gauge(
    "redoubt_replicas_in_sync", "Replicas that are at most 5 seconds behind this master."
)
_REPLICA_OFFSET: Final = metrics.gauge(
    "redis_connected_slave_offset_bytes", "Replication offset that a replica has acknowledged."
)
_REPLICA_LAG: Final = metrics.gauge(
    "redis_connected_slave_lag_seconds", "Seconds since the last acknowledgement of a replica."
)
_OFFSET: Final = metrics.gauge("redis_master_repl_offset", "Replication offset of this server.")
_SECOND_OFFSET: Final = metrics.gauge(
    "redis_second_repl_offset", "Offset up to which master_replid2 is accepted for PSYNC, or -1 if unset."
)
_BACKLOG_ACTIVE: Final = metrics.gauge(
    "redis_repl_backlog_is_active", "1 if the replication backlog is active, otherwise 0."
)
_BACKLOG_SIZE: Final = metrics.gauge(
    "redis_replication_backlog_bytes", "Configured size of the replication backlog in bytes."
)
_BACKLOG_FIRST: Final = metrics.gauge(
    "redis_repl_backlog_first_byte_offset", "Replication offset of the oldest byte in the backlog."
)
_BACKLOG_KEPT: Final = metrics.gauge(
    "redis_repl_backlog_history_bytes", "Bytes of data in the replication backlog."
)
_PRIORITY: Final = metrics.gauge("redis_slave_priority", "Priority of this replica in a Sentinel failover.")
_SLAVE_OFFSET: Final = metrics.gauge(
    "redis_slave_repl_offset", "Replication offset that this replica has applied."
)
_LINK_UP: Final = metrics.gauge("redis_master_link_up", "1 if the link to the master is up, otherwise 0.")
_LAST_IO: Final = metrics.gauge(
    "redis_master_last_io_seconds_ago",
    "Seconds since the last data from the master, or -1 if the link is down.",
)
_SYNCING: Final = metrics.gauge(
    "redis_master_sync_in_progress", "1 if a full sync from the master is in progress, otherwise 0."
)
_SYNC_FULL: Final = metrics.counter("redis_replica_resyncs_full", "Number of full syncs served to replicas.")
_SYNC_PARTIAL: Final = metrics.counter(
    "redis_replica_partial_resync_accepted", "Number of accepted partial resync requests."
)
_SYNC_DENIED: Final = metrics.counter(
    "redis_replica_partial_resync_denied", "Number of denied partial resync requests."
)
_UNSENT: Final = metrics.gauge(
    "redoubt_unsent_replica_bytes",
    "Replication bytes not yet sent to a replica. Above 0, a crash of this master can lose writes.",
)
_SYNCED: Final = metrics.gauge(
    "redoubt_replica_synced", "1 if this server's dataset is fully synced, otherwise 0."
)
_DATA_EPOCH: Final = metrics.gauge(
    "redoubt_data_epoch", "Cluster config epoch under which the dataset was written."
)
_FAILED: Final = metrics.counter(
    "redoubt_replication_failed_commands", "Replicated commands that failed on this replica."
)
_OUT_OF_SYNC: Final = metrics.gauge(
    "redoubt_replica_out_of_sync", "1 if this replica could not apply a command and needs a full sync."
)
_THROTTLED: Final = metrics.gauge(
    "redoubt_replication_writes_throttled", "1 if this master is slowing writes for a replica, otherwise 0."
)
_THROTTLED_TIME: Final = metrics.counter(
    "redoubt_replication_write_throttle_seconds_total", "Time for which writes have waited for a replica."
)
_DISCONNECTED: Final = metrics.counter(
    "redoubt_replication_memory_disconnections_total",
    "Observers and stalled replicas that were disconnected because their buffers did not fit in memory.",
)
_SYNC_FAILED: Final = metrics.counter(
    "redoubt_replication_full_syncs_failed_total", "Full syncs that ended before the replica was online."
)


def replication_samples(state: ServerState) -> list[Sample]:
    """Return the replication metrics."""
    replication = state.replication
    assert isinstance(replication, Replication)
    now_ms = state.now_ms
    statistics = state.statistics
    backlog, budget = replication.stream.backlog, replication.master.budget
    samples = [
        _REPLICAS.sample(len(replication.master.peers)),
        _IN_SYNC.sample(len(replication.master.in_sync.replicas())),
        _OFFSET.sample(replication.offset),
        _SECOND_OFFSET.sample(replication.offset2),
        _BACKLOG_ACTIVE.sample(int(backlog is not None)),
        _BACKLOG_SIZE.sample(state.config.repl_backlog_size),
        _BACKLOG_FIRST.sample(0 if backlog is None else backlog.first_offset()),
        _BACKLOG_KEPT.sample(0 if backlog is None else backlog.size_bytes),
        _SYNC_FULL.sample(statistics.sync_full),
        _SYNC_PARTIAL.sample(statistics.sync_partial_ok),
        _SYNC_DENIED.sample(statistics.sync_partial_err),
        _UNSENT.sample(replication.unsent_bytes()),
        _SYNCED.sample(int(replication.is_synced)),
        _OUT_OF_SYNC.sample(int(bool(replication.out_of_sync))),
        _DATA_EPOCH.sample(replication.data_epoch),
        _FAILED.sample(replication.replica.failed_commands),
        _PRIORITY.sample(_priority(replication)),
        _THROTTLED.sample(int(budget.throttle.is_active)),
        _THROTTLED_TIME.sample(budget.throttle.paused_ms / 1000),
        _DISCONNECTED.sample(budget.disconnections),
        _SYNC_FAILED.sample(replication.master.failed_syncs.total),
    ]
    for peer in replication.master.peers:
        labels = metrics.labels(
            [("slave_ip", peer.ip()), ("slave_port", str(peer.port)), ("slave_state", peer.state)]
        )
        samples.append(_REPLICA_OFFSET.sample(peer.ack_offset, labels))
        samples.append(_REPLICA_LAG.sample(peer.lag_s(now_ms) if peer.ack_ms else 0, labels))
    link = replication.link
    if link is not None:
        labels = metrics.labels([("master_host", link.host), ("master_port", str(link.port))])
        samples += [
            _SLAVE_OFFSET.sample(replication.offset, labels),
            _LINK_UP.sample(int(replication.link_is_up), labels),
            _LAST_IO.sample(_last_io_s(replication, link, now_ms), labels),
            _SYNCING.sample(int(link.stage == RECEIVING), labels),
        ]
    return samples


info.register("replication", replication_fields)
metrics.register(
    replication_samples,
    [
        _REPLICAS, _REPLICA_OFFSET, _REPLICA_LAG, _OFFSET, _SECOND_OFFSET, _BACKLOG_ACTIVE, _BACKLOG_SIZE,
        _BACKLOG_FIRST, _BACKLOG_KEPT, _PRIORITY, _SLAVE_OFFSET, _LINK_UP, _LAST_IO, _SYNCING, _SYNC_FULL,
        _SYNC_PARTIAL, _SYNC_DENIED, _UNSENT, _SYNCED, _DATA_EPOCH, _FAILED, _OUT_OF_SYNC, _THROTTLED,
        _THROTTLED_TIME, _DISCONNECTED, _SYNC_FAILED, _IN_SYNC,
    ],
)  # fmt: skip
