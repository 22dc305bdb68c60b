"""Keep the selectors of a cluster's Services different, whichever members they select.

AKS Automatic and Gatekeeper's library reject a Service that has the selector of another Service. A failover
must depend only on writes that admission has already accepted in the same form. Each Service therefore has
constant tags (model/selector_tags.py), and no change of master can make two selectors equal.

Reaching the Pods comes first. A Service goes without tags while a Pod that it must select lacks them, for
example because a webhook has rewritten a standard label.
"""

from collections.abc import Iterable, Mapping

from redoubt_operator.model import names, selector_tags
from redoubt_operator.model.actions import LabelPod
from redoubt_operator.model.observation import Manifest, Pod
from redoubt_operator.plan.core.draft import WAITING_S, Draft
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.network.address_holders import Address, is_address
from redoubt_operator.plan.network.external_access import ANY
from redoubt_operator.plan.network.routing import is_selected


def tag_pods(view: ClusterView, addresses: Iterable[Address], draft: Draft) -> None:
    """Give every Pod the tags of the namespace and of all addresses, since a vacant one selects any Pod."""
    wanted = {tag for one in addresses for tag in selector_tags.address_tags(one.shard, one.number)}
    wanted = wanted - selector_tags.STANDARD | {selector_tags.namespace_tag(view.seen.meta.namespace)}
    for server in view.servers:
        if missing := wanted - server.pod.tags:
            labels = selector_tags.tag_labels(missing, view.seen.meta.name)
            because = f"Pod {server.pod.name} needs the labels by which the Services select it."
            draft.actions.append(LabelPod(server.pod.name, server.pod.uid, labels, because, server.shard))
            draft.requeue(WAITING_S)


def with_unique_selector(service: Manifest, view: ClusterView, live: Manifest | None) -> Manifest:
    """Return a Service with its tags in the selector. `live` is the existing Service of that name."""
    cluster, selector = view.seen.meta.name, service["spec"]["selector"]
    tags = _tags_of(service, cluster) | {selector_tags.namespace_tag(view.seen.meta.namespace)}
    lacking = [one.pod for one in view.servers if not tags <= one.pod.tags and is_selected(one, selector)]
    # A Service that already has its tags keeps them for a new Pod, which this plan labels.
    is_tagged = live is None or tags <= selector_tags.tags_in(live.get("spec", {}).get("selector") or {})
    if lacking and not (is_tagged and all(_is_being_tagged(view, one, tags) for one in lacking)):
        return service
    tagged = {**selector, **selector_tags.tag_labels(tags, cluster)}
    return {**service, "spec": {**service["spec"], "selector": tagged}}


def without_tags(selector: Mapping[str, str]) -> dict[str, str]:
    """Return the part of a selector that chooses members."""
    return {name: value for name, value in selector.items() if not selector_tags.is_tag(name)}


def _tags_of(service: Manifest, cluster: str) -> frozenset[str]:
    """The headless Service needs no further tag, and only the read Service has the role in its selector."""
    name, labels = service["metadata"]["name"], service["metadata"]["labels"]
    if is_address(service):
        return selector_tags.address_tags(int(labels[names.LABEL_SHARD]), int(labels[names.LABEL_ADDRESS]))
    if place := labels.get(names.LABEL_PLACE):
        return selector_tags.EXTERNAL if place == ANY else selector_tags.EXTERNAL_MEMBER
    if name == names.client_service_name(cluster):
        return selector_tags.CLIENT
    return selector_tags.PRIMARY if name == names.primary_service_name(cluster) else frozenset()


def _is_being_tagged(view: ClusterView, pod: Pod, tags: frozenset[str]) -> bool:
    is_refused = any(one.subject == f"Pod {pod.name}" for one in view.seen.api_refusals)
    return not is_refused and selector_tags.STANDARD.isdisjoint(tags - pod.tags)
