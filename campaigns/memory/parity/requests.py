"""Turn a case of the parity check into the bytes that both servers receive.

A word of a workload that begins with `$` is a placeholder for a key, a number or a batch of arguments.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from campaigns.memory.parity.cases import Case, Form
from campaigns.memory.parity.sources import AFTER, BEFORE, KEYS, Source
from testbed.pods.client import Word, encode

# Lua unpacks at most 8,000 arguments, and an entry has up to three.
SCRIPT_BATCH_MAX: Final = 2500
DECODE_SCRIPT: Final = """
redis.call('INCR', KEYS[2])
local rows = cjson.decode(redis.call('GET', KEYS[1]))
redis.call('INCR', KEYS[3])
return #rows"""
RECORDS_SCRIPT: Final = """
local rows = {}
for i = 1, tonumber(ARGV[1]) do rows[i] = {id = i, name = 'user' .. i} end
return #rows"""


def request_of(case: Case, dump: Callable[[], bytes]) -> bytes:
    """Encode a case. `dump` returns the DUMP payload of the first key."""
    batch = min(case.source.count // 2, SCRIPT_BATCH_MAX) if case.is_script else case.source.count // 2
    calls: list[list[Word]] = []
    if case.form in (Form.MULTI_AFTER_WRITE, Form.SCRIPT_AFTER_WRITE):
        calls.append(["INCR", BEFORE])
    for template in case.workload.template.split(";"):
        calls += _calls(template.split(), case.source, batch, dump)
    if case.is_script:
        return _script([*calls, ["INCR", AFTER]])
    if case.form is not Form.ALONE:
        calls = [["MULTI"], *calls, ["INCR", AFTER], ["EXEC"]]
    return b"".join([encode(*call) for call in calls])


def _calls(words: list[str], source: Source, batch: int, dump: Callable[[], bytes]) -> list[list[Word]]:
    """Replace the placeholders. A batch names existing elements, or adds new elements."""
    count, size_bytes = source.count, source.count * source.element_bytes
    new = range(count, count + batch)
    if words[-1] == "$each":
        return [[*words[:-1], *source.entries(range(index, index + 1))] for index in new]
    small: dict[str, Word] = {
        "$count": count, "$half": count // 2, "$minus": -count, "$batch": batch, "$bytes": size_bytes,
        "$bits": 8 * size_bytes, "$decode": DECODE_SCRIPT, "$records": RECORDS_SCRIPT,
        **{key.decode().replace("{p}", "$"): key for key in KEYS},
    }  # fmt: skip
    large: dict[str, Callable[[], list[bytes]]] = {
        "$name": lambda: source.names(range(count // 2, count // 2 + 1)),
        "$names": lambda: source.names(range(0, 2 * batch, 2)),
        "$entries": lambda: source.entries(new),
        "$elements": lambda: source.elements(new),
        "$text": lambda: [b"".join(source.elements(range(count, 2 * count)))],
        "$dump": lambda: [dump()],
    }
    call: list[Word] = []
    for word in words:
        call += large[word]() if word in large else [small[word] if word.startswith("$") else word]
    return [call]


def _script(calls: list[list[Word]]) -> bytes:
    """Encode a script that makes the calls and returns their replies."""
    arguments: list[Word] = []
    expressions = []
    for call in calls:
        expressions.append(f"redis.call(unpack(ARGV, {len(arguments) + 1}, {len(arguments) + len(call)}))")
        arguments += call
    return encode("EVAL", f"return {{{', '.join(expressions)}}}", len(KEYS), *KEYS, *arguments)
