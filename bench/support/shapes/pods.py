"""Starts the Pods of the capacity benchmarks, fills them with a shape, and loads RDB files into them.

The Pods have the Replicated topology. Redis and Valkey then run without cluster mode, and no server has a
table for each slot. No replica is attached, because only Redis and Valkey count the backlog in maxmemory.
"""

from __future__ import annotations

import argparse
import re
import shlex
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from bench.support.servers import BUILDS, NEWEST_REDIS
from bench.support.shapes.catalog import SHAPES
from bench.support.shapes.shape import Shape
from redoubt.resp.replies import ErrorReply
from testbed.pods.client import Violation, decode, has_error
from testbed.pods.member import Member
from testbed.pods.profile import NO_FAILURE_DETECTION, PodProfile, pod_profile
from testbed.pods.shard import serve_all_slots
from testbed.processes import anonymous_bytes

OURS: Final = "compiled"
PEERS: Final = (NEWEST_REDIS, "valkey-9")
LIMIT_BYTES: Final = 256 << 20
RDB_FILE: Final = "dump.rdb"


class Filling(NamedTuple):
    """The keys or elements that a server has accepted, and the growth of its anonymous memory."""

    items: int
    resident_bytes: int


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--shape", default="", help="Run the shapes that match this regular expression.")
    parser.add_argument("--server", default=BUILDS[OURS], help="Command that starts Redoubt.")


def chosen_shapes(options: argparse.Namespace) -> list[Shape]:
    shapes = [shape for shape in SHAPES if re.search(options.shape, shape.name)]
    if not shapes:
        raise SystemExit(f"No shape matches {options.shape!r}. See bench/support/shapes/catalog.py.")
    return shapes


def profiles_of(server: str, overrides: Mapping[str, str]) -> dict[str, PodProfile]:
    """Return the same Pod for each server. The Pod loads an RDB file, and saves only on request."""
    directives = {"save": "", "appendonly": "no", **NO_FAILURE_DETECTION, **overrides}
    ours = pod_profile(
        "replicated", shlex.split(server), LIMIT_BYTES, directives, persistence={"mode": "rdb"}
    )
    return {name: ours.for_reference(name) for name in PEERS} | {OURS: ours}


@contextmanager
def running(profile: PodProfile, file: Path | None = None) -> Iterator[Member]:
    """Run a master, which starts from a copy of `file`."""
    with Member("server-0", profile) as member:
        if file is not None:
            member.data.mkdir()
            shutil.copy(file, member.data / RDB_FILE)
        member.start()
        if file is None:
            serve_all_slots(member)
        yield member


def fill(members: Mapping[str, Member], shape: Shape) -> dict[str, Filling]:
    """Send the same items to all servers, until each server refuses a write."""
    before = {name: anonymous_bytes(member.process.pid) for name, member in members.items()}
    full: dict[str, Filling] = {}
    accepted = 0
    for pipeline, count in shape.pipelines():
        for name, member in members.items():
            if name not in full and is_refused(member.client.exchange(pipeline)):
                full[name] = Filling(accepted, anonymous_bytes(member.process.pid) - before[name])
        if len(full) == len(members):
            break
        accepted = count
    return full


def is_refused(raw: bytes) -> bool:
    errors = [one.text for one in decode(raw) if isinstance(one, ErrorReply)] if has_error(raw) else []
    if errors and not errors[0].startswith(b"OOM"):
        raise Violation(f"a command of the shape failed: {errors[0].decode()}")
    return bool(errors)


def key_count(member: Member) -> int:
    return int(member.client.info("keyspace")["db0"].split(",")[0].removeprefix("keys="))
