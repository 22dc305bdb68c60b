"""The operator's metrics follow `status.sites` and the conditions of sites."""

from __future__ import annotations

from typing import Any

from redoubt_operator.model.names import Key
from redoubt_operator.telemetry.metrics import Metrics

CLUSTER = 'cluster="cache",namespace="shop"'


def exported(metrics: Metrics, **status: Any) -> list[str]:
    metrics.set_status(Key("shop", "cache"), status)
    lines = metrics.render().decode().splitlines()
    return [one.removeprefix("redoubt_operator_") for one in lines if 'cluster="cache"' in one]


def test_a_new_status_replaces_the_series() -> None:
    metrics = Metrics()
    assert exported(metrics, sites={"role": "Standby", "link": "Up", "lagSeconds": 0}) == [
        f'site_role{{{CLUSTER},role="Standby"}} 1.0',
        'site_link{cluster="cache",link="Up",namespace="shop"} 1.0',
        f"site_lag_seconds{{{CLUSTER}}} 0.0",
    ]
    assert exported(metrics, sites={"role": "Primary"}) == [f'site_role{{{CLUSTER},role="Primary"}} 1.0']
    assert exported(metrics) == []


def test_both_conditions_are_exported() -> None:
    conditions = [
        {"type": "SitesLinked", "status": "True", "reason": "Linked"},
        {"type": "PrimarySiteApplied", "status": "False", "reason": "SwitchoverPending"},
    ]
    assert exported(Metrics(), conditions=conditions) == [
        f'condition{{{CLUSTER},reason="Linked",type="SitesLinked"}} 1.0',
        f'condition{{{CLUSTER},reason="SwitchoverPending",type="PrimarySiteApplied"}} 0.0',
    ]
