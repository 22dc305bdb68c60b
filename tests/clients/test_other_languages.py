"""go-redis and phpredis, unmodified, on each topology, and where Sentinel's protocol leads them."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from devcluster.golang import build_module
from testbed.processes import WAIT_S_MAX
from testbed.utilities import program

WHERE = ["shards", "replicated", "sentinel"]
pytestmark = [pytest.mark.process, pytest.mark.parametrize("where", WHERE)]

PLACE = Path(__file__).resolve().parent


def run(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*map(str, command)], capture_output=True, text=True, timeout=WAIT_S_MAX)


def test_go_redis(words: list[str]) -> None:
    done = run(build_module(PLACE / "goredis"), *words)
    assert done.stdout == "go-redis works\n", done.stderr


def test_phpredis(words: list[str]) -> None:
    done = run(program("php"), PLACE / "phpredis.php", *words)
    assert done.stdout == "phpredis works\n", done.stdout + done.stderr
