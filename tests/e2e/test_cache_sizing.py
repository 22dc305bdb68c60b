"""The guide "Size a cache": a cache grows to its target, ignores a scan and shrinks with its working set."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest
import redis
from playwright.sync_api import sync_playwright

from devcluster.deployment import TIMEOUT_S, Deployment
from testbed import utilities
from tests.e2e.conftest import create
from tests.e2e.console_access import console_page
from tests.e2e.guide_commands import commands_by_section, run_as_printed

pytestmark = pytest.mark.cluster

# A Pod of 128Mi holds about 1,000 values, and a Pod of 192Mi about 2,100.
VALUE = Random(1).randbytes(50_000)
LARGE_WORKING_SET = 2200
SMALL_WORKING_SET = 100
WINDOW_S = 3
DELAY_S = 2


class Application:
    """A look-aside client that follows the master."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.next_key: Callable[[], int] = lambda: 0
        self.info: dict = {}

    def use(self, working_set: int) -> None:
        random = Random(working_set)
        self.next_key = lambda: random.randrange(working_set)

    def read(self) -> None:
        try:
            with self.deployment.client(self.deployment.master_of(0)["status"]["podIP"]) as client:
                keys, pipeline = [self.next_key() for _ in range(200)], client.pipeline(transaction=False)
                for key in keys:
                    pipeline.strlen(key)
                for key, length in zip(keys, pipeline.execute(), strict=True):
                    if not length:
                        client.set(key, VALUE)
                self.info = client.info("cache", "server")
        except (
            redis.ConnectionError,
            redis.exceptions.MovedError,
            redis.exceptions.ClusterDownError,
            LookupError,
        ):
            self.info = {}  # A rolling update is replacing the master.

    def run_until(self, condition: Callable[[], object], what: str) -> None:
        self.deployment.wait_until(lambda: self.read() or condition(), TIMEOUT_S, what)

    def settle(self, memory: str, low: int, high: int) -> None:
        """Run until the status has a size and a hit ratio, and the operator could have taken another step."""

        def is_reached() -> bool:
            status = self.deployment.resource()["status"]
            assert status["autoscaling"]["memory"] in ("128Mi", "192Mi"), status["autoscaling"]
            cache = status["cache"]
            is_shown = cache.get("memory") == memory and low <= cache["hitRatioPercent"] <= high
            return is_shown and self.info.get("hit_ratio_estimate") == "settled"

        self.run_until(is_reached, f"the hit ratio with {memory} is between {low}% and {high}%")
        until_s = self.info["uptime_in_seconds"] + WINDOW_S + DELAY_S
        self.run_until(lambda: self.info.get("uptime_in_seconds", 0) > until_s, "another window has passed")


def wait_for_estimate(deployment, commands):
    """The plugin prints the status, which follows the servers only after the operator's next scrape."""
    line = re.compile(r"Cache: +The hit ratio is \d+%\. It would be \d+% with 256Mi")
    deployment.wait_until(
        lambda: line.search(run_as_printed(deployment, commands)), TIMEOUT_S, "the status has the estimate"
    )


def check_console(deployment: Deployment, application: Application) -> None:
    with console_page(deployment) as url, sync_playwright() as playwright:
        page = playwright.chromium.launch(
            executable_path=utilities.browser(), args=["--no-sandbox"]
        ).new_page()
        page.goto(url)
        current = page.locator(".curve .current")
        application.run_until(
            lambda: "192Mi" in "".join(current.all_text_contents()), "the console draws the curve"
        )
        page.get_by_text("Latency, slow log and memory").click()
        application.run_until(
            page.get_by_role("rowheader", name="session:").count, "the console lists prefixes"
        )


def test_a_cache_follows_its_target(deployment: Deployment) -> None:
    sections = commands_by_section("size-a-cache.md")
    report, policy, estimate, causes, prefixes, recommend, apply = sections.values()
    create(
        deployment,
        shards=1,
        resources={"requests": {"cpu": "50m", "memory": "64Mi"}, "limits": {"memory": "128Mi"}},
        config={"hit-ratio-window": str(WINDOW_S)},
        monitor={"intervalSeconds": 1},
        autoscaling={
            "mode": "Recommend",
            "memory": {"min": "128Mi", "max": "128Mi"},
            "scaleDownDelay": f"{DELAY_S}s",
        },
    )
    run_as_printed(deployment, policy)
    deployment.wait_until(lambda: deployment.status("cache"), TIMEOUT_S, "the status describes the cache")
    assert "no hit ratio estimate yet" in deployment.status("cache")["message"]

    application = Application(deployment)
    application.run_until(lambda: application.info.get("hit_ratio_estimate") != "off", "the policy applies")
    application.use(LARGE_WORKING_SET)
    for _ in range(35):
        application.read()
    application.run_until(
        lambda: application.info.get("hit_ratio_at_200_percent", 0) > 0.9, "the cache is warm"
    )
    with ThreadPoolExecutor(1) as pool:  # Without traffic, the short window would lose its estimate.
        shown = pool.submit(wait_for_estimate, deployment, estimate)
        application.run_until(shown.done, "the plugin shows the estimate")
        shown.result()
        commands = pool.submit(run_as_printed, deployment, causes + report + prefixes + recommend)
        application.run_until(commands.done, "the commands have run")
    assert re.search(r"keys use \S+ on 1 of 1 shards", commands.result())
    assert re.search(r"misses_evicted:[1-9]", commands.result())
    application.run_until(
        lambda: "192Mi" in deployment.status("autoscaling").get("message", ""), "there is advice"
    )
    assert deployment.status("autoscaling")["memory"] == "128Mi"

    run_as_printed(deployment, apply)
    application.settle("192Mi", 80, 100)
    check_console(deployment, application)

    application.next_key = itertools.count(LARGE_WORKING_SET).__next__
    application.settle("192Mi", 0, 3)

    application.use(SMALL_WORKING_SET)
    application.settle("128Mi", 95, 100)
    deployment.wait_ready()
    assert {pod["spec"]["containers"][0]["resources"]["limits"]["memory"] for pod in deployment.pods()} == {
        "128Mi"
    }
    selector = f"--field-selector=reason=Autoscaled,involvedObject.name={deployment.name}"
    events = deployment.platform.kubectl("get", "events", "-n", deployment.namespace, selector)
    assert sorted(re.findall(r"of (\w+) to 1 shard of (\w+)", events)) == [
        ("128Mi", "192Mi"),
        ("192Mi", "128Mi"),
    ]
