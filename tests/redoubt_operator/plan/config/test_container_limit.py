"""A server that knows `memory-limit` gets its container's limit, and replication buffers to match."""

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import SetConfig
from redoubt_operator.plan.config.directive_values import is_applied
from tests.redoubt_operator.plan.network.test_stable_addresses import report
from tests.redoubt_operator.views import pod_uids
from tests.redoubt_operator.world import World, running

MIB = 2**20
OUTPUT = "client-output-buffer-limit"


def values(world, name):
    return {host.server.config[name] for host in world.hosts.values()}


def limited(memory, **fields):
    return running({"resources": {"limits": {"memory": memory}}, **fields})


@pytest.mark.parametrize(
    ("memory", "limit_mib", "backlog_mib", "output_mib"),
    [("64Mi", 64, 1, 256), ("256Mi", 256, 10, 256), ("4Gi", 4096, 194, 973)],
)
def test_the_buffers_follow_the_limit(memory, limit_mib, backlog_mib, output_mib):
    world = limited(memory)
    assert values(world, "memory-limit") == values(world, "lua-memory-limit") == {str(limit_mib * MIB)}
    assert values(world, "repl-backlog-size") == {str(backlog_mib * MIB)}
    assert values(world, OUTPUT) == {f"replica {output_mib * MIB} 0 0"}
    written = world.objects["ConfigMap", "demo-config"]["data"]["redoubt.conf"]
    assert not [name for name in ("memory-limit", "repl-backlog-size", OUTPUT) if name in written]


def test_an_older_server_keeps_its_defaults():
    world = World({"resources": {"limits": {"memory": "4Gi"}}})
    world.unknown_directives = {"memory-limit"}
    world.converge()
    assert [one for one in world.log if isinstance(one, SetConfig)] == []
    assert world.condition("ConfigApplied") == "True"


def test_the_limit_follows_each_container_in_both_directions():
    """The spec has no limit here. A LimitRange sets one, and a resize by someone else changes it."""
    world = running({"resources": {}})
    assert values(world, "memory-limit") == {""}
    pods = pod_uids(world)
    for limit in (512 * MIB, 1024 * MIB, 256 * MIB):
        for host in world.hosts.values():
            host.pod = replace(host.pod, memory_limit_bytes=limit)
        world.converge()
        assert values(world, "memory-limit") == {str(limit)}
    assert (values(world, "repl-backlog-size"), pod_uids(world)) == ({str(10 * MIB)}, pods)


def test_the_spec_wins_until_its_directives_are_removed():
    own = {"repl-backlog-size": "3mb", "memory-limit": "900mb", OUTPUT: "slave 1gb 0 0"}
    world = limited("1Gi")
    world.edit(config=own)
    world.converge()
    assert {name: values(world, name) for name in own} == {name: {value} for name, value in own.items()}
    world.edit(config={}, resources={"limits": {"memory": "4Gi"}})
    world.converge()
    assert values(world, "repl-backlog-size") == {str(194 * MIB)}
    assert values(world, "memory-limit") == {str(4096 * MIB)}
    assert "originalDirectives" not in world.status


def test_a_limit_for_other_clients_leaves_the_replica_class_to_the_operator():
    world = limited("4Gi", config={OUTPUT: "pubsub 1mb 0 0"})
    (reported,) = values(world, OUTPUT)
    assert is_applied(OUTPUT, f"pubsub 1mb 0 0 replica {973 * MIB} 0 0", reported)
    assert world.condition("ConfigApplied") == "True"


EPHEMERAL = {"resources": {"limits": {"memory": "4Gi", "ephemeral-storage": "1Gi"}}}
DIVERGED = "diverged-file-max-size"


def test_the_diverged_files_of_an_empty_dir_stay_within_its_storage_limit():
    world, sizes = running(EPHEMERAL), []
    for kept in range(10):
        report(world, world.hosts, diverged_files=",".join(f"diverged-{one}.rdb" for one in range(kept)))
        world.converge()
        sizes += map(int, values(world, DIVERGED))
    assert sizes[:3] == [512 * MIB, 128 * MIB, 64 * MIB] and sum(sizes) < 768 * MIB


@pytest.mark.parametrize(
    "spec",
    [
        {"resources": {"limits": {"memory": "4Gi"}}},
        {**EPHEMERAL, "storage": {"size": "8Gi"}},
        {**EPHEMERAL, "config": {"diverged-size-max": "2gb"}},
    ],
)
def test_other_servers_keep_their_limit_for_diverged_files(spec):
    assert values(running(spec), DIVERGED) == {""}
