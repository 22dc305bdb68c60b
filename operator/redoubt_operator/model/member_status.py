"""What a server reports about itself in REDOUBT STATUS.

A field that an older server lacks keeps its default. docs/development/protocol-extensions.md has the fields.
"""

import re
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

# Hints put these names into shell commands, which an administrator may run for a tenant.
DIVERGED_FILE: Final = re.compile(r"diverged-[-0-9]+\.rdb")
DIRECTIVE_NAME: Final = re.compile(r"[-_a-z0-9]{1,64}")
DIRECTIVES_MAX: Final = 10  # Each one becomes a warning in the status.


class Phase(StrEnum):
    """Phase of a server in managed mode, as REDOUBT STATUS reports it."""

    AWAITING = "awaiting"
    YIELDING = "yielding"
    RESUMING = "resuming"
    ASSIGNED = "assigned"


class Role(StrEnum):
    """Role of a server in its shard."""

    MASTER = "master"
    REPLICA = "replica"


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """The reply to REDOUBT STATUS. The attribute names must match the reply's fields, with `_` for `-`."""

    node_id: str
    phase: Phase
    role: Role
    config_epoch: int = 0
    current_epoch: int = 0
    data_epoch: int = 0
    repl_offset: int = 0
    replid: str = ""
    replid2: str = ""
    replid2_offset: int = -1
    synced: bool = False
    syncing: bool = False
    link_up: bool = False
    link_down_ms: int = 0
    master_id: str = ""
    master_address: str = ""
    slots: int = 0
    keys: int = 0
    lease_transitions: int = 0
    shard_id: str = ""
    loading: bool = False
    terminating: bool = False
    candidate: bool = False  # The master has announced a switchover to this replica.
    data_lost: bool = False
    marked_epoch: int = 0  # With the offset: the position of a write that this member has had.
    marked_offset: int = 0
    boot_slots: int = 0
    uptime_ms: int = 0
    exports: int = 0  # The numbers of running slot migrations from and to this server.
    imports: int = 0
    sweeping: bool = False  # This master is deleting the keys of slots that it has given away.
    cluster_ok: bool = True  # cluster_state. If false, the server replies with CLUSTERDOWN.
    needs: str = ""
    diverged: str = ""  # The newest diverged file. An older server reports no other.
    diverged_files: str = ""
    diverged_full: bool = False  # There may be no room for another file.
    discarded_ms: int = 0  # When this process last noticed lost writes.
    discarded_cause: str = ""  # `promotion` if it never had them, and `restart` if its files lacked them.
    discarded_file: str = ""  # The file that has these writes.
    discarded_bytes: int = -1  # Their size. 0 if unknown, and -1 for a server without REDOUBT DISCARD.
    diverged_in_window: str = ""  # The last file, if it has no more than a failover normally leaves behind.
    history: str = ""  # Comma-separated `stream@offset`: where each replication stream of the data ends.
    last_write: str = ""  # `stream@offset`
    predecessor: str = ""  # The node ID of the former master, if this master has all of its writes.
    silent_replicas: int = 0  # Linked replicas that have stopped acknowledging.
    in_sync_replicas: int = -1  # Replicas that have recently confirmed the stream. -1 for an older server.
    in_sync_ids: str = ""  # Their comma-separated node IDs. An older replica does not send its ID.
    stale: bool = False  # This replica was more than 5 s behind its master. An older server cannot tell.
    required_offsets: str = (
        ""  # Comma-separated `node ID:offset`: a failed master's replica below it is stale.
    )
    may_be_stale: bool = False  # This replica has no evidence that it kept up with its master to the end.
    # Each is "packet-loss", "slow-disk" or empty. See docs/decisions/0056.
    symptom: str = ""  # Either end of a link may cause its packet loss.
    sickness: str = ""  # This master has the cause, and wants to hand over.
    handed_over: str = ""  # This member has handed over, and has not been healthy for 10 minutes since.
    write_error: str = ""  # Why the last AOF write or snapshot failed.
    write_refusal: str = ""  # The error that a write would get. It begins with a code such as OOM.
    disk_refuses_writes: int = -1  # 1 if writes fail with MISCONF. -1 for an older server.
    disk_free_bytes: int = -1  # 0 if the data directory is not writable. -1 for an older server.
    saves: int = -1  # The snapshots that this process has saved. -1 for a server without REDOUBT SAVE.
    saving: bool = False  # A background save is running or scheduled.
    aof_pending: bool = False  # The AOF is enabled, but a restart would not load the dataset from it yet.
    aof_error: str = ""  # Why the last attempt to write that AOF failed.
    rdb_pending: bool = False  # The first snapshots of a new persistence mode or standby have not ended.
    rdb_error: str = ""  # Why those snapshots have failed, until a save succeeds.
    certificate: str = ""  # The fingerprint of the certificate that the server has loaded.
    dataset_bytes: int = 0  # In memory. A snapshot is usually smaller.
    busy: bool = False  # Commands fail with BUSY.
    linked_replicas: int = -1  # -1 for an older server.
    voters_version: int = -1  # -1 for an older server, which has no voter list.
    voters: str = ""  # Comma-separated node IDs. If empty, the masters with slots vote.
    witnesses_version: int = -1  # -1 for an older server, which has no witness lease.
    witnesses: str = ""  # Comma-separated node IDs, like the next two fields.
    revoked: str = ""  # The excluded nodes whose last lease from this member has ended.
    attested: str = ""  # Those of them that cannot take this member for exited.
    lease_expired: bool = False
    unanswered: str = ""  # Comma-separated `node ID:milliseconds`: the peers that owe a PONG.
    refusing: str = ""  # The same for the peers that seem to have exited.
    # The key of an unfinished restore or migration, "none", or empty if not reported.
    bootstrap_marker: str = ""
    out_of_sync: str = ""  # The replicated command that this replica could not apply.
    indexes_building: int = 0  # The search indexes that are incomplete.
    indexes_rebuilding: int = 0  # Those that the server builds from loaded data. 0 for an older server.
    indexed_percent: int = -1  # Of the least complete index. -1 for an older server.
    indexing_ms: int = -1  # How long the oldest build has run. -1 for an older server.
    databases: int = 0  # 0 from an older server, which also lacks `cluster-databases`.
    highest_database: int = 0  # The highest database that has keys.
    client_directives: str = ""  # Comma-separated: the directives that an application has changed.
    # Reported only during synchronous replication. See docs/decisions/0039.
    synchronous_replicas: int = 0
    synchronous_state: str = ""
    synchronous_members: str = ""
    synchronous_blocker: str = ""
    synchronous_reason: str = ""  # The code for the blocker. An older server does not report it.
    synchronous_missing: str = ""
    synchronous_successor: str = ""
    # Reported only by a member of a site. See docs/standalone/sites.md.
    site_name: str = ""
    site_role: str = ""
    site_primary: str = ""
    site_epoch: int = 0
    site_promoting: bool = False
    site_forced: bool = False
    site_has_data: bool = False
    site_missing_slots: int = -1  # An older server does not report it.
    site_dataset_dropped: bool = False
    site_link: str = ""
    site_lag_ms: int = -1
    site_complete_until_ms: int = 0
    site_standbys: str = ""
    site_problem: str = ""
    site_problem_message: str = ""
    site_switchover: str = ""  # Ready, or the code of an obstacle.
    site_switchover_message: str = ""
    site_newer_standbys: str = ""
    site_older_standbys: str = ""
    pod_uid: str = ""  # Empty if the image or the Pod is too old for member authentication.
    member_keys: str = ""  # The key IDs, oldest first.
    exempt_ips: str = ""

    @property
    def kept_files(self) -> tuple[str, ...]:
        return tuple(filter(DIVERGED_FILE.fullmatch, (self.diverged_files or self.diverged).split(",")))

    @property
    def client_directive_names(self) -> tuple[str, ...]:
        return tuple(filter(DIRECTIVE_NAME.fullmatch, self.client_directives.split(",")[:DIRECTIVES_MAX]))

    def has_write(self, write: str) -> bool | None:
        """Return whether the data has another member's `last_write`, or None if the history cannot tell.

        This is the rule of the server's `History.judge`.
        """
        stream, _, offset = write.partition("@")
        ends = [one.split("@") for one in self.history.split(",") if one]
        if not ends or not offset.isdigit():
            return None
        if known := [int(end) for name, end in ends if name == stream]:
            return int(offset) <= max(known)
        return False if int(offset) > int(ends[0][1]) else None

    def bytes_before(self, write: str) -> int:
        """Return a lower bound of the stream bytes that the data lacks up to another member's write."""
        stream, _, offset = write.partition("@")
        points = (one.partition("@") for one in self.history.split(","))
        ends = [int(end) for name, _, end in points if name == stream and end.isdecimal()]
        return max(0, int(offset) - max(ends, default=self.repl_offset)) if offset.isdecimal() else 0

    @property
    def confirming_ids(self) -> list[str] | None:
        """The node IDs of this master's in-sync replicas, or None if the master cannot name them all."""
        ids = list(filter(None, self.in_sync_ids.split(",")))
        return ids if len(ids) == self.in_sync_replicas else None

    @property
    def confirming_count(self) -> int | None:
        """The number of this master's in-sync replicas, or None if the master is too old to tell."""
        if self.in_sync_replicas >= 0:
            return self.in_sync_replicas
        return self.linked_replicas - self.silent_replicas if self.linked_replicas >= 0 else None

    @property
    def is_serving(self) -> bool:
        return self.phase is Phase.ASSIGNED and self.role is Role.MASTER and self.slots > 0

    @property
    def is_blocked(self) -> bool:
        return self.synchronous_state == "blocked"

    @property
    def roster_ids(self) -> tuple[str, ...]:
        return tuple(filter(None, self.synchronous_members.split(",")))

    @property
    def missing_ids(self) -> tuple[str, ...]:
        return tuple(filter(None, self.synchronous_missing.split(",")))

    @property
    def voter_ids(self) -> tuple[str, ...]:
        return tuple(self.voters.split(",")) if self.voters else ()

    @property
    def witness_ids(self) -> frozenset[str]:
        return frozenset(filter(None, self.witnesses.split(",")))

    @property
    def unanswered_ms(self) -> dict[str, int]:
        return _numbers_by_id(self.unanswered)

    @property
    def refusing_ms(self) -> dict[str, int]:
        return _numbers_by_id(self.refusing)

    def required_offset(self, master_id: str) -> int:
        """Return the offset below which this member regards a replica of a failed master as stale."""
        return _numbers_by_id(self.required_offsets).get(master_id, 0)

    @property
    def slots_at_boot(self) -> int:
        """The number of slots in nodes.conf while the server awaits its role, and 0 afterwards."""
        return 0 if self.phase is Phase.ASSIGNED else self.boot_slots


def _numbers_by_id(text: str) -> dict[str, int]:
    return {node_id: int(number) for node_id, number in re.findall(r"(\w{1,40}):([0-9]{1,19})", text)}
