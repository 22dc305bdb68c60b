"""HyperLogLogs: estimates, both forms, corrupt values, what is propagated and what only kept."""

from __future__ import annotations

import pytest

from redoubt.data.algorithms import hyperloglog as hll
from redoubt.data.types.value import PAGE_BYTES, TextView, snapshot_view_of
from redoubt.resp.replies import ErrorReply, SimpleString
from tests.redoubt.commands.recorded import Recorded

CORRUPT = ErrorReply(b"INVALIDOBJ Corrupted HLL object detected")
NOT_ONE = ErrorReply(b"WRONGTYPE Key is not a valid HyperLogLog string value.")
# A header that says sparse, and operations for 64 registers only.
SHORT = b"HYLL\x01" + bytes(10) + b"\x80" + b"\x3f"


@pytest.mark.parametrize(
    ("line", "propagated"),
    [
        ("PFADD h a", []),
        ("PFADD h z", ["PFADD h z"]),
        ("PFADD h", []),
        ("PFADD new", ["PFADD new"]),
        ("PFCOUNT h", []),
        ("PFMERGE h", ["PFMERGE h"]),
        ("PFMERGE d h missing", ["PFMERGE d h missing"]),
        ("PFDEBUG ENCODING h", []),
        ("PFDEBUG TODENSE h", ["PFDEBUG TODENSE h"]),
        ("PFDEBUG GETREG h", ["PFDEBUG GETREG h"]),
        ("PFSELFTEST", []),
    ],
)
def test_hyperloglog_commands_without_effect_are_not_propagated(line: str, propagated: list[str]) -> None:
    recorded = Recorded()
    recorded.ask("PFADD h a b c")
    assert recorded.propagates(line) == propagated


def test_a_count_is_kept_until_the_next_addition() -> None:
    recorded = Recorded()
    recorded.ask("PFADD h a b c")
    kept = recorded.client.ask("GET", "h")
    assert isinstance(kept, bytes) and kept[15] == 0x80
    assert recorded.ask("PFCOUNT h") == 3
    kept = recorded.client.ask("GET", "h")
    assert isinstance(kept, bytes) and kept[8:16] == b"\x03" + bytes(7)
    recorded.ask("PFADD h a")
    assert recorded.client.ask("GET", "h") == kept
    recorded.ask("PFADD h d")
    kept = recorded.client.ask("GET", "h")
    assert isinstance(kept, bytes) and kept[15] == 0x80


def test_a_corrupt_value_is_refused_and_left_as_it_is() -> None:
    recorded = Recorded()
    recorded.client.ask("SET", "h", SHORT)
    elements = [f"element:{number}" for number in range(2000)]
    assert recorded.client.ask("PFADD", "h", *elements) == CORRUPT
    assert recorded.client.ask("GET", "h") == SHORT
    assert recorded.ask("PFCOUNT h") == CORRUPT
    assert recorded.ask("PFCOUNT h missing") == CORRUPT
    assert recorded.ask("PFMERGE d h") == CORRUPT
    assert recorded.ask("PFDEBUG GETREG h") == CORRUPT
    assert recorded.ask("PFDEBUG DECODE h") == b"z:64"
    assert recorded.ask("EXISTS d") == 0


@pytest.mark.parametrize("text", [b"", b"HYLL", b"hyll\x01" + bytes(11), b"HYLL\x02" + bytes(11), b"12345"])
def test_hyperloglog_commands_refuse_other_strings(text: bytes) -> None:
    recorded = Recorded()
    recorded.client.ask("SET", "s", text)
    for line in ("PFADD s a", "PFCOUNT s", "PFCOUNT s s", "PFMERGE d s", "PFMERGE s", "PFDEBUG ENCODING s"):
        assert recorded.ask(line) == NOT_ONE


def test_the_limit_of_the_sparse_form_is_a_directive() -> None:
    recorded = Recorded("--hll-sparse-max-bytes", "24")
    recorded.ask("PFADD h a")
    assert recorded.ask("PFDEBUG ENCODING h") == SimpleString(b"sparse")
    recorded.ask("PFADD h b c d e f")
    assert recorded.ask("PFDEBUG ENCODING h") == SimpleString(b"dense")
    assert recorded.ask("STRLEN h") == hll.DENSE_BYTES


def test_an_addition_that_changes_no_register_does_not_abort_a_transaction() -> None:
    recorded = Recorded()
    recorded.ask("PFADD source a b c")
    recorded.client.ask("SET", "h", recorded.ask("GET source"))
    recorded.ask("WATCH h")
    assert recorded.harness.connect().ask("PFADD", "h", "a") == 0
    assert recorded.client.pipeline("MULTI", "PFADD h d", "PFCOUNT h", "EXEC")[-1] == [1, 4]


@pytest.mark.parametrize("line", ["PFADD h a b c", "PFCOUNT h", "PFMERGE h other"])
def test_a_snapshot_keeps_the_registers_from_before_a_change(line: str) -> None:
    recorded = Recorded("--hll-sparse-max-bytes", "0")
    recorded.client.pipeline("PFADD h x", "PFADD other y")
    before = recorded.ask("GET h")
    view = snapshot_view_of(recorded.harness.node.state.keyspaces[0].get(b"h"))
    assert isinstance(view, TextView)
    recorded.ask(line)
    assert view.slice(0, 4 * PAGE_BYTES) == before != recorded.ask("GET h")


def test_the_vector_switch_takes_on_or_off() -> None:
    assert Recorded().ask("PFDEBUG SIMD maybe") == ErrorReply(b"ERR Argument must be ON or OFF")
