"""The console's page in a real browser, for states that a devcluster cannot hold for long."""

from __future__ import annotations

import asyncio
import time
from typing import Any

import pytest
from playwright.async_api import Locator, Page, async_playwright, expect

from redoubt.reports import metrics
from redoubt_operator.console.member_details import FAMILIES, read_metrics
from redoubt_operator.console.prefix_usage import read_prefixes
from redoubt_operator.console.server import ConsoleServer
from redoubt_operator.console.state import ConsoleState
from redoubt_operator.model.names import Key
from redoubt_operator.model.observation import ClusterMeta, Observation
from redoubt_operator.model.user_requests import UserReason
from redoubt_operator.plan.core.jobs import Phase
from testbed import utilities
from tests.redoubt.harness import Harness
from tests.redoubt_operator.fake_api import FakeApi, serve
from tests.redoubt_operator.related_resources import backup, put_all, user

pytestmark = pytest.mark.slow
TIMEOUT_MS = 120_000
KEY = Key("shop", "cache")
SEEN = Observation(ClusterMeta(*KEY, "uid", 1), 1, (), (), (), (), (), None, (), (), {})
MEMBERS = [
    {"pod": "cache-0-0", "role": "master", "state": "Serving"},
    {"pod": "cache-0-1", "role": "replica", "state": "Busy"},
    {"pod": "cache-0-2", "role": "replica", "state": "InSync", "indexedPercent": 0},
]
INVALID: dict[str, Any] = {
    "phase": "Invalid",
    "conditions": [
        {"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"},
        {"type": "Stalled", "status": "True", "reason": "InvalidSpec", "message": "spec.shards: wrong"},
    ],
    "shards": [{"shard": 0, "slots": "0-16383", "state": "ClusterDown", "members": MEMBERS}],
}


def answer(page: Page, title: str) -> Locator:
    return page.locator(".answers div", has=page.locator("dt", has_text=title)).locator("dd")


async def shows(found: Locator, text: str | list[str]) -> None:
    await expect(found).to_contain_text(text, timeout=TIMEOUT_MS)


async def check_page(page: Page, state: ConsoleState) -> None:
    await shows(answer(page, "Spec"), "The last valid spec stays in effect.")
    await shows(answer(page, "Health"), "Ready for")
    await shows(answer(page, "Replication"), "1 of 2 replicas in sync, 1 blocked by a script")
    await shows(answer(page, "Search indexes"), "cache-0-2 at 0%")
    await shows(answer(page, "Backups").locator("li.bad"), "StoreFull: <b>No space.</b>")
    await shows(answer(page, "RedoubtUsers"), "1 of 2 ready.")
    members = page.get_by_role("region", name="Members")
    await shows(members.locator(".bad .state"), ["ClusterDown", "Busy"])
    await shows(members.locator(".coming .state"), "InSync, indexing 0 %")

    await page.get_by_text("RedoubtUsers (2)").click()
    state.on_observed(KEY, SEEN, INVALID)  # Without the blocker, the cluster has no valid spec at all.
    await shows(answer(page, "Health"), "Unknown until the spec is corrected")
    await shows(answer(page, "Blockers"), "spec.shards: wrong")
    # The update has not closed the table.
    await shows(page.get_by_role("region", name="RedoubtUsers").locator(".state"), ["RulesRefused", "Ready"])


class BusyMember:
    """The details of a real server, which gets one second of reads between two queries."""

    def __init__(self) -> None:
        self.server = Harness(
            "--key-prefixes", "web:", "--maxmemory", "9mb", "--maxmemory-policy", "allkeys-lru"
        )
        self.client = self.server.connect()
        self.client.ask("MSET", "web:secret", "x" * 3 * 2**20, "secret", "x" * 2**20)
        self.seconds = 0

    async def collect(self, _: Key) -> dict[str, Any]:
        self.client.ask("MGET", *["web:absent"] * 10)
        self.client.ask("EXISTS", *["web:secret"] * 30)
        self.server.advance(1000)
        self.seconds += 1
        text = "".join(metrics.render(self.server.node.state, set(FAMILIES)))
        member = read_metrics(text) | {"prefixes": read_prefixes(text), "at": self.seconds}
        return {"cache-0-0": member | {"isMaster": True}, "cache-0-1": member | {"isMaster": False}}


async def check_prefixes(page: Page) -> None:
    await page.get_by_text("Latency, slow log and memory").click()
    row = page.get_by_role("table", name="Usage by key prefix").get_by_role("row").filter(has_text="web:")
    cells = ["75 %", "3.0 MiB", "1", "75 %", "60", "0", "0", "20", "0", "0"]
    await expect(row.locator("td")).to_have_text(cells, timeout=TIMEOUT_MS)
    assert "secret" not in await page.content()


def test_the_page_is_never_greener_than_the_status_and_shows_prefixes() -> None:
    async def scenario() -> list[object]:
        api = FakeApi()
        failed = backup("first", time.time(), Phase.FAILED, reason="StoreFull", message="<b>No space.</b>")
        put_all(api, failed, user("bank/app"), user("shop/app", UserReason.RULES_REFUSED), user("other/app"))
        errors: list[object] = []
        async with serve(api) as kube, async_playwright() as playwright:
            site = ConsoleServer(ConsoleState(), kube, lambda: "")
            site.details = BusyMember()
            site.namespaces = lambda: ("bank", "shop")
            blocker = {"reason": "InvalidSpec", "evidence": "spec.shards: wrong"}
            site.state.on_observed(KEY, SEEN, INVALID | {"blockers": [blocker]})
            runner = await site.start("127.0.0.1", 0)
            browser = await playwright.chromium.launch(
                executable_path=utilities.browser(), args=["--no-sandbox"]
            )
            try:
                page = await browser.new_page()
                page.set_default_timeout(TIMEOUT_MS)
                page.on("pageerror", errors.append)
                await page.goto(f"http://127.0.0.1:{runner.addresses[0][1]}/#shop/cache")
                await check_page(page, site.state)
                await check_prefixes(page)
            finally:
                await browser.close()
                await runner.cleanup()
        return errors

    assert asyncio.run(scenario()) == []
