"""No two Services of a cluster ever have the same selector, and the tags never hide a Pod from a Service."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from redoubt_operator.model import names, selector_tags
from redoubt_operator.model.actions import Action, LabelPod
from redoubt_operator.model.observation import ApiRefusal
from redoubt_operator.plan.network.unique_selectors import without_tags
from tests.redoubt_operator.judge import Judge
from tests.redoubt_operator.views import pod_uids
from tests.redoubt_operator.world import SMALL, Refusal, World

EVERY_SERVICE = {**SMALL, "network": {"stableAddresses": True}, "expose": {"type": "NodePort"}}
PAIR = {**EVERY_SERVICE, "topology": "Replicated", "shards": 1}


def selectors(world: World) -> dict[str, dict[str, str]]:
    return {name: one["spec"]["selector"] for (kind, name), one in world.objects.items() if kind == "Service"}


def hidden_pods(world: World) -> list[tuple[str, str]]:
    """Return each Service with the Pods that it would select without its tags, but not with them."""
    return [
        (service, name)
        for service, selector in selectors(world).items()
        for name, host in world.hosts.items()
        if selector.get(names.LABEL_SHARD, str(host.pod.shard)) == str(host.pod.shard)
        if selector.get(names.LABEL_SERIAL, str(host.pod.serial)) == str(host.pod.serial)
        if not selector_tags.tags_in(selector) <= host.pod.tags
    ]


def are_unique(world: World) -> bool:
    return len({frozenset(one.items()) for one in selectors(world).values()}) == len(selectors(world))


def as_released(world: World) -> None:
    """Remove what an earlier operator did not write."""
    for (kind, name), one in world.objects.items():
        if kind == "Service":
            spec = {**one["spec"], "selector": without_tags(one["spec"]["selector"])}
            world.objects[kind, name] = {**one, "spec": spec}
    for host in world.hosts.values():
        host.pod = replace(host.pod, tags=selector_tags.STANDARD)


@pytest.mark.parametrize("spec", [PAIR, {**EVERY_SERVICE, "shards": 1}, {**EVERY_SERVICE, "shards": 4}])
def test_no_write_repeats_a_selector_in_failovers_updates_and_a_scale_in(spec: dict[str, Any]) -> None:
    world = Judge({**spec, "replicasPerShard": 2})
    world.converge(200)
    world.delete(world.master(0).pod.name, is_forced=True)
    world.converge(200)
    world.edit(podTemplate={"annotations": {"updated": "1"}})
    world.converge(200)
    world.edit(shards=1, replicasPerShard=0)
    world.converge(200)
    assert (are_unique(world), hidden_pods(world)) == (True, [])


@pytest.mark.parametrize("is_released", [False, True])
def test_clusters_of_one_name_in_two_namespaces_share_no_selector(is_released: bool) -> None:
    found = []
    for namespace in ("staging", "production"):
        world = World(PAIR)
        world.meta = replace(world.meta, namespace=namespace)
        world.converge()
        if is_released:
            as_released(world)
            world.converge()
        found += [frozenset(one.items()) for one in selectors(world).values()]
    assert len(set(found)) == len(found)


def test_an_existing_cluster_gets_its_tags_without_a_restart_or_a_gap() -> None:
    world = World(PAIR)
    world.converge()
    as_released(world)
    pods = pod_uids(world)
    assert not are_unique(world)
    for _ in range(4):
        world.reconcile(1)  # The Services must not rely on a label that this plan may fail to write.
        assert hidden_pods(world) == []
    world.converge()
    assert (are_unique(world), hidden_pods(world), pod_uids(world)) == (True, [], pods)


def test_a_rewritten_standard_label_hides_no_pod() -> None:
    world = World(PAIR)
    world.converge()
    for host in world.hosts.values():
        host.pod = replace(host.pod, tags=host.pod.tags - {names.LABEL_APP})
    world.converge()
    assert hidden_pods(world) == []


def test_a_refused_label_hides_no_pod() -> None:
    class Refusing(World):
        def _act(self, action: Action) -> None:
            if isinstance(action, LabelPod) and selector_tags.tags_in(action.labels):
                self.api_refusals.append(ApiRefusal(f"Pod {action.pod}", "denied", action.shard))
                raise Refusal("denied")
            super()._act(action)

    world = Refusing({**PAIR, "replicasPerShard": 1})
    for _ in range(20):
        world.reconcile()
        world.step()
    created = {*selector_tags.STANDARD, selector_tags.namespace_tag(world.meta.namespace)}
    tagless = {name for name, host in world.hosts.items() if host.pod.tags == created}
    assert (tagless, hidden_pods(world)) == (set(world.hosts), [])


def test_a_standard_label_with_another_value_is_no_tag() -> None:
    labels = {names.LABEL_CLUSTER: "demo", names.LABEL_INSTANCE: "demo", names.LABEL_APP: "shop"}
    assert selector_tags.tags_in(labels) == {names.LABEL_INSTANCE}
