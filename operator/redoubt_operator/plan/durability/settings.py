"""Switch synchronous replication on and off with CONFIG SET, and choose its lines in redis.conf.

An older server does not start with these directives, and a master without enough replicas rejects writes. The
mode therefore starts only when every member supports it and every shard has its replicas. From then on, only
the spec ends the mode.

The container of an older server can restart with an outdated redis.conf, and would then accept a promotion
without a proof. This rule must therefore run before the repairs.
"""

from collections.abc import Mapping
from dataclasses import replace

from redoubt_operator.model.actions import AcceptDataLoss, SetConfig
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import Role, Unknown
from redoubt_operator.plan.core.draft import Blocker, Draft, target
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.durability.reasons import Reason
from redoubt_operator.resource.durability import DURABILITY_DIRECTIVES, Durability
from redoubt_operator.resource.spec import ClusterSpec


def reconcile_durability(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Send the differing directives to the members."""
    if not spec.durability.is_synchronous:
        for server in view.reachable_servers:
            _switch_off(server, draft)
        return
    _report_unsupported(view, draft)
    if _is_enabled(spec, view):
        for shard in view.shards:
            if shard.is_synchronous or _can_start(spec, shard):
                _configure_shard(spec.durability, shard, draft)


def durability_directives(spec: ClusterSpec, view: ClusterView) -> dict[str, str]:
    """Return the directives for redis.conf."""
    return spec.durability.directives() if _is_enabled(spec, view) else {}


def runs_with(server: Server, durability: Durability) -> bool:
    """Return whether a member reports these settings."""
    return durability.directives().items() <= _config(server).items()


def _switch_off(server: Server, draft: Draft) -> None:
    """End the mode, which only a master with a term can do for its shard.

    The roster binds the other members until then. The spec has given up the guarantee, so a member that was
    refused a promotion gets the override.
    """
    status = server.status
    if status is None:
        return
    is_inherited = _config(server).get("synchronous-replicas") == "0"
    if status.synchronous_replicas and (status.role is Role.MASTER or not is_inherited):
        _configure(server, Durability(), draft)
    if status.synchronous_reason in (Reason.UNPROVEN, Reason.SUCCESSOR):
        because = f"Pod {server.pod.name} needs no proof, because spec.durability.mode is Asynchronous."
        draft.do(AcceptDataLoss(target(server), because, server.shard))


def _is_enabled(spec: ClusterSpec, view: ClusterView) -> bool:
    return spec.durability.is_synchronous and (
        any(shard.is_synchronous for shard in view.shards)
        or all(_can_start(spec, shard) for shard in view.shards)
    )


def _can_start(spec: ClusterSpec, shard: Shard) -> bool:
    return (
        shard.master is not None
        and len(shard.healthy_replicas) >= spec.durability.replicas
        and all(_is_supported(one) for one in shard.servers)
    )


def _configure_shard(wanted: Durability, shard: Shard, draft: Draft) -> None:
    """Configure the replicas and then the master, as far as the settings do not block writes."""
    if shard.replicas_required and len(shard.healthy_replicas) < wanted.replicas:
        wanted = replace(wanted, replicas=min(wanted.replicas, shard.replicas_required))
    master = shard.master
    for server in sorted(shard.servers, key=lambda one: one is master):
        # A server rejects synchronous-fsync until config/live_config.py has enabled the AOF.
        config = _config(server)
        is_fsynced = (config.get("appendonly"), config.get("appendfsync")) == ("yes", "always")
        possible = replace(wanted, fsync=wanted.fsync and is_fsynced)
        if _is_supported(server) and not runs_with(server, possible):
            _configure(server, possible, draft)


def _configure(server: Server, durability: Durability, draft: Draft) -> None:
    if server.status is not None and not server.status.loading:
        because = f"Configuring Pod {server.pod.name} for {durability.mode.lower()} replication."
        draft.do(SetConfig(target(server), tuple(durability.directives().items()), because, server.shard))


def _report_unsupported(view: ClusterView, draft: Draft) -> None:
    older = [one.pod for one in view.servers if _config(one) and not _is_supported(one)]
    if older:
        draft.block(
            Blocker(
                BlockerReason.DURABILITY_UNSUPPORTED,
                f"The image of {named('Pod', [pod.name for pod in older])} does not support "
                "spec.durability, so a failover can lose acknowledged writes.",
                "Set spec.image to a newer image. Synchronous replication starts after the rolling update.",
                needs_action=any(pod.revision == view.revision for pod in older),
            )
        )


def _is_supported(server: Server) -> bool:
    return all(name in _config(server) for name in DURABILITY_DIRECTIVES)


def _config(server: Server) -> Mapping[str, str]:
    return {} if isinstance(server.config, Unknown) else server.config
