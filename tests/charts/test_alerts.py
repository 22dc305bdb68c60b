"""Each alert fires when it is needed and stays silent when it is not, as promtool computes it.

A case is the series that Prometheus would have scraped, in promtool's notation (`0+1x9` counts up ten times),
and the minute at which one looks.
"""

from __future__ import annotations

import json
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from redoubt_operator.model.names import Key
from redoubt_operator.telemetry.metrics import Metrics
from testbed.utilities import program
from tests.charts.installation import OPERATOR_CHART, Json

ALERTS = {one["alert"]: one for one in yaml.safe_load((OPERATOR_CHART / "files" / "alerts.yaml").read_text())}
SHARD = 'namespace="shop",cluster="cache",shard="1"'
POD = f'{SHARD},pod="cache-1-0",role="replica"'

pytestmark = pytest.mark.process


@dataclass
class Case:
    """Series by name and labels, and whether the alert fires at this minute."""

    alert: str
    series: dict[str, str]
    minute: int
    fires: bool


SCRAPES = "redoubt_operator_scrapes_total"
OUTAGE = "redoubt_operator_last_outage_seconds"
OUTAGES = "redoubt_operator_outage_seconds_total"
ENDED = "redoubt_operator_last_outage_timestamp_seconds"
CLUSTER = 'namespace="shop",cluster="cache"'
LAG = f"redoubt_operator_archive_lag_seconds{{{CLUSTER}}}"
INTERVAL = f"redoubt_operator_archive_interval_seconds{{{CLUSTER}}}"
FAILED = f'redoubt_operator_backup_failed{{{CLUSTER},schedule="nightly"}}'
OVERDUE = f'redoubt_operator_backup_overdue_seconds{{{CLUSTER},schedule="nightly"}}'
BLOCKED = f'redoubt_operator_shard_durability{{{SHARD},state="Blocked"}}'
DEGRADED = BLOCKED.replace("Blocked", "Degraded")
FILLED = f'redoubt_pod_unevictable_memory_share{{{SHARD},pod="cache-1-1",role="master"}}'
NEAR_LIMIT = {
    f"redoubt_pod_memory_unreclaimable_bytes{{{POD}}}": "940x9",
    f"redoubt_pod_memory_limit_bytes{{{POD}}}": "1000x9",
}
REACHED = f"redoubt_pod_memory_limit_reached{{{POD}}}"
THROTTLED = f"redoubt_pod_writes_throttled_share{{{POD}}}"
CLIENTS = f"redoubt_pod_connected_clients{{{POD}}}"
CLIENTS_MAX = {f"redoubt_pod_max_clients{{{POD}}}": "1000x9"}
TOP_USER = {f'redoubt_pod_top_user_connections{{{POD},user="shop"}}': "600x9"}
USER_ALERT = "RedoubtUserExhaustsConnections"


def condition(type_, reason):
    return f'redoubt_operator_condition{{{CLUSTER},type="{type_}",reason="{reason}"}}'


UNSYNCED = condition("ReplicationHealthy", "ReplicasNotInSync")
ASLEEP = {condition("Ready", "Hibernated"): "0x20", UNSYNCED: "0x20"}


def site(role: str, link: str = "Up", lag_s: int = 0, is_applied: bool = True) -> dict[str, str]:
    """Return what the operator exports for a site whose status stays the same for 30 minutes."""
    held = {"Ready": True, "SitesLinked": link == "Up", "PrimarySiteApplied": is_applied}
    conditions = [{"type": type_, "status": str(is_true), "reason": "Any"} for type_, is_true in held.items()]
    return exported({"conditions": conditions, "sites": {"role": role, "link": link, "lagSeconds": lag_s}})


def exported(status: Json) -> dict[str, str]:
    metrics = Metrics()
    metrics.leader.set(1)
    metrics.set_status(Key("shop", "cache"), status)
    lines = [one for one in metrics.render().decode().splitlines() if one.startswith("redoubt_")]
    return {name: f"{value}x30" for name, value in map(str.split, lines)}


def link_state(state: str) -> str:
    return f'redoubt_operator_site_link{{{CLUSTER},link="{state}"}}'


def site_role(role: str) -> str:
    return f'redoubt_operator_site_role{{{CLUSTER},role="{role}"}}'


