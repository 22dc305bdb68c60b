"""The limits of users reach every member and redis.conf, within the policy, and stop no older server."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from redoubt.config import file
from redoubt.config.config import Config
from redoubt_operator.model.user_limits import DIRECTIVE, LimitValues
from redoubt_operator.model.user_requests import UserDecision
from redoubt_operator.plan.manifests.objects import CONFIG_FILE
from redoubt_operator.plan.status.requested_user_status import requested_user_status
from redoubt_operator.resource.user_limits import BANDWIDTH_PATTERN, CPU_PATTERN, Limits, granted_limits
from tests.redoubt_operator.plan.auth.test_requested_users import NAME, SHOP, request
from tests.redoubt_operator.world import World, running

GREEDY = replace(SHOP, limits=LimitValues(connections=900, bandwidth=50 << 20))
POLICY = {"defaultLimits": {"cpu": "250m", "connections": 10}, "maxLimits": {"connections": 200, "cpu": 1}}
GRANTED = f"{NAME} connections=200,cpu=250m,bandwidth=52428800"


def in_effect(world: World) -> set[str | None]:
    return {one.config.get(DIRECTIVE) for one in world.plane.running()}


def in_file(world: World) -> str:
    """Return the limits with which a real server starts."""
    (text,) = [one["data"][CONFIG_FILE] for one in world.objects.values() if one["kind"] == "ConfigMap"]
    config = Config(lambda _: "\n".join(line for line in text.splitlines() if line.startswith(DIRECTIVE)))
    file.load(config, ["redis.conf"])
    return config.show(DIRECTIVE)


def decision(world: World) -> UserDecision:
    report = world.reconcile().users
    assert report is not None
    return report.decisions[NAME]


def test_a_user_gets_the_defaults_and_no_more_than_the_maximums_without_a_restart() -> None:
    world = running({"shards": 1, "userPolicy": POLICY})
    pods = [one.node_id for one in world.plane.running()]
    assert request(world, GREEDY) == ["Applied"]
    assert (in_effect(world), in_file(world)) == ({GRANTED}, GRANTED)
    status = requested_user_status({"metadata": {}}, decision(world), 0.0)
    assert status["limits"] == {"connections": 200, "cpu": "250m", "bandwidth": "50Mi"}
    assert "maxLimits has lowered" in status["message"]

    world.plane.running()[0].config[DIRECTIVE] = ""
    assert decision(world).reason == "Pending"
    request(world, is_complete=False)  # as after a restart of the operator
    assert (in_effect(world), in_file(world)) == ({GRANTED}, GRANTED)
    request(world)
    assert (in_effect(world), in_file(world)) == ({""}, "")
    assert [one.node_id for one in world.plane.running()] == pods


@pytest.mark.parametrize("name", ["app", "a\"b\\c'd#", "größe"])
def test_a_server_reads_the_limits_of_any_name_from_the_file(name: str) -> None:
    world = running({"shards": 1})
    limits = {"commandsPerSecond": 5, "bandwidth": "999999999999Gi"}
    world.edit(users=[{"name": name, "passwordSecretName": "app", "limits": limits}])
    world.reconcile()
    assert in_effect(world) == {in_file(world)} == {f"{name} commands=5,bandwidth=1000000000000"}


def test_an_older_server_keeps_running_and_the_cluster_says_that_no_limit_applies() -> None:
    world = running({"shards": 1})
    world.unknown_directives.add(DIRECTIVE)
    for server in world.plane.running():
        del server.config[DIRECTIVE]
    assert request(world, GREEDY) == ["Applied"]
    assert "too old" in decision(world).message
    world.edit(userPolicy=POLICY)
    world.reconcile()
    assert [one["reason"] for one in world.status["blockers"]] == ["LimitsUnsupported"]
    assert (in_effect(world), in_file(world)) == ({None}, "")


def test_a_rolling_update_to_an_older_image_completes() -> None:
    world = running({"shards": 1})
    request(world, GREEDY)
    world.unknown_directives.add(DIRECTIVE)
    world.edit(image="redoubt-server:older")
    request(world, GREEDY)
    assert (in_effect(world), in_file(world)) == ({None}, "")


def test_no_request_escapes_a_maximum() -> None:
    maximum = Limits(connections=5, cpu="100m")
    assert granted_limits(LimitValues(), Limits(cpu="2"), maximum) == LimitValues(connections=5, cpu=100)
    assert granted_limits(LimitValues(connections=4), Limits(connections=1), maximum).connections == 4


COUNTS = st.none() | st.integers() | st.integers(10**12 - 1, 1 << 64)
QUANTITIES = st.one_of(
    st.none(),
    st.from_regex(CPU_PATTERN),
    st.from_regex(BANDWIDTH_PATTERN),
    st.sampled_from(["0", "-1", "1n", "1e999", "8Ei", "many"]),
)
ANY_LIMITS = st.builds(Limits, COUNTS, COUNTS, QUANTITIES, QUANTITIES)


@given(ANY_LIMITS, ANY_LIMITS, ANY_LIMITS)
@example(Limits(commands_per_second=99999999999999999, bandwidth="1000000Gi"), Limits(), Limits())
def test_a_server_accepts_the_limits_of_any_resource(own: Limits, default: Limits, maximum: Limits) -> None:
    for values in (own.values, granted_limits(own.values, default, maximum)):
        words = ["shop", values.text] if values.text else [""]
        config = Config()
        config.assign([(DIRECTIVE, words)])
        assert config.show(DIRECTIVE) == " ".join(words)
