"""The cases of the parity check: a workload, its data, the way to send it, and how full the servers are.

`check.py` and `command.py` run the fixed cases, and draw further cases with a seed.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from random import Random
from typing import Final

from campaigns.memory.parity.sources import OVERHEAD_BYTES, Kind, Source
from campaigns.memory.parity.workloads import Match, Workload

# Building a value takes longer than most workloads, so several workloads share a value.
CASES_PER_SOURCE: Final = 6
# The CPU time of a case follows the number of elements. Only longer elements reach the largest sizes.
ELEMENTS_MAX: Final = 300_000
# At this level, a server without an eviction policy refuses every write that adds data.
OVERFULL: Final = 1.02


class Form(StrEnum):
    """How a workload is sent. A transaction or script always ends with another write."""

    ALONE = "alone"
    MULTI = "multi"
    MULTI_AFTER_WRITE = "multi-after-write"
    SCRIPT = "script"
    SCRIPT_AFTER_WRITE = "script-after-write"


@dataclass(frozen=True, slots=True)
class Case:
    """`level` is the share of maxmemory in use. With `restarts`, the data must also survive a restart."""

    workload: Workload
    source: Source
    form: Form
    level: float
    is_cache: bool = False
    restarts: bool = False

    @property
    def is_script(self) -> bool:
        return self.form in (Form.SCRIPT, Form.SCRIPT_AFTER_WRITE)

    def __str__(self) -> str:
        policy = "cache" if self.is_cache else "noeviction"
        return f"{self.workload.template} ({self.source}, {self.form}, {self.level:.0%} full, {policy})"


@dataclass(frozen=True, slots=True)
class Choices:
    """The values from which `draw` chooses. `share` is the size of a value as a share of maxmemory."""

    form: Sequence[Form] = (Form.ALONE, *Form)
    element_bytes: Sequence[int] = (10, 36, 100, 1000, 20_000, 1_000_000)
    share: Sequence[float] = (0.005, 0.05, 0.1, 0.15, 0.2, 0.3, 0.4, 0.5)
    level: Sequence[float] = (0.0, 0.7, 0.8, 0.9, 0.95, 1.0, OVERFULL)
    is_skewed: Sequence[bool] = (False, False, True)
    is_cache: Sequence[bool] = (False, True)


def draw(
    workloads: Sequence[Workload], choices: Choices, maxmemory_bytes: int, random: Random
) -> Iterator[Case]:
    """Yield one case for each workload, in random order."""
    remaining = random.sample(workloads, len(workloads))
    while remaining:
        kind = remaining[0].kind
        element_bytes = 20_000 if kind is Kind.STRING else random.choice(choices.element_bytes)
        count = int(random.choice(choices.share) * maxmemory_bytes) // (element_bytes + OVERHEAD_BYTES)
        source = Source(
            kind, min(max(count, 2), ELEMENTS_MAX), element_bytes, random.choice(choices.is_skewed)
        )
        group = [workload for workload in remaining if workload.kind is kind][:CASES_PER_SOURCE]
        for workload in sorted(group, key=lambda workload: not workload.is_read_only):
            remaining.remove(workload)
            form = random.choice(choices.form)
            if form is Form.ALONE and len(workload.commands) > 1:
                form = Form.MULTI  # Separate commands can be refused separately.
            yield Case(workload, source, form, random.choice(choices.level), random.choice(choices.is_cache))


def _fixed(
    template: str, source: Source, level: float, form: Form = Form.ALONE, match: Match = Match.EXACT
) -> Case:
    return Case(Workload(source.kind, template, match), source, form, level, is_cache=level == 1)


_EVENTS: Final = Source(Kind.LIST, 300_000, 100)
_NOTHING: Final = Source(Kind.STRING, 1, 10)
# Common patterns of applications, with sizes that are demanding under a limit of 256Mi. Redoubt must
# complete these cases whatever the peak of Redis is.
FIXED_CASES: Final = {
    "cache-at-rest": _fixed("GET $first", _NOTHING, 1),
    "drain-list": _fixed("LRANGE $first 0 -1; DEL $first", _EVENTS, 0.9, Form.MULTI),
    "read-list": _fixed("LRANGE $first 0 -1", _EVENTS, 0.95),
    "read-long-list": _fixed("LRANGE $first 0 -1", Source(Kind.LIST, 50_000, 1000), 0.95),
    "read-hash": _fixed("HGETALL $first", Source(Kind.HASH, 200_000, 100), 0.95, match=Match.UNORDERED),
    "dump-list": _fixed("DUMP $first", Source(Kind.LIST, 16_000, 1000), 0.95, match=Match.SUCCESS),
    "restore-field-ttls": _fixed(
        "RESTORE $result 0 $dump", Source(Kind.EXPIRING_HASH, 300_000, 36), 0.8, Form.MULTI
    ),
    "decode-json": _fixed("EVAL $decode 3 $first $before $after", Source(Kind.JSON_TEXT, 87_000, 34), 0.95),
    "union": _fixed("ZUNIONSTORE $result 2 $first $second", Source(Kind.SORTED_SET, 200_000, 36), 0.7),
    "full-intersection": _fixed(
        "ZINTERSTORE $result 2 $first $first", Source(Kind.SORTED_SET, 180_000, 100), 0.95
    ),
    "many-sets": _fixed("SET $each", Source(Kind.KEYS, 40_000, 1000), 1, Form.MULTI),
    "many-arguments": _fixed("MSETEX $batch $entries KEEPTTL", Source(Kind.KEYS, 300_000, 36), 0.95),
    "many-locations": _fixed("GEOADD $first $entries", Source(Kind.GEO, 300_000, 36), 1),
    "long-members": _fixed("ZRANGESTORE $result $first 0 -1", Source(Kind.SORTED_SET, 140_000, 200), 1),
    "large-set": _fixed("SET $result $text", Source(Kind.STRING, 1000, 20_000), 1),
    "replace-string": _fixed("SET $first x GET", Source(Kind.STRING, 2400, 20_000), 0.8, Form.SCRIPT),
    "lua-table": _fixed("EVAL $records 0 100000", _NOTHING, 1),
    "skewed-backlog": _fixed(
        "XREADGROUP GROUP group reader STREAMS $first >", Source(Kind.STREAM, 2000, 100, is_skewed=True), 0
    ),
    "delete-keys": _fixed("DEL $names", Source(Kind.KEYS, 600_000, 36), OVERFULL),
    "clear-cache": _fixed("DEL $names", Source(Kind.KEYS, 600_000, 46), OVERFULL),
    "delete-fields": _fixed("HDEL $first $names", Source(Kind.HASH, 600_000, 36), OVERFULL),
    "delete-members": _fixed("ZREM $first $names", Source(Kind.SORTED_SET, 300_000, 100), OVERFULL),
    "acknowledge-all": _fixed(
        "XACKDEL $first group IDS $batch $names", Source(Kind.PENDING_STREAM, 300_000, 100), OVERFULL
    ),
    "save-string": Case(
        Workload(Kind.STRING, "SAVE"), Source(Kind.STRING, 120, 1 << 20), Form.ALONE, 0.86, restarts=True
    ),
}
