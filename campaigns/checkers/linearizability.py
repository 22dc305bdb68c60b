"""Check that a history of register operations is linearizable.

The Go program in porcupine/ searches for an order in which every read returns the latest write. No such order
exists after a lost write, a stale read or the return of an overwritten value.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from campaigns.workloads.registers import Operation
from devcluster.golang import build_module


@dataclass(frozen=True, slots=True)
class Finding:
    """A key whose history is not linearizable, or whose check timed out."""

    key: str
    verdict: str
    placed: tuple[str, ...]
    left: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.key} ({self.verdict}): after {'; '.join(self.placed)} comes {'; '.join(self.left)}"


def unanswered(history: Iterable[Operation]) -> dict[str, set[str | None]]:
    """Return the values of unanswered writes by key. These writes can still be applied."""
    values: dict[str, set[str | None]] = {}
    for one in history:
        if one.writes and one.returned_ns is None:
            values.setdefault(one.key, set()).add(one.value)
    return values


def resolve_unanswered(history: Iterable[Operation]) -> list[Operation]:
    """Resolve unanswered writes, so that the checker does not have to try both outcomes.

    A write whose value was read took effect before that read returned. A write that no client read is
    dropped.
    """
    operations = list(history)
    seen: dict[str, int] = {}
    for one in operations:
        if not one.writes and one.value is not None and one.returned_ns is not None:
            seen[one.value] = min(seen.get(one.value, one.returned_ns), one.returned_ns)
    kept = []
    for one in operations:
        if one.returned_ns is not None:
            kept.append(one)
        elif one.value in seen:
            kept.append(replace(one, returned_ns=max(seen[one.value], one.called_ns)))
    return kept


def check_linearizability(history: Iterable[Operation], visualizations: Path | None = None) -> list[Finding]:
    """Return the keys whose history is not linearizable. Write an HTML view of each to `visualizations`."""
    names = {"called_ns": "call", "returned_ns": "return"}
    rows = (
        {names.get(name, name): value for name, value in asdict(one).items()}
        for one in resolve_unanswered(history)
    )
    return run_porcupine(rows, visualizations)


def run_porcupine(rows: Iterable[Mapping[str, object]], visualizations: Path | None = None) -> list[Finding]:
    """Check operations that have the fields of the Go program's `operation`."""
    program = build_module(Path(__file__).with_name("porcupine"))
    lines = map(json.dumps, rows)
    words = [str(program), *([str(visualizations)] if visualizations else [])]
    done = subprocess.run(words, input="\n".join(lines), capture_output=True, text=True, check=True)
    found = [json.loads(line) for line in done.stdout.splitlines()]
    return [Finding(one["key"], one["verdict"], tuple(one["placed"]), tuple(one["left"])) for one in found]
