"""Make a Service follow the servers where Pod readiness is wrong.

Readiness comes from the kubelet. If a node cannot reach the API server, Kubernetes marks its Pods unready
although they serve. If a node loses power, its Pods stay ready for 50 seconds although they are gone.

- A Service for one member ignores readiness, until the operator sees that the member cannot serve.
- A Service for several members selects one serving member while readiness would lead to a failed Pod, or to
  no Pod. Cluster clients use such a Service only to discover the other members.

The Services that always ignore readiness, such as a member's stable address, need no correction.
"""

from collections.abc import Mapping
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.observation import Manifest, Phase
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState

IGNORES_READINESS: Final = "publishNotReadyAddresses"


class Routing:
    """The corrections of one plan. `promoted` is the member that this plan makes a master."""

    def __init__(self, view: ClusterView, promoted: Server | None) -> None:
        self._view = view
        self._promoted = promoted

    def corrected(self, service: Manifest, live: Manifest | None) -> Manifest:
        """Return a Service that leads to a serving member. `live` is the existing Service of that name."""
        body = service["spec"]
        if body.get(IGNORES_READINESS):
            return service
        was_ignoring = live is not None and bool(live.get("spec", {}).get(IGNORES_READINESS))
        selector = body["selector"]
        selected = [one for one in self._view.servers if is_selected(one, selector)]
        # The API server omits a false value, so the manifest has one only to replace a true value.
        changes: dict[str, Any] = {IGNORES_READINESS: False} if was_ignoring else {}
        if names.LABEL_SERIAL in selector:
            if any(self._may_serve(one, was_ignoring) for one in selected):
                changes = {IGNORES_READINESS: True}
        elif chosen := self._stand_in(selected, is_for_reads=names.LABEL_ROLE in selector):
            member = names.member_selector(self._view.seen.meta.name, chosen.shard, chosen.serial)
            changes = {"selector": {**selector, **member}, IGNORES_READINESS: True}
        return {**service, "spec": {**body, **changes}}

    def _may_serve(self, server: Server, was_ignoring: bool) -> bool:
        """A failure alone changes nothing, because kube-proxy would then delay the change of the selector."""
        if server.status is None:
            return was_ignoring and server.state is not ServerState.STARTING
        is_promoted = self._promoted is not None and server.pod.uid == self._promoted.pod.uid
        return is_promoted or (server.status.phase is Phase.ASSIGNED and not server.status.loading)

    def _stand_in(self, selected: list[Server], *, is_for_reads: bool) -> Server | None:
        """Return the one member to select, or None if readiness is right.

        A failed replica leaves the read Service through its role label, so that the others share the reads.
        """
        ready = [one for one in selected if one.pod.is_ready and one.is_staying]
        if not ready:
            candidates = [one for one in selected if (host := self._view.host(one)) and not host.is_ready]
        elif not is_for_reads and any(has_failed(self._view, one) for one in ready):
            candidates = ready
        else:
            return None
        return next(filter(self._is_serving, candidates), None)

    def _is_serving(self, server: Server) -> bool:
        has_data = server.is_serving_master or server in self._view.shards[server.shard].healthy_replicas
        return has_data and server.is_staying and server.status is not None and server.status.cluster_ok


def has_failed(view: ClusterView, server: Server) -> bool:
    """Return whether a peer confirms that a server is unreachable. The operator alone may be cut off."""
    if server.state is not ServerState.UNREACHABLE:
        return False
    reports = (one.knows(server.node_id) for one in view.reachable_servers)
    return any(one is not None and one.is_suspected for one in reports)


def is_selected(server: Server, selector: Mapping[str, str]) -> bool:
    """Return whether a selector chooses a member by its shard, serial and role."""
    labels = {
        names.LABEL_SHARD: str(server.shard),
        names.LABEL_SERIAL: str(server.serial),
        names.LABEL_ROLE: server.pod.role_label,
    }
    return all(selector.get(name, value) == value for name, value in labels.items())