ANY = ".+"  # Matches the name of every alert.
MEMORY = f"redoubt_pod_memory_share{{{POD}}}"
FULL_CACHE = {MEMORY: "1.01x30", f"redoubt_pod_evicted_per_second{{{POD}}}": "0x30"}
RECONNECTING = {
    site_role("Standby"): "1x20",
    link_state("Down"): "1 stale " * 10,
    link_state("Syncing"): "stale 1 " * 10,
    f"redoubt_operator_site_lag_seconds{{{CLUSTER}}}": "60x20",
}
HIBERNATED = {condition("Ready", "Hibernated"): "0x30"}
QUIET_CASES = {
    "a healthy primary site": Case(ANY, site("Primary"), 25, False),
    "a healthy standby site of a full cache": Case(ANY, site("Standby", lag_s=10) | FULL_CACHE, 25, False),
    "a cluster without sites": Case(ANY, exported({}), 25, False),
    **{
        f"a hibernated site in the role {role}": Case(
            ANY, site(role, "Down", 600, False) | HIBERNATED, 25, False
        )
        for role in ("Primary", "Standby", "Promoting")
    },
}
CASES = {
    "a standby has no link": Case("RedoubtSiteLinkDown", site("Standby", "Down"), 3, True),
    "a standby gets a full sync": Case("RedoubtSiteLinkDown", site("Standby", "Syncing"), 9, False),
    "a primary has no link to lose": Case("RedoubtSiteLinkDown", site("Primary", "Down"), 9, False),
    "a link returns at once": Case("RedoubtSiteLinkDown", RECONNECTING, 9, False),
    "a standby stays behind": Case("RedoubtSiteLags", site("Standby", lag_s=30), 6, True),
    "a link never stays up": Case("RedoubtSiteLags", RECONNECTING, 9, True),
    "a lost link is one alert": Case("RedoubtSiteLags", site("Standby", "Down", 300), 9, False),
    "a primary has lost its standby": Case("RedoubtStandbyMissing", site("Primary", "Down"), 11, True),
    "a standby never completes a sync": Case(
        "RedoubtStandbyMissing",
        {site_role("Primary"): "1x20", link_state("Down"): "1x5 stale", link_state("Syncing"): "_x6 1x9"},
        11,
        True,
    ),
    "a standby needs no standby": Case("RedoubtStandbyMissing", site("Standby", "Down"), 11, False),
    "one site was edited": Case("RedoubtSiteSwitchoverPending", site("Primary", is_applied=False), 16, True),
    "the edits are ten minutes apart": Case(
        "RedoubtSiteSwitchoverPending", {condition("PrimarySiteApplied", "Any"): "0x10 1x9"}, 16, False
    ),
    "a promotion is stuck": Case("RedoubtNoPrimarySite", site("Promoting", "Down"), 2, True),
    "a scrape meets a switchover": Case(
        "RedoubtNoPrimarySite", {site_role("Promoting"): "1 stale"}, 1, False
    ),
    "a standby gets its first copy": Case(
        "RedoubtNotReady", {condition("Ready", "AwaitingPrimarySite"): "0x20"}, 15, False
    ),
    "a standby is smaller than its primary": Case(
        "RedoubtMemoryNearlyFull", site("Standby") | {MEMORY: "1.3x9"}, 7, True
    ),
    "a primary site is nearly full": Case("RedoubtMemoryNearlyFull", site("Primary") | FULL_CACHE, 7, True),
    "a replica is as full as its evicting master": Case(
        "RedoubtMemoryNearlyFull",
        FULL_CACHE | {f'redoubt_pod_evicted_per_second{{{SHARD},pod="cache-1-1",role="master"}}': "3x9"},
        7,
        False,
    ),
    "a cluster stays unready for changing reasons": Case(
        "RedoubtNotReady",
        {condition("Ready", "SlotsNotServed"): "0x5 stale", condition("Ready", "NotSeen"): "_x6 0x9"},
        11,
        True,
    ),
    "a hibernated cluster is not unready": Case("RedoubtNotReady", ASLEEP, 15, False),
    "a migration waits for its cutover": Case(
        "RedoubtNotReady", {condition("Ready", "Following"): "0x20"}, 15, False
    ),
    "the spec stays invalid": Case("RedoubtStalled", {condition("Stalled", "InvalidSpec"): "1x9"}, 6, True),
    "writes fail": Case("RedoubtWritesRefused", {condition("Writable", "OutOfMemory"): "0x9"}, 2, True),
    "writes succeed": Case("RedoubtWritesRefused", {condition("Writable", "Accepting"): "1x9"}, 2, False),
    "no master answers": Case("RedoubtWritesRefused", {condition("Writable", "NoMaster"): "0x9"}, 2, False),
    "a volume is kept": Case("RedoubtCopiesKept", {condition("CopiesKept", "Unresolved"): "1x70"}, 61, True),
    "a shard stays on one node": Case(
        "RedoubtMembersNotSpread", {condition("FaultTolerant", "SharedNode"): "0x130"}, 121, True
    ),
    "a node is drained for an hour": Case(
        "RedoubtMembersNotSpread", {condition("FaultTolerant", "SharedNode"): "0x130"}, 60, False
    ),
    "there is only one node": Case(
        "RedoubtMembersNotSpread", {condition("FaultTolerant", "SingleNode"): "0x130"}, 121, False
    ),
    "no copy is kept": Case("RedoubtCopiesKept", {condition("CopiesKept", "NoneKept"): "0x70"}, 61, False),
    "a standby is too small": Case(
        "RedoubtSiteSwitchoverWouldFail", {condition("SwitchoverReady", "TooLittleMemory"): "0x20"}, 16, True
    ),
    "a server has no checks": Case(
        "RedoubtSiteSwitchoverWouldFail", {condition("SwitchoverReady", "NotSeen"): "0x20"}, 16, False
    ),
    "nothing is stalled": Case("RedoubtStalled", {condition("Stalled", "NotBlocked"): "0x9"}, 6, False),
    "a replica stays away": Case("RedoubtReplicaMissing", {UNSYNCED: "0x9"}, 6, True),
    "a replica restarts": Case("RedoubtReplicaMissing", {UNSYNCED: "0x2 stale"}, 6, False),
    "a hibernated cluster lacks no replica": Case("RedoubtReplicaMissing", ASLEEP, 15, False),
    "connections pile up": Case("RedoubtConnectionsNearLimit", {CLIENTS: "950x9"} | CLIENTS_MAX, 3, True),
    "half of maxclients": Case("RedoubtConnectionsNearLimit", {CLIENTS: "500x9"} | CLIENTS_MAX, 3, False),
    "a user fills a server": Case(USER_ALERT, {CLIENTS: "950x9"} | TOP_USER | CLIENTS_MAX, 3, True),
    "the largest user leaves room": Case(USER_ALERT, {CLIENTS: "700x9"} | TOP_USER | CLIENTS_MAX, 3, False),
    "a shard stays blocked": Case("RedoubtWritesBlocked", {BLOCKED: "1x9"}, 3, True),
    "a shard was blocked during a failover": Case("RedoubtWritesBlocked", {BLOCKED: "1 stale"}, 2, False),
    "a shard stays degraded": Case("RedoubtDurabilityDegraded", {DEGRADED: "1x9"}, 3, True),
    "a blocked shard is not degraded": Case("RedoubtDurabilityDegraded", {BLOCKED: "1x9"}, 3, False),
    "no operator leads": Case(
        "RedoubtOperatorWithoutLeader", {'redoubt_operator_leader{pod="a"}': "0x9"}, 5, True
    ),
    "no operator is there": Case("RedoubtOperatorWithoutLeader", {"up": "1x9"}, 5, True),
    "one of two operators leads": Case(
        "RedoubtOperatorWithoutLeader",
        {'redoubt_operator_leader{pod="a"}': "0x9", 'redoubt_operator_leader{pod="b"}': "1x9"},
        5,
        False,
    ),
    "reconciliations fail from the first on": Case(
        "RedoubtReconcileFails", {'redoubt_operator_reconciles_total{result="failed"}': "0+1x20"}, 15, True
    ),
    "one reconciliation failed": Case(
        "RedoubtReconcileFails", {'redoubt_operator_reconciles_total{result="failed"}': "0 1x20"}, 15, False
    ),
    "all pods of a shard are dead, and their own series gone": Case(
        "RedoubtShardWithoutMaster",
        {f"redoubt_operator_shard_serving{{{SHARD}}}": "1 1 0x9", f"redoubt_pod_keys{{{POD}}}": "5 5"},
        5,
        True,
    ),
    "a failover within seconds": Case(
        "RedoubtShardWithoutMaster", {f"redoubt_operator_shard_serving{{{SHARD}}}": "1 0 1x9"}, 2, False
    ),
    "the first outage after a change of leader": Case(
        "RedoubtLongOutage", {f"{OUTAGE}{{{SHARD}}}": "_ _ 7x9", f"{ENDED}{{{SHARD}}}": "_ _ 100x9"}, 3, True
    ),
    "a long outage of yesterday": Case(
        "RedoubtLongOutage", {f"{OUTAGE}{{{SHARD}}}": "7x30", f"{ENDED}{{{SHARD}}}": "100x30"}, 20, False
    ),
    "a short outage": Case(
        "RedoubtLongOutage", {f"{OUTAGE}{{{SHARD}}}": "0.1x9", f"{ENDED}{{{SHARD}}}": "100x9"}, 3, False
    ),
    "a second without a master in each minute": Case(
        "RedoubtAvailabilityBurns", {f"{OUTAGES}{{{SHARD}}}": "0+1x70"}, 65, True
    ),
    "two failovers of half a second in an hour": Case(
        "RedoubtAvailabilityBurns", {f"{OUTAGES}{{{SHARD}}}": "0x20 0.5x20 1x30"}, 65, False
    ),
    "outages that ended half an hour ago": Case(
        "RedoubtAvailabilityBurns", {f"{OUTAGES}{{{SHARD}}}": "0+2x30 60x40"}, 65, False
    ),
    "a shard began anew without its data": Case(
        "RedoubtDataLost", {'redoubt_operator_data_lost{namespace="shop",cluster="cache"}': "0 1x9"}, 1, True
    ),
    "no loss is known": Case(
        "RedoubtDataLost", {'redoubt_operator_data_lost{namespace="shop",cluster="cache"}': "0x9"}, 1, False
    ),
    "memory is nearly full": Case(
        "RedoubtMemoryNearlyFull",
        {f"redoubt_pod_memory_share{{{POD}}}": "0.95x9", f"redoubt_pod_evicted_per_second{{{POD}}}": "0x9"},
        7,
        True,
    ),
    "memory will be full in five hours": Case("RedoubtMemoryFillingUp", {FILLED: "0.5+0.0014x60"}, 55, True),
    "memory will be full in days": Case("RedoubtMemoryFillingUp", {FILLED: "0.7+0.0001x60"}, 55, False),
    "a bulk load has ended": Case("RedoubtMemoryFillingUp", {FILLED: "0.2x30 0.7x30"}, 55, False),
    "a full cache evicts": Case(
        "RedoubtMemoryNearlyFull",
        {f"redoubt_pod_memory_share{{{POD}}}": "0.99x9", f"redoubt_pod_evicted_per_second{{{POD}}}": "3x9"},
        7,
        False,
    ),
    "the hard limit restricts clients": Case(
        "RedoubtMemoryLimitReached", NEAR_LIMIT | {REACHED: "1x9"}, 7, True
    ),
    "a server near its hard limit only compacts": Case(
        "RedoubtMemoryLimitReached", NEAR_LIMIT | {REACHED: "0x9"}, 7, False
    ),
    "one large query was refused": Case(
        "RedoubtMemoryLimitReached", NEAR_LIMIT | {REACHED: "0 1 1 0x9"}, 7, False
    ),
    "writes keep waiting for a replica": Case("RedoubtWritesThrottled", {THROTTLED: "0.5x9"}, 7, True),
    "writes waited during a full sync": Case("RedoubtWritesThrottled", {THROTTLED: "0.5 0.5 0x9"}, 7, False),
    "keys are evicted all the time": Case(
        "RedoubtEvicting", {f"redoubt_pod_evicted_per_second{{{POD}}}": "3x20"}, 17, True
    ),
    "keys were evicted for a moment": Case(
        "RedoubtEvicting", {f"redoubt_pod_evicted_per_second{{{POD}}}": "3 3 0x20"}, 17, False
    ),
    "evicted keys are read again": Case(
        "RedoubtEvictionsCostHits", {f"redoubt_pod_avoidable_miss_ratio{{{POD}}}": "0.2x20"}, 17, True
    ),
    "evicted keys are rarely read again": Case(
        "RedoubtEvictionsCostHits", {f"redoubt_pod_avoidable_miss_ratio{{{POD}}}": "0.02x20"}, 17, False
    ),
    "a replica lags": Case(
        "RedoubtReplicaLags", {f"redoubt_pod_replica_lag_bytes{{{POD}}}": "40000000x9"}, 4, True
    ),
    "a replica is near its master": Case(
        "RedoubtReplicaLags", {f"redoubt_pod_replica_lag_bytes{{{POD}}}": "4000x9"}, 4, False
    ),
    "a server cannot save": Case(
        "RedoubtPersistenceFails", {f"redoubt_pod_persistence_failing{{{POD}}}": "1x9"}, 4, True
    ),
    "a server saves": Case(
        "RedoubtPersistenceFails", {f"redoubt_pod_persistence_failing{{{POD}}}": "0x9"}, 4, False
    ),
    "writes are not archived": Case(
        "RedoubtNotArchived",
        {'redoubt_operator_archived{namespace="shop",cluster="cache"}': "1 0x20"},
        14,
        True,
    ),
    "an archive began with a new copy": Case(
        "RedoubtNotArchived",
        {'redoubt_operator_archived{namespace="shop",cluster="cache"}': "1 0x5 1x9"},
        9,
        False,
    ),
    "an archive stands still": Case("RedoubtArchiveLags", {LAG: "5+60x12", INTERVAL: "5x12"}, 8, True),
    "an archive catches up after two minutes": Case(
        "RedoubtArchiveLags", {LAG: "5 65 125 5x9", INTERVAL: "5x12"}, 8, False
    ),
    "an archive uploads once an hour, as configured": Case(
        "RedoubtArchiveLags", {LAG: "0+60x59", INTERVAL: "3600x59"}, 59, False
    ),
    "a backup failed": Case("RedoubtBackupFailed", {FAILED: "0 1x9"}, 1, True),
    "the next backup succeeded": Case("RedoubtBackupFailed", {FAILED: "1 1 0x9"}, 3, False),
    "no backup completes": Case("RedoubtBackupOverdue", {OVERDUE: "0+60x90"}, 80, True),
    "a backup takes fifty minutes": Case("RedoubtBackupOverdue", {OVERDUE: "0+60x50 0x40"}, 50, False),
    "a schedule is resumed after a week and its backup takes ten minutes": Case(
        "RedoubtBackupOverdue", {OVERDUE: "0 600000+60x10 0x9"}, 10, False
    ),
    "a watched namespace was deleted": Case(
        "RedoubtNamespaceNotServed", {'redoubt_operator_namespace_served{namespace="shop"}': "1 0x9"}, 8, True
    ),
    "a watched namespace was made anew at once": Case(
        "RedoubtNamespaceNotServed",
        {'redoubt_operator_namespace_served{namespace="shop"}': "1 0 1x9"},
        8,
        False,
    ),
    "half of the scrapes fail": Case(
        "RedoubtPodsNotScraped",
        {f'{SCRAPES}{{result="failed"}}': "0+60x20", f'{SCRAPES}{{result="done"}}': "0+60x20"},
        18,
        True,
    ),
    "no scrape ever succeeded": Case(
        "RedoubtPodsNotScraped",
        {f'{SCRAPES}{{result="failed"}}': "0+60x20", f'{SCRAPES}{{result="done"}}': "0x20"},
        18,
        True,
    ),
    "a tenth of the scrapes fails": Case(
        "RedoubtPodsNotScraped",
        {f'{SCRAPES}{{result="failed"}}': "0+6x20", f'{SCRAPES}{{result="done"}}': "0+54x20"},
        18,
        False,
    ),
}


