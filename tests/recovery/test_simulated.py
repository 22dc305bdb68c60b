"""A short run of the recovery checker on the fake clock. `make proof` runs 500 seeds.

Twelve consecutive seeds cover every combination of topology and persistence.
"""

from __future__ import annotations

import pytest

from tests.effort import effort
from tests.recovery.scenario import Scenario
from tests.recovery.simulated import SimulatedMachine

EVERYWHERE = {"RDB", "full sync", "replica's files", "failover"}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(effort(test=12, proof=36)))
def test_every_route_recovers_the_model(seed: int) -> None:
    scenario = Scenario(seed, SimulatedMachine(seed), print)
    special = {
        "standalone": {scenario.persistence.upper()},
        "cluster": {"slot migration", "hibernation"},
        "replicated": {"hibernation"},
    }
    assert set(scenario.run()) == EVERYWHERE | special[scenario.topology]


@pytest.mark.slow
def test_a_migration_that_missed_every_write_pause_loses_nothing_when_retried() -> None:
    machine, lines = SimulatedMachine(1), []

    def log(line: str) -> None:
        lines.append(line.strip())
        if "too short" in line:
            machine.world.delays_ms.clear()

    scenario = Scenario(1, machine, log)
    scenario.migration_attempts = 2
    machine.world.delays_ms[frozenset(master.host for master in scenario.deployment.masters())] = 30
    assert set(scenario.run([scenario.reshard, scenario.hibernate])) >= {"slot migration", "hibernation"}
    assert lines.count("the write pause was too short") == 1
