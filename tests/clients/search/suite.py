"""Describes a library's tests for `tests.clients.search_suites`."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

STANDALONE: Final = "standalone"
SHARDED: Final = "sharded"
STANDALONE_PORT: Final = 6379
SHARD_PORTS: Final = (7000, 7001, 7002)
# What the stand-in for sentence-transformers needs.
EMBEDDING_PACKAGES: Final = ("huggingface-hub", "numpy", "onnxruntime", "tokenizers<0.23")


@dataclass(frozen=True)
class Run:
    """One call of pytest. `fixtures` replaces the values of fixtures, such as those that start containers."""

    topology: str
    arguments: tuple[str, ...]
    fixtures: dict[str, str | None] = field(default_factory=dict)
    environment: dict[str, str] = field(default_factory=dict)
    port: int = STANDALONE_PORT


@dataclass(frozen=True)
class Suite:
    """The runs of one library.

    pytest starts in the source distribution `source`, or else in this directory. `left_out` maps a reason to
    the files and the test IDs that cannot run here. These tests do not count.
    """

    packages: tuple[str, ...]
    runs: tuple[Run, ...]
    source: str | None = None
    left_out: dict[str, tuple[str, ...]] = field(default_factory=dict)
    # False if the suite skips only the tests that are meant for other Redis versions.
    counts_skipped_tests: bool = True


def ids_in(place: str, *names: str) -> tuple[str, ...]:
    """Return the IDs of tests in a file or a class. As in pytest, an ID also selects longer names."""
    return tuple(f"{place}::test_{name}" for name in names)


def runs_on_both_topologies(file_name: str) -> tuple[Run, ...]:
    """Return the runs of a test file in this directory, which reads the variables SUITE_*."""
    return tuple(
        Run(
            topology,
            ("--asyncio-mode=auto", file_name),
            environment={"SUITE_TOPOLOGY": topology, "SUITE_URL": f"redis://localhost:{port}"},
        )
        for topology, port in ((STANDALONE, STANDALONE_PORT), (SHARDED, SHARD_PORTS[1]))
    )
