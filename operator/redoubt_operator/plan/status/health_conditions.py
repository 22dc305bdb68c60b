"""Compute the conditions that depend on scraped metrics: MemoryHealthy, Evicting and PersistenceHealthy.

MemoryHealthy and Evicting use hysteresis, so that a value near the threshold does not make them flap.
"""

from typing import Final

from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import Evicting, MemoryHealthy, PersistenceHealthy
from redoubt_operator.model.observation import NOT_SCRAPED, Unknown
from redoubt_operator.model.sample import Sample
from redoubt_operator.plan.core.conditions import CACHE_POLICIES, age_s, previous_condition
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView, Server
from redoubt_operator.plan.failover.unwritable_master import FREE_BYTES_MIN
from redoubt_operator.resource.spec import ClusterSpec

MEMORY_HIGH: Final = 0.90  # MemoryHealthy turns false at this share of maxmemory.
MEMORY_RELIEVED: Final = 0.80  # MemoryHealthy turns true again below this share.
MORE_MEMORY: Final = "Raise the memory limit, add shards, or delete keys."
MORE_HEADROOM: Final = "Raise the memory limit, or reduce large commands, queries and slow clients."
EVICTING_CLEAR_S: Final = 60.0  # Minimum duration of Evicting, because evictions come in bursts.


def _awaits_first_scrape(view: ClusterView) -> bool:
    """Return whether no scrape has been attempted. A new operator keeps the previous conditions until
    then.
    """
    reasons = {one.sample.reason if isinstance(one.sample, Unknown) else "" for one in view.servers}
    return reasons == {NOT_SCRAPED}


def _not_sampled(view: ClusterView, type_: type[MemoryHealthy | PersistenceHealthy]) -> Condition:
    before = previous_condition(view.seen, type_.name)
    if before and _awaits_first_scrape(view):
        return type_.relay(before["status"], before["reason"], before["message"])
    return type_.NOT_SAMPLED("No metrics have been scraped from any member.")


def memory_healthy(spec: ClusterSpec, view: ClusterView) -> Condition:
    """Return the MemoryHealthy condition. A full cache is healthy, unless it reaches the hard limit."""
    samples = [(one.pod.name, one.sample) for one in view.servers if not isinstance(one.sample, Unknown)]
    if not samples:
        return _not_sampled(view, MemoryHealthy)
    if limited := {pod: sample for pod, sample in samples if sample.is_at_hard_limit}:
        return MemoryHealthy.HARD_LIMIT_REACHED(_hard_limit_message(limited))
    shares = {pod: sample.memory_share for pod, sample in samples}
    was_high = previous_condition(view.seen, MemoryHealthy.name).get("reason") == "NearlyFull"
    limit = MEMORY_RELIEVED if was_high else MEMORY_HIGH
    high = sorted(pod for pod, share in shares.items() if share is not None and share >= limit)
    if all(share is None for share in shares.values()):
        return MemoryHealthy.NO_LIMIT("The Pods have no memory limit, so maxmemory is not set.")
    if spec.memory.eviction_policy in CACHE_POLICIES:
        return MemoryHealthy.CACHE(
            f"The eviction policy {spec.memory.eviction_policy.value} frees memory as needed.",
        )
    if full := sorted(pod for pod, sample in samples if pod in high and sample.oom_errors_per_s > 0):
        message = f"Writes fail with OOM errors on {named('Pod', full)}: maxmemory is reached. {MORE_MEMORY}"
        return MemoryHealthy.NEARLY_FULL(message)
    if high:
        message = f"Memory usage is above {limit:.0%} of maxmemory on {named('Pod', high)}. {MORE_MEMORY}"
        return MemoryHealthy.NEARLY_FULL(message)
    return MemoryHealthy.HEADROOM(f"Every member uses less than {limit:.0%} of maxmemory.")


def _hard_limit_message(samples: dict[str, Sample]) -> str:
    """Say what the servers do about the limit. Numbers would change the status with every scrape."""
    actions = {
        "evict keys below maxmemory": any(one.limit_evicted_per_s for one in samples.values()),
        "refuse commands": any(one.limit_refusals_per_s for one in samples.values()),
        "delay writes": any(one.limit_wait_share for one in samples.values()),
    }
    done = " and ".join(action for action, is_done in actions.items() if is_done) or "limit writes"
    return f"The hard memory limit makes {named('Pod', sorted(samples))} {done}. {MORE_HEADROOM}"


def evicting(view: ClusterView, now_s: float) -> Condition:
    """Return the Evicting condition, which stays true for at least `EVICTING_CLEAR_S`."""
    pods = sorted(
        one.pod.name
        for one in view.servers
        if not isinstance(one.sample, Unknown) and one.sample.evicted_per_s > 0
    )
    if pods:
        return Evicting.KEYS_EVICTED(f"Keys are being evicted on {named('Pod', pods)}.")
    before = previous_condition(view.seen, Evicting.name)
    lasts = age_s(view.seen, Evicting.name, "True", now_s) < EVICTING_CLEAR_S or _awaits_first_scrape(view)
    if before.get("status") == "True" and lasts:
        return Evicting.relay("True", str(before.get("reason")), str(before.get("message")))
    return Evicting.NO_EVICTION("No keys are being evicted.")


def _with_write_error(server: Server) -> str:
    """Return the Pod's name, followed by the server's write error, if any."""
    why = "" if server.status is None else server.status.write_error
    return f"{server.pod.name} ({why})" if why else server.pod.name


def persistence_healthy(view: ClusterView) -> Condition:
    """Return the PersistenceHealthy condition, which is also true without persistence."""
    samples = [
        (_with_write_error(one), one.sample) for one in view.servers if not isinstance(one.sample, Unknown)
    ]
    if unlogged := sorted(pod for pod, sample in samples if sample.is_aof_failed):
        message = f"Writing the append-only file failed on {named('Pod', unlogged)}."
        return PersistenceHealthy.LOG_FAILS(message)
    if unsaved := sorted(pod for pod, sample in samples if sample.is_save_failed):
        return PersistenceHealthy.SAVE_FAILS(f"The last RDB save failed on {named('Pod', unsaved)}.")
    before = previous_condition(view.seen, PersistenceHealthy.name)
    if before.get("status") == "False" and any(_may_hide_error(one) for one in view.servers):
        return PersistenceHealthy.relay("False", before["reason"], before["message"])
    if not samples:
        return _not_sampled(view, PersistenceHealthy)
    return PersistenceHealthy.WRITTEN("No member reports a persistence error.")


def _may_hide_error(server: Server) -> bool:
    """Return whether a member is not observed, or has a full volume. A restart clears a server's errors."""
    if server.status is None or isinstance(server.sample, Unknown):
        return True
    return 0 <= server.status.disk_free_bytes < FREE_BYTES_MIN
