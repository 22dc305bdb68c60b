"""Collect the profiles of all masters, and print the report.

The profiles come through `kubectl exec`, as the session of `connect` does. Key names therefore reach only a
caller who could read the data anyway, and never pass through the operator.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import re
import sys
from collections.abc import Callable, Sequence
from typing import Final

from rich.console import Console

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.clusters import read_cluster
from redoubt_operator.kubectl.login import Login, find_login, is_default_disabled
from redoubt_operator.kubectl.memory.findings import findings_of
from redoubt_operator.kubectl.memory.page import memory_page
from redoubt_operator.kubectl.memory.profile import Profile, read_profile
from redoubt_operator.kubectl.memory.report import build_report
from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.kubectl.passthrough import CLIENT, READ_PASSWORD, kubectl
from redoubt_operator.kubectl.terminal import print_lines, width_of

# This many keys give a standard error of about half a percentage point.
SAMPLES: Final = 15_000
SHARD_SAMPLES_MIN: Final = 2000
SHARDS_AT_ONCE: Final = 12  # Each takes a kubectl process.
PROGRESS_S: Final = 0.25
POD_NAME: Final = re.compile(r"[a-z0-9][a-z0-9.-]*")


async def show_memory(kube: Kube, namespace: str, options: argparse.Namespace, console: Console) -> None:
    """Print the report. Raises Refused, also after printing a report that lacks a shard."""
    manifest = await read_cluster(kube, namespace, options.name)
    profiles = [_profile(shard) for shard in (manifest.get("status") or {}).get("shards") or ()]
    if not profiles:
        raise Refused(f"{options.name} has no running shard. Run `kubectl redoubt why {options.name}`")
    login = await _login(kube, manifest, options.user)
    script = CLIENT if login is None else CLIENT.replace(READ_PASSWORD, "cat")
    client = ["sh", "-c", script, "redoubt-cli", *(("--user", login.user) if login else ())]
    start = [*kubectl(options), "exec", "-i", "-n", namespace, "-c", "server"]
    password = login.password if login else ""
    report = await collect_report(profiles, lambda one: [*start, one.pod, "--", *client], options, password)
    if options.output:
        console.out(json.dumps(report, indent=2))
    else:
        print_lines(console, memory_page(report, width_of(console)))
    if report["errors"]:
        missing = ", ".join(f"shard {one['shard']}" for one in report["errors"])
        raise Refused(f"the report is incomplete for {missing}")


async def collect_report(
    profiles: Sequence[Profile],
    client: Callable[[Profile], list[str]],
    options: argparse.Namespace,
    password: str = "",
) -> Json:
    """Read the shards in parallel. `client` returns the command line of redoubt-cli for a shard."""
    words = ["--memory-profile", str(max(SAMPLES // len(profiles), SHARD_SAMPLES_MIN))]
    hot_s = options.duration if options.hot_keys else 0
    words += ["--memory-hot-seconds", str(hot_s)]
    turns = asyncio.Semaphore(SHARDS_AT_ONCE)

    async def read(profile: Profile) -> None:
        async with turns:
            await read_profile(profile, [*client(profile), *words], password, options.timeout + hot_s)

    async with asyncio.TaskGroup() as tasks:
        progress = tasks.create_task(_show_progress(profiles))
        await asyncio.gather(*(read(one) for one in profiles if not one.error))
        progress.cancel()
    report = build_report(profiles, options.top)
    return {"cluster": options.name, "findings": findings_of(report), **report}


def _profile(shard: Json) -> Profile:
    members = sorted(shard.get("members") or (), key=lambda one: one.get("state") != "Serving")
    pod = next((str(one["pod"]) for one in members if one.get("role") == "master"), "")
    if not POD_NAME.fullmatch(pod):
        return Profile(shard["shard"], "", error="The shard has no master. Run kubectl redoubt why.")
    return Profile(shard["shard"], pod)


async def _login(kube: Kube, manifest: Json, user: str | None) -> Login | None:
    login = await find_login(kube, manifest, ["--user", user] if user else [])
    if login is None and user not in (None, "default"):
        raise Refused(f"spec.users has no user {user} with a password")
    if login is None and is_default_disabled(manifest):
        raise Refused("the default user is disabled. Pass --user with a user that may read all keys")
    return login


async def _show_progress(profiles: Sequence[Profile]) -> None:
    """Keep one line on a terminal up to date until cancelled. Scripts get only errors on standard error."""
    if not sys.stderr.isatty():
        return
    erase = "\r\x1b[K"
    try:
        while True:
            await asyncio.sleep(PROGRESS_S)
            examined, keys = sum(one.examined for one in profiles), sum(one.key_count for one in profiles)
            done = sum(one.is_complete or bool(one.error) for one in profiles)
            line = f"Examined {examined:,} of {keys:,} keys. {done} of {len(profiles)} shards are done."
            sys.stderr.write(f"{erase}{line}")
            sys.stderr.flush()
    finally:
        sys.stderr.write(erase)
        sys.stderr.flush()
