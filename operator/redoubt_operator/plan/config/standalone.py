"""Apply `spec.standalone`, which hides the cluster commands of a Replicated cluster from applications.

The directive is set only while every member supports it, because an older master cannot ask such a replica to
take over. An older server also does not start with the directive, so redis.conf lacks it while the image
changes. A member that starts without the directive gets it before its role.
"""

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.plan.config.member_directive import reported_values, set_directive
from redoubt_operator.plan.core.draft import Blocker, Draft
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.manifests.objects import redis_conf_lines
from redoubt_operator.plan.manifests.pods import image_of
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.topology import HIDDEN, Topology


def reconcile_standalone(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Hide or reveal the cluster commands on every member."""
    values = reported_values(view, HIDDEN)
    older = [server.pod for server, value in values if value is None]
    hides = _is_wanted(spec, view) and not older
    for server, value in values:
        if (value == "yes") != hides and server.is_staying:
            because = f"Pod {server.pod.name} must {'refuse' if hides else 'answer'} cluster commands."
            set_directive(view, server, (HIDDEN, "yes" if hides else "no"), because, draft)
    if older and _is_wanted(spec, view):
        draft.block(
            Blocker(
                BlockerReason.STANDALONE_UNSUPPORTED,
                f"The image of {named('Pod', [pod.name for pod in older])} does not support "
                "spec.standalone, so all members still answer cluster commands.",
                "Set spec.image to a newer image.",
                needs_action=any(pod.revision == view.revision for pod in older),
            )
        )


def standalone_directives(spec: ClusterSpec, view: ClusterView) -> dict[str, str]:
    """Return the directive for redis.conf, if the file may have it."""
    if not _is_wanted(spec, view) or not view.servers:
        return {}
    values = [value for _, value in reported_values(view, HIDDEN)]
    is_supported = None not in values if values else f"{HIDDEN} yes" in redis_conf_lines(view.seen)
    image = image_of(spec, view.seen.meta)
    keeps_image = all(one.pod.revision == view.revision or one.pod.image == image for one in view.servers)
    return {HIDDEN: "yes"} if is_supported and keeps_image else {}


def _is_wanted(spec: ClusterSpec, view: ClusterView) -> bool:
    """Return whether to hide the cluster. Cluster clients keep working until a change of topology ends."""
    return spec.standalone and spec.topology is Topology.REPLICATED and not view.pods_with_old_topology
