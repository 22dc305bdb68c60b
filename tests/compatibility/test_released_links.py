"""The pages that released alerts, dashboards, hints and `--help` texts name still exist.

Installed releases keep printing these paths. When such a page moves, leave a signpost like docs/cli.md at its
path instead of changing this file. Add the new paths and alerts of each release.
"""

from __future__ import annotations

import re

import pytest

from tests.test_pages import PAGES, anchors, is_signpost, links
from tests.test_tidy import ROOT, tracked

# Each path is listed under the first release that prints it.
PRINTED = {
    "8f977e9": ["cli.md"],
    "e5de73c": ["alerts.md", "operator.md"],
    "9e8ae098": [
        "how-to/tls.md",
        "reference/cli.md",
        "reference/configuration.md",
        "troubleshooting/alerts.md",
    ],
    "8f9ceaa5": ["how-to/share-a-cluster.md"],
    "f43a8b27": ["how-to/stable-addresses.md"],
}
ALERTS_UNTIL_E5DE73C = """
OperatorWithoutLeader ReconcileFails ShardWithoutMaster LongOutage AvailabilityBurns DataLost NotArchived
MemoryNearlyFull Evicting ReplicaLags PersistenceFails NamespaceNotServed PodsNotScraped
"""
LATER_ALERTS = """
WritesBlocked DurabilityDegraded ArchiveLags BackupFailed BackupOverdue NotReady Stalled ReplicaMissing
SiteLinkDown SiteLags StandbyMissing SiteSwitchoverPending NoPrimarySite MemoryLimitReached
ConnectionsNearLimit UserExhaustsConnections WritesThrottled CopiesKept WritesRefused SiteSwitchoverWouldFail
EvictionsCostHits
"""
RUNBOOKS = {
    "alerts.md": ALERTS_UNTIL_E5DE73C,
    "troubleshooting/alerts.md": ALERTS_UNTIL_E5DE73C + LATER_ALERTS,
}
MENTION = re.compile(r"(?<![\w/])(docs/[\w/-]+\.md)(?:#([\w-]+))?")


@pytest.mark.parametrize("release", PRINTED)
def test_the_pages_that_a_release_prints_exist(release: str) -> None:
    assert [page for page in PRINTED[release] if not (ROOT / "docs" / page).exists()] == []


@pytest.mark.parametrize("page", RUNBOOKS)
def test_the_runbook_url_of_each_released_alert_has_its_section(page: str) -> None:
    wanted = {f"redoubt{alert.lower()}" for alert in RUNBOOKS[page].split()}
    assert wanted - anchors(ROOT / "docs" / page) == set()


def test_the_current_code_and_manual_name_only_current_pages() -> None:
    shipped = ("charts", "manifests", "operator", "server", "systemd")
    texts = [(ROOT / path).read_text(errors="replace") for path in tracked("") if path.parts[0] in shipped]
    named = {(ROOT / page, anchor) for text in texts for page, anchor in MENTION.findall(text)}
    assert (ROOT / "docs/how-to/tls.md", "") in named
    named |= {link for page in PAGES for link in links(page) if link[0].suffix == ".md"}
    outdated = [
        f"{page}#{anchor}"
        for page, anchor in sorted(named)
        if not page.exists() or is_signpost(page) or (anchor and anchor not in anchors(page))
    ]
    assert outdated == []
