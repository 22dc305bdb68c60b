"""Enable and disable TLS without downtime.

Members in adjacent phases can connect to each other. resource/tls.py lists the directives of each phase.

    PLAIN     The Pod has no certificate.
    ACCEPTS   Accepts TLS and plaintext. Connects with plaintext.
    DIALS     Accepts TLS and plaintext. Connects with TLS.
    REQUIRES  Accepts and connects with TLS only.

A rolling update mounts the certificate, and those Pods start in ACCEPTS. The cluster advances one phase only
after every member is observed in the current phase. Disabling TLS reverses the steps and ends with another
rolling update. A cluster that is created with TLS starts in its final phase.

The TLS variant of redis.conf is the only record of the phase. The kubelet updates that file about a minute
late, so a restarted container may start in an earlier phase until the next reconcile.

A Pod with a certificate accepts TLS in every phase, so the operator never connects to such a Pod in plaintext
(observe/certificates.py).
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from redoubt_operator.model import names
from redoubt_operator.model.actions import SetConfig
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import ContainerState, Observation, Pod, Unknown
from redoubt_operator.plan.config.live_config import Difference
from redoubt_operator.plan.core.draft import SOON_S, Blocker, Draft, target
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.manifests import objects
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.tls import Phase, Tls, TlsMode, phase_directives, phase_of


def with_tls_phase(spec: ClusterSpec, seen: Observation, pods: Sequence[Pod], now_s: float) -> ClusterSpec:
    """Return the spec with the current TLS phase, and with whether new Pods mount a certificate."""
    own = [one for one in pods if one.owner_uid == seen.meta.uid and not one.is_finished]
    with_certificate = [one for one in own if one.has_certificate]
    if spec.tls.mode is TlsMode.OFF and not with_certificate:
        return spec
    written, wanted = written_phase(seen), spec.tls.phase_wanted
    if written is None and not with_certificate:
        return replace(spec, tls=_initial_tls(spec.tls, seen, own, now_s))
    reached = phases_reached(seen, own)
    # Once a Pod runs without a certificate, an unreachable member must not reverse the rolling update.
    is_going = spec.tls.mode is TlsMode.OFF and len(with_certificate) < len(own)
    if written is None:
        phase = _recover_phase(spec.tls, seen, own)
        return replace(spec, tls=replace(spec.tls, phase=phase, is_mounted=not is_going))
    if spec.tls.mode is TlsMode.OFF and written is Phase.ACCEPTS:
        is_mounted = not (is_going or reached <= {written})
        return replace(spec, tls=replace(spec.tls, phase=written, is_mounted=is_mounted))
    following = Phase(written + (wanted > written) - (wanted < written))
    phase = following if _may_change(reached, following) else written
    return replace(spec, tls=replace(spec.tls, phase=phase, is_mounted=True))


def reconcile_tls_phase(spec: ClusterSpec, view: ClusterView, draft: Draft) -> tuple[Difference, ...]:
    """Move every member with a certificate to the phase in redis.conf, and return the differences."""
    written = written_phase(view.seen)
    if written is None or written is not spec.tls.phase:
        return ()  # redis.conf must change first.
    wanted = phase_directives(spec.tls, written)
    differences: list[Difference] = []
    for server in view.reachable_servers:
        if not server.pod.has_certificate or isinstance(server.config, Unknown):
            continue
        found = [
            Difference(server.pod.name, name, value, server.config.get(name))
            for name, value in wanted.items()
            if server.config.get(name) != value
        ]
        if not found:
            continue
        differences += found
        because = " ".join(str(one) for one in found)
        pairs = tuple((one.directive, one.wanted) for one in found)
        draft.actions.append(SetConfig(target(server), pairs, because, server.shard))
        draft.requeue(SOON_S)
        for refusal in view.seen.refusals:
            if refusal.pod_uid == server.pod.uid and refusal.directives == pairs:
                draft.block(_refused(server.pod, refusal.text))
    return tuple(differences)


def written_phase(seen: Observation) -> Phase | None:
    """Return the phase in the TLS variant of redis.conf, or None if that file is missing or unknown."""
    maps = () if isinstance(seen.config_maps, Unknown) else seen.config_maps
    name = names.config_map_name(seen.meta.name)
    live: Any = next((one for one in maps if one["metadata"]["name"] == name), {})
    lines = str((live.get("data") or {}).get(objects.TLS_CONFIG_FILE, "")).splitlines()
    return phase_of({name: value for name, _, value in (line.partition(" ") for line in lines)})


def phases_reached(seen: Observation, pods: Sequence[Pod]) -> set[Phase | None]:
    """Return the phases of the members. None stands for a member that is unreachable or between phases."""
    reached: set[Phase | None] = set()
    for pod in pods:
        if not pod.node:
            continue  # An unscheduled Pod will start with the current file.
        member = seen.member(pod)
        if member is None or isinstance(member.config, Unknown) or isinstance(member.status, Unknown):
            reached.add(None)
        else:
            reached.add(phase_of(member.config) if pod.has_certificate else Phase.PLAIN)
    return reached


def _may_change(reached: set[Phase | None], following: Phase) -> bool:
    """Return whether members can enter a phase in any order and always stay at most one phase apart."""
    known = [one for one in reached if one is not None]
    return len(known) == len(reached) and max([*known, following]) - min([*known, following]) <= 1


def _initial_tls(tls: Tls, seen: Observation, pods: Sequence[Pod], now_s: float) -> Tls:
    """Enable TLS at once in a new cluster. A running cluster first waits for a valid certificate."""
    if not pods and seen.config_maps == ():
        return replace(tls, phase=tls.phase_wanted, is_mounted=True)
    certificates = seen.certificates
    mounted = None if certificates is None or isinstance(certificates, Unknown) else certificates.mounted
    if mounted is None or mounted.fault(now_s):
        return tls
    return replace(tls, phase=Phase.ACCEPTS)  # Pods mount the certificate once redis.conf exists.


def _recover_phase(tls: Tls, seen: Observation, pods: Sequence[Pod]) -> Phase | None:
    """Infer the phase from the reachable members after redis.conf was deleted."""
    reached = [one for one in phases_reached(seen, [pod for pod in pods if pod.has_certificate]) if one]
    if reached:
        return min(reached)
    if any(one.container.state is ContainerState.RUNNING for one in pods):
        return None
    return tls.phase_wanted


def _refused(pod: Pod, text: str) -> Blocker:
    return Blocker(
        BlockerReason.TLS_REFUSED,
        f"Pod {pod.name} rejected the TLS configuration: {text}",
        f"Check the server log with `kubectl logs {pod.name}`. The operator retries automatically.",
        pod.shard,
    )
