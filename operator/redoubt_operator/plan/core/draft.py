"""The mutable plan that rules fill in: actions, blockers, status fields and the requeue delay.

A rule is a function that reads the `ClusterView` and adds to the `Draft`. Rules mostly ignore each other's
output. The main exception is `is_busy`: only repairs touch a shard that the plan already changes.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from redoubt_operator.model.actions import Action, ActionTarget, DeletePod, RecordEvent
from redoubt_operator.model.blocker_type import Stalls
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.slot_migrations import MigrationJournal
from redoubt_operator.model.user_requests import UserReport
from redoubt_operator.plan.core.jobs import JobStatus
from redoubt_operator.plan.core.view import Server

SOON_S: Final = 0.1  # After server commands. Gossip and roles settle within a few round trips.
WAITING_S: Final = 1.0  # While Kubernetes or a server is about to act.
UNHURRIED_S: Final = 5.0  # After an optional write, which a quota may reject indefinitely.


@dataclass(frozen=True, slots=True)
class Blocker:
    """A problem that stops the operator, with evidence and a hint for the user.

    A transient blocker normally clears by itself, such as during a container start. The status hides it for
    the grace period that model/blockers.py declares.
    """

    reason: BlockerReason
    evidence: str
    hint: str
    shard: int | None = None
    is_transient: bool = False
    since_s: float | None = None  # The start of the grace period. None: when the cluster became unready.
    needs_action: bool = False  # Only for a reason that sometimes stalls.
    suspects: tuple[str, ...] = ()  # If not empty, only spec fields with one of these keys can be the cause.

    @property
    def is_stalling(self) -> bool:
        """Whether the blocker needs manual action and sets the Stalled condition."""
        stalls = self.reason.type.stalls
        return self.needs_action if stalls is Stalls.SOMETIMES else stalls is Stalls.YES


@dataclass(slots=True)
class Draft:
    """The plan under construction."""

    actions: list[Action] = field(default_factory=list)
    blockers: list[Blocker] = field(default_factory=list)
    losses: dict[int, str] = field(default_factory=dict)  # Maps each shard with new data loss to a message.
    discards: list[tuple[int, str]] = field(default_factory=list)  # Like `losses`, but a newer copy existed.
    # Returns the action itself, a harmless substitute, or the reason why it must wait. See copies/guard.py.
    guard: Callable[[Action], Action | Blocker | None] = lambda action: action
    busy: set[int] = field(default_factory=set)  # Shards that this plan changes. Never iterated.
    # Names of the Pods whose stable address clients cannot use yet, but soon. Never iterated.
    awaiting_address: set[str] = field(default_factory=set)
    awaiting_certificate: set[str] = field(default_factory=set)  # The same, for TLS clients only.
    excluded_ids: frozenset[str] = frozenset()  # The members for which the tie-breaker lets nobody vote.
    can_create_pods: bool = True  # False while an object that Pods mount is foreign or unusable.
    switchover: Mapping[str, Any] | None = None  # status.lastSwitchover, if it changes.
    override: Mapping[str, Any] | None = None  # status.lastDataLossOverride, if it changes.
    tie_breaker: Mapping[str, Any] | None = None  # status.tieBreaker, if it changes.
    site_requests: dict[str, Mapping[str, Any]] = field(default_factory=dict)  # Changed rows of status.sites.
    journal: MigrationJournal | None = None  # Slot migrations to record. None: unchanged.
    skips_migration: bool = False  # The slots will not reach their planned placement.
    removing: set[int] = field(default_factory=set)  # Empty shards to remove. Never iterated.
    open_slots: tuple[Mapping[str, Any], ...] = ()  # status.openSlots
    member_moves: list[Mapping[str, Any]] | None = None  # status.memberMoves. None: unchanged.
    users: UserReport | None = None  # The decisions about RedoubtUsers.
    keeps_site_term: bool = False  # A copy that may yet replace its original must not leave the group.
    ends_voting: bool = False  # The members must stop electing by voter list.
    restore: JobStatus | None = None  # The bootstrap job. None: the cluster starts empty.
    is_planning: bool = False  # The next reconcile must fetch slot statistics.
    is_hibernating: bool = False  # All members must stop.
    hibernation_reason: str = ""  # Why the cluster should hibernate now.
    hibernation_end: str = ""  # A phrase that starts with "until".
    archive: Mapping[str, Any] | None = None  # The archive's status fields. None: unchanged.
    archive_hint: str = ""  # The spec fields that can explain a failure of the archive Pod.
    autoscaling: Mapping[str, Any] | None = None  # status.autoscaling. None: unchanged.
    dry_run: Mapping[str, Any] | None = None  # A Pod whose admitted form the next plans need.
    requeue_after_s: float | None = None

    def do(self, action: Action, requeue_after_s: float = SOON_S) -> None:
        """Add an action, mark its shard as busy, and requeue for when the effect should be visible."""
        permitted = self.guard(action)
        if isinstance(permitted, Blocker):
            self.block(permitted)
            self.requeue(UNHURRIED_S)
        if permitted is None or isinstance(permitted, Blocker):
            return
        self.actions.append(permitted)
        if action.shard is not None:
            self.busy.add(action.shard)
        if not isinstance(action, RecordEvent):
            self.requeue(requeue_after_s)

    def block(self, blocker: Blocker) -> None:
        """Add a blocker. A transient blocker also requeues."""
        self.blockers.append(blocker)
        if blocker.is_transient:
            self.requeue(WAITING_S)

    def requeue(self, after_s: float) -> None:
        """Request another reconcile after at most `after_s` seconds."""
        if self.requeue_after_s is None or after_s < self.requeue_after_s:
            self.requeue_after_s = after_s

    def awaits_address(self, server: Server) -> bool:
        """Return whether some clients would still learn this member's own address."""
        return server.pod.name in self.awaiting_address or server.pod.name in self.awaiting_certificate

    def is_busy(self, shard: int) -> bool:
        """Return whether this plan already changes the shard."""
        return shard in self.busy


def target(server: Server) -> ActionTarget:
    """Return the address by which an action refers to a server."""
    return ActionTarget(server.pod.name, server.pod.uid, server.pod.ip)


def pod_deletion(
    server: Server, because: str, *, grace_period_s: int | None = None, uses_eviction: bool = False
) -> DeletePod:
    """Return the action that deletes a server's Pod, with the observed Pod as its precondition."""
    pod = server.pod
    return DeletePod(
        pod.name, pod.uid, pod.resource_version, because, grace_period_s, server.shard, uses_eviction
    )
