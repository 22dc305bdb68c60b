"""A Pod on the model of a kernel with 64 KiB pages, which some distributions use on arm64."""

from __future__ import annotations

import tempfile
from pathlib import Path

from testbed.pods.member import Member
from testbed.pods.profile import pod_profile
from testbed.pods.shard import serve_all_slots
from tests.platforms.models import modeled_command
from tests.platforms.scenarios import fill


def check() -> None:
    """After a dataset of small values, as many large values must fit as on a new server."""
    with tempfile.TemporaryDirectory() as directory:
        command = modeled_command("large_pages", Path(directory))
        with Member("server", pod_profile(command=command, overrides={"huge-pages": "no"})) as member:
            member.start()
            serve_all_slots(member)
            counts = []
            for value_bytes in (4000, 400, 4000):
                counts.append(fill(member.client, value_bytes))
                member.client.must("FLUSHALL", "SYNC")
                member.client.must("MEMORY", "PURGE")
            print(f"Values of 4,000 bytes: {counts[0]:,} on a new server, {counts[2]:,} after small values")
            assert counts[2] > 0.95 * counts[0]