def test_every_alert_has_a_case_that_fires_it_and_one_that_does_not() -> None:
    assert {(case.alert, case.fires) for case in CASES.values()} == {
        (alert, fires) for alert in ALERTS for fires in (True, False)
    }


def test_alerts_fire_when_needed_and_only_then(tmp_path: Path) -> None:
    rules = tmp_path / "rules.json"
    rules.write_text(json.dumps({"groups": [{"name": "redoubt", "rules": list(ALERTS.values())}]}))
    subprocess.run([program("promtool"), "check", "rules", rules], check=True, capture_output=True)
    tests = [
        {
            "name": title,
            "interval": "1m",
            "input_series": [{"series": name, "values": values} for name, values in case.series.items()],
            # A count of the alerts, since their texts are not what is tested here.
            "promql_expr_test": [
                {
                    "expr": f'count(ALERTS{{alertname=~"{case.alert}",alertstate="firing"}}) or vector(0)',
                    "eval_time": f"{case.minute}m",
                    "exp_samples": [{"labels": "{}", "value": int(case.fires)}],
                }
            ],
        }
        for title, case in (CASES | QUIET_CASES).items()
    ]
    script = tmp_path / "tests.json"
    script.write_text(json.dumps({"rule_files": [str(rules)], "evaluation_interval": "1m", "tests": tests}))
    judged = subprocess.run([program("promtool"), "test", "rules", script], capture_output=True, text=True)
    assert judged.returncode == 0, judged.stdout + judged.stderr
