"""`spec.network.stableAddresses`: an address that a client has learned keeps leading to the cluster."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from redoubt_operator.certificates.host_names import address_names
from redoubt_operator.model import names
from redoubt_operator.model.actions import CreatePod, Handover, MigrateSlots
from redoubt_operator.model.observation import Observation, Phase, Unknown
from tests.redoubt_operator.views import blockers, report
from tests.redoubt_operator.world import SMALL, World, running

STABLE = {"network": {"stableAddresses": True}}
VOLUMES = {"storage": {"size": "1Gi"}}
UPDATE = {"podTemplate": {"annotations": {"updated": "1"}}}


def services(world: World) -> dict[str, Any]:
    """Return the specs of the addresses by cluster IP."""
    found = (one for (kind, name), one in world.objects.items() if kind == "Service" and "-node-" in name)
    return {one["spec"]["clusterIP"]: one["spec"] for one in found}


def selected(world: World, service: dict[str, Any]) -> list[str]:
    shard, serial = (service["selector"].get(one) for one in (names.LABEL_SHARD, names.LABEL_SERIAL))
    return [
        name
        for name, host in world.hosts.items()
        if shard in (None, str(host.pod.shard)) and serial in (None, str(host.pod.serial))
    ]


def advertised(world: World) -> dict[str, str]:
    """Return the hosts by node ID, on which all servers must agree."""
    (value,) = {one.server.config["stable-addresses"] for one in world.hosts.values() if one.server}
    return dict(one.split("=") for one in value.split())


def assert_every_member_has_its_address(world: World) -> None:
    for name, host in world.hosts.items():
        service = services(world)[advertised(world)[host.server.node_id].partition(",")[0]]
        assert (selected(world, service), service["ports"][0]["targetPort"]) == ([name], 6379)


def assert_serves_or_redirects(world: World, service: dict[str, Any]) -> None:
    """Check that a Service leads somewhere, and not to a server that would answer with LOADING."""
    hosts = [world.hosts[name] for name in selected(world, service)]
    assert hosts
    if service.get("publishNotReadyAddresses"):
        assert [one.server and one.server.phase for one in hosts] == [Phase.ASSIGNED]


def converge_under_clients(world: World) -> None:
    """Converge, and check after each reconcile what a client with any earlier slot map would find."""
    learned = set(advertised(world).values())
    for _ in range(200):
        actions = world.reconcile().actions
        learned |= set(advertised(world).values())
        for ip in learned:
            assert_serves_or_redirects(world, services(world)[ip])
        for action in actions:
            if isinstance(action, Handover | MigrateSlots):
                assert action.to_node_id in advertised(world)
        if not actions and world.condition("Reconciling") == "False":
            return assert_every_member_has_its_address(world)
        world.step()
    raise AssertionError(world.status["message"])


def test_without_the_field_there_are_no_addresses() -> None:
    world = running()
    assert (services(world), advertised(world)) == ({}, {})
    assert "redirect-port" not in str(world.log)


def test_a_new_cluster_is_ready_only_with_its_addresses() -> None:
    world = World(SMALL | STABLE)
    for _ in range(30):
        if world.condition("Ready") != "True":
            world.step()
            world.reconcile()
    assert world.condition("Ready") == "True"
    assert_every_member_has_its_address(world)


@pytest.mark.parametrize("storage", [{}, VOLUMES], ids=["memory", "volumes"])
@pytest.mark.parametrize(
    ("shape", "count"),
    [({"update": {"surge": False}}, 6), ({"update": {"surge": True}}, 9), ({"replicasPerShard": 0}, 6)],
)
def test_rolling_updates_reuse_the_addresses(storage: Any, shape: Any, count: int) -> None:
    world = running(STABLE | storage | shape)
    for number in "12":
        world.edit(podTemplate={"annotations": {"updated": number}})
        converge_under_clients(world)
    assert len(services(world)) == count


def test_the_addresses_of_a_removed_shard_redirect_until_the_shard_returns() -> None:
    world = running(STABLE)
    for shards, vacant in ((2, 2), (3, 0)):
        world.edit(shards=shards)
        converge_under_clients(world)
        ports = sorted(one["ports"][0]["targetPort"] for one in services(world).values())
        assert ports == [6379] * (6 - vacant) + [6381] * vacant


def test_a_member_takes_no_address_until_it_knows_every_master() -> None:
    world = running(STABLE)
    old = {one.pod.uid for one in world.hosts.values()}
    stranger = world.master(1).server.node_id

    def observe() -> Observation:
        seen = World.observe(world)
        members = tuple(
            one
            if one.pod_uid in old or isinstance(one.nodes, Unknown)
            else replace(one, nodes=tuple(node for node in one.nodes if node.node_id != stranger))
            for one in seen.members
        )
        return replace(seen, members=members)

    world.observe = observe
    world.delete(
        next(
            name
            for name in world.hosts
            if name.startswith("demo-0") and world.hosts[name] is not world.master(0)
        )
    )
    for _ in range(30):
        world.reconcile()
        world.step()
    (new,) = (one.server for one in world.hosts.values() if one.pod.uid not in old)
    assert new.phase is Phase.ASSIGNED and new.node_id not in advertised(world)
    del world.observe
    converge_under_clients(world)


def test_masters_wake_with_their_addresses() -> None:
    world = running(STABLE | VOLUMES)
    masters = {world.master(shard).server.node_id for shard in range(3)}
    before = {entry for entry in advertised(world).items() if entry[0] in masters}
    for hibernate in (True, False):
        world.edit(hibernate=hibernate)
        for _ in range(20):
            world.reconcile()
            world.step()
            if not hibernate and any(one.server for one in world.hosts.values()):
                assert before <= advertised(world).items()
        assert bool(world.hosts) != hibernate
    assert_every_member_has_its_address(world)


def test_switching_on_and_off_restarts_nothing_and_keeps_the_services() -> None:
    world = running()
    world.log.clear()
    world.edit(**STABLE)
    for _ in range(3):
        world.reconcile()
    assert len(services(world)) == 6 and advertised(world) == {}, "kube-proxy may not know them yet"
    converge_under_clients(world)
    world.edit(network={})
    world.converge()
    assert advertised(world) == {}
    assert [one["ports"][0]["targetPort"] for one in services(world).values()] == [6381] * 6
    assert not any(isinstance(one, CreatePod) for one in world.log)


@pytest.mark.parametrize("obstacle", ["quota", "name", "image"])
def test_a_blocked_address_is_reported_and_delays_no_update(obstacle: str) -> None:
    world = World(SMALL)
    if obstacle == "image":
        world.unknown_directives = {"stable-addresses", "redirect-port"}
    world.converge()
    if obstacle == "quota":
        world.api_refuses["Service"] = "exceeded quota"
    if obstacle == "name":
        world.take_name("Service", "demo-node-0-1")
    before = {one.pod.uid for one in world.hosts.values()}
    world.edit(**STABLE, **UPDATE)
    for _ in range(80):
        world.reconcile()
        world.step()
    assert before.isdisjoint(one.pod.uid for one in world.hosts.values())
    assert world.condition("Ready") == "True" and blockers(world)


@pytest.mark.parametrize("text", ["", "[]", '{"serial": null}'])
def test_a_damaged_record_is_repaired(text: str) -> None:
    world = running(STABLE)
    world.objects["Service", "demo-node-0-0"]["metadata"]["annotations"][names.ANNOTATION_HOLDER] = text
    converge_under_clients(world)
    assert len(services(world)) == 6


def test_a_name_is_advertised_once_its_server_has_loaded_the_certificate() -> None:
    world = running({"tls": {"mode": "Required"}, "shards": 1})
    report(world, world.hosts, certificate="older")
    world.edit(**STABLE)
    world.converge()
    assert len(advertised(world)) == 2 and "svc" not in str(advertised(world))
    assert world.condition("Reconciling") == "True"
    for fingerprint in (world.certificates.secrets["demo-tls"].fingerprint, "before a renewal"):
        report(world, world.hosts, certificate=fingerprint)
        world.converge()
        hosts = {one.partition(",")[2] for one in advertised(world).values()}
        assert hosts == {"demo-node-0-0.default.svc", "demo-node-0-1.default.svc"}


def test_a_provided_certificate_without_the_names_is_reported() -> None:
    world = World(SMALL | STABLE | {"tls": {"mode": "Required", "certificateSecretName": "own"}})
    world.certificates.write("own", "company", world.now_s)
    world.converge()
    secrets = world.certificates.secrets
    secrets["demo-tls"] = replace(secrets["demo-tls"], fingerprint="loaded")
    report(world, world.hosts, certificate="loaded")
    world.converge()
    assert "does not cover demo-node-0-0.default.svc" in blockers(world)["NoStableAddress"]
    assert world.condition("Reconciling") == "False" and "svc" not in str(advertised(world))


def test_certified_names_allow_for_growth_and_fit_a_java_handshake() -> None:
    meta = World(SMALL).observe().meta
    assert address_names(meta, 0, 2, ()) == ()
    assert "demo-node-7-2.default.svc" in address_names(meta, 3, 2, ())
    assert len("..".join(address_names(meta, 500, 6, ()))) < 20_000


def test_the_client_service_follows_an_announced_switchover() -> None:
    world = running({"topology": "Replicated", "standalone": True, "replicasPerShard": 2})
    for announced, wanted in ((["demo-0-2"], "demo-0-2"), ([], world.master(0).pod.name)):
        report(world, announced, candidate=True)
        world.reconcile()
        assert selected(world, world.objects["Service", "demo"]["spec"]) == [wanted]
