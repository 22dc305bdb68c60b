"""Phases in which the dataset grows in large steps: scripts, oversized commands and vector sets.

A server compares its dataset with maxmemory only between commands, so one step can pass the hard limit.
"""

from __future__ import annotations

from contextlib import closing, suppress
from typing import Final

from campaigns.memory.checks import no_evictions
from campaigns.memory.phases.clients import check_limit_error, read_at_once
from campaigns.memory.round import LEVELS, ROOMY_LEVELS, Round
from campaigns.memory.values import POOL, VARIANTS, Strings, Vectors
from redoubt.resp.replies import ErrorReply
from testbed.pods.client import Word, encode

# A script has 200,000 SETs at a limit of 1Gi.
LIMIT_BYTES_PER_SET: Final = (1 << 30) // 200_000
STRING_BYTES_MAX: Final = 500 << 20
# A larger filter is refused for its size, whatever the memory limit.
BLOOM_CAPACITY_MAX: Final = 350_000_000
SCRATCH: Final = "{scratch}"

# This script writes version 1 of a range of `Strings`, as `variant_of` defines that version.
BATCH_SCRIPT: Final = f"""
local size = tonumber(ARGV[4])
for index = tonumber(ARGV[2]), tonumber(ARGV[3]) do
  local variant = (index * 31 + 7) % {VARIANTS}
  redis.call('SET', ARGV[1] .. ':' .. index, string.sub(ARGV[5], variant + 1, variant + size))
end
"""
HOARDING_SCRIPT: Final = """
local hoard = {}
for index = 1, tonumber(ARGV[1]) do hoard[index] = string.rep('x', 1000) .. index end
return #hoard
"""
FLOODING_SCRIPT: Final = """
for index = 1, tonumber(ARGV[1]) do redis.call('HSET', KEYS[1], index, ARGV[2]) end
"""


def scripts(round: Round) -> None:
    """Fill the server with a batch job of large scripts, and run scripts that need twice the limit."""
    data, master = round.data, round.shard.master
    data.make_room(0.4)
    data.is_roomy = False
    series = data.new_series(Strings, round.random.choice((20, 100, 200)))
    count = round.profile.limit_bytes // LIMIT_BYTES_PER_SET
    pool = POOL[: VARIANTS + series.kind.size_bytes]
    # The job stops while another script still fits, because a script that fails is partly applied.
    growth = 0.0
    while (before := master.fullness()) + growth < ROOMY_LEVELS[-1]:
        indexes = series.extend(count)
        arguments = (series.kind.name, indexes[0], indexes[-1], series.kind.size_bytes, pool)
        master.client.must("EVAL", BATCH_SCRIPT, 0, *arguments)
        series.versions[-count:] = b"\x01" * count
        data.acknowledged += count
        growth = max(growth, master.fullness() - before)
    kilobytes = 2 * round.profile.limit_bytes // 1000
    with no_evictions(data):
        for member in round.shard.members:
            read_at_once(round.shard, member, [encode("EVAL_RO", HOARDING_SCRIPT, 0, kilobytes)])
    _try_write(round, "EVAL", FLOODING_SCRIPT, 1, SCRATCH, kilobytes // 4, POOL[:4000])


def large_writes(round: Round) -> None:
    """Send single commands that would each take a nearly full server beyond the limit."""
    size_bytes = min(round.profile.limit_bytes * 3 // 5, STRING_BYTES_MAX)
    strings = b"[%b]" % b",".join([b'"a"'] * 1000)
    writes: list[list[tuple[Word, ...]]] = [
        [("SETRANGE", SCRATCH, size_bytes, "x")],
        [("SETBIT", SCRATCH, 8 * size_bytes, 1)],
        [("SET", SCRATCH, bytes(size_bytes))],
        [("BF.RESERVE", SCRATCH, "0.01", min(size_bytes, BLOOM_CAPACITY_MAX))],
        [
            ("JSON.SET", SCRATCH, "$", strings),
            ("JSON.STRAPPEND", SCRATCH, "$[*]", _quoted(size_bytes // 1000)),
        ],
        [("SETRANGE", SCRATCH, size_bytes // 6, "x"), ("COPY", SCRATCH, SCRATCH + "copy")],
    ]
    for commands in round.random.sample(writes, len(writes)):
        round.fill(ROOMY_LEVELS)
        for words in commands[:-1]:
            _try_write(round, *words, keeps=True)
        _try_write(round, *commands[-1])


def vectors(round: Round) -> None:
    """Fill the server with one vector set, and replace half of the vectors."""
    data = round.data
    data.make_room(0.1)
    series = data.new_series(Vectors, 4 * round.random.choice((1536, 3072)))
    data.fill(round.random.choice(LEVELS), [series])
    for _ in range(0, len(series.versions) // 2, series.batch_entries):
        data.overwrite(series)


def _try_write(round: Round, *words: Word, keeps: bool = False) -> None:
    """Send a write that may fail for the limit. Delete its keys once the replica has applied the write."""
    master = round.shard.master
    # The server may close the connection of a client whose command does not fit.
    with closing(master.connect()) as client, suppress(ConnectionError):
        reply = client.ask(*words)
        if isinstance(reply, ErrorReply) and b"exist" not in reply.text:
            check_limit_error(master, str(words[0]), reply.text)
    if not keeps:
        round.shard.wait_for_replica()
        master.client.must("DEL", SCRATCH, SCRATCH + "copy")


def _quoted(size_bytes: int) -> bytes:
    return b'"%b"' % POOL[:size_bytes]
