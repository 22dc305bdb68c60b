"""Measure the console's load time with 100 shards, and take the screenshot for the README.

    python -m bench.console [--screenshot docs/images/console.png]

The operator's own code serves a synthetic status, because 300 real servers do not fit on one machine. The
time runs from navigation with an empty cache to the first frame that shows every member.

The screenshot shows a devcluster under load that has just failed over and is adding a fourth shard. Both
parts need Chromium.
"""

from __future__ import annotations

import argparse
import asyncio
import shutil
import statistics
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

from kubernetes.aio.client import Configuration
from playwright.async_api import async_playwright
from playwright.sync_api import sync_playwright

from bench.support.platforms import platform
from bench.support.report import add_renamed
from devcluster.deployment import THREE_SHARDS, Deployment
from devcluster.workloads.dataset import Dataset
from redoubt_operator.console.server import ConsoleServer
from redoubt_operator.console.state import ConsoleState
from redoubt_operator.kube.client import Kube
from redoubt_operator.model.names import Key
from redoubt_operator.model.observation import ClusterMeta, HostNode, Observation
from redoubt_operator.model.sample import Sample
from redoubt_operator.telemetry.metrics import PodSample

SHARDS: Final = 100
REPLICAS: Final = 2
NODES: Final = 20
LOADS: Final = 5
# Resolves to the milliseconds from navigation to the first frame that shows every member.
WATCH: Final = """
window.shownMs = new Promise((show) => new MutationObserver((_, observer) => {
  if (document.querySelectorAll(".ring .member").length < MEMBERS) return;
  observer.disconnect();
  requestAnimationFrame(() => setTimeout(() => show(performance.now())));
}).observe(document, { childList: true, subtree: true }));
"""
ADDRESS: Final = "127.0.0.1"
PORT: Final = 8081
KEYS: Final = 300_000
SIZE: Final[Any] = {"width": 1280, "height": 720}
TIMEOUT_MS: Final = 60_000


def browser_options() -> dict[str, Any]:
    """Return the launch options for Chromium. It shows only our own pages, so it needs no sandbox."""
    program = shutil.which("chromium") or shutil.which("google-chrome")
    if program is None:
        sys.exit("Missing: Chromium\nGet it:  apt-get install chromium")
    return {"executable_path": program, "args": ["--no-sandbox"]}


def large_status() -> dict[str, Any]:
    """Return the status of a cluster with a hundred shards."""
    rows = []
    for shard in range(SHARDS):
        first, end = shard * 16384 // SHARDS, (shard + 1) * 16384 // SHARDS
        members = [
            {
                "pod": f"large-{shard}-{serial}",
                "role": "replica" if serial else "master",
                "state": "InSync" if serial else "Serving",
                "node": f"node-{(shard + serial) % NODES}",
                "restarts": 0,
            }
            for serial in range(1 + REPLICAS)
        ]
        rows.append({"shard": shard, "state": "Serving", "slots": f"{first}-{end - 1}", "members": members})
    return {"phase": "Running", "slots": 16384, "members": f"{SHARDS}/{SHARDS * REPLICAS}", "shards": rows}


async def time_large() -> list[float]:
    """Load the page for 100 shards several times, and return each duration in seconds."""
    kube, key = Kube(Configuration()), Key("default", "large")
    site = ConsoleServer(ConsoleState(), kube, lambda: "")
    nodes = tuple(HostNode(f"node-{number}", zone=f"zone-{number % 3}") for number in range(NODES))
    meta = ClusterMeta(key.namespace, key.name, "uid", 1)
    seen = Observation(meta, 1, (), (), (), (), (), None, nodes, (), {})
    site.state.on_observed(key, seen, large_status())
    sample = Sample(time.time(), 500_000_000, 1_000_000_000, keys=100_000, commands_per_s=1000.0)
    site.state.set_samples(
        PodSample(key, shard, f"large-{shard}-{serial}", "", sample)
        for shard in range(SHARDS)
        for serial in range(1 + REPLICAS)
    )
    runner = await site.start(ADDRESS, PORT)
    times = []
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(**browser_options())
        for _ in range(LOADS):
            page = await browser.new_page(viewport=SIZE)
            await page.add_init_script(WATCH.replace("MEMBERS", str(SHARDS * (1 + REPLICAS))))
            await page.goto(f"http://{ADDRESS}:{PORT}")
            times.append(await page.evaluate("() => window.shownMs") / 1000)
            await page.close()
        await browser.close()
    await runner.cleanup()
    await kube.close()
    return times


def take_screenshot(path: Path) -> None:
    """Kill a master, add a shard, and take the screenshot during slot migration."""
    with ExitStack() as resources:
        deployment = Deployment(platform(resources), "demo")
        deployment.apply(**THREE_SHARDS)
        deployment.wait_ready()
        deployment.wait_synced()
        Dataset(KEYS, 100, "picture").write(deployment.cluster_client())
        playwright = resources.enter_context(sync_playwright())
        browser = playwright.chromium.launch(**browser_options())
        page = browser.new_page(viewport=SIZE, device_scale_factor=1.5)
        page.goto(deployment.console())
        deployment.platform.faults.kill("demo-0-0")
        page.locator(".ring .member.bad").first.wait_for(state="attached", timeout=TIMEOUT_MS)
        deployment.wait_ready()
        with deployment.writer(1):
            deployment.apply(**THREE_SHARDS | {"shards": 4})
            page.locator(".moving").first.wait_for(state="attached", timeout=TIMEOUT_MS)
            page.screenshot(path=path)
        browser.close()


def main() -> int:
    """Print the load time, and take the screenshot if requested."""
    parser = argparse.ArgumentParser(description="Measure the console's load time with 100 shards.")
    renamed = parser.add_argument(
        "--screenshot",
        dest="picture",
        metavar="PATH",
        type=Path,
        help="Also write a screenshot to this file.",
    )
    add_renamed(parser, "--picture", renamed)
    options = parser.parse_args()
    times = asyncio.run(time_large())
    print(f"{SHARDS} shards rendered after {statistics.median(times):.2f} s (median of {len(times)})")
    if options.picture is not None:
        take_screenshot(options.picture)
        print(f"{options.picture}: {options.picture.stat().st_size // 1024} KiB")
    return 0


if __name__ == "__main__":
    sys.exit(main())
