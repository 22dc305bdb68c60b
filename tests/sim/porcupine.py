"""Check simulated histories with Porcupine, which shares no code with `linearizability.check`."""

from __future__ import annotations

from campaigns.checkers.linearizability import run_porcupine
from redoubt.resp.replies import ErrorReply
from tests.sim.linearizability import TOKEN_BYTES, NotLinearizable, Operation

END_MS = 2**62


def check_appends(history: list[Operation], final: bytes) -> None:
    """Raise NotLinearizable unless the APPENDs and GETs of one key, and then `final`, are linearizable."""
    kept = {final[at : at + TOKEN_BYTES] for at in range(0, len(final), TOKEN_BYTES)}
    rows = [_row("", Operation(b"", END_MS + 1, END_MS + 1, final))]
    for one in history:
        # An unanswered APPEND that the final value lacks can be ordered last, so the search can skip it.
        if isinstance(one.reply, (int, bytes)) or (one.reply is None and one.token in kept):
            length = one.reply if isinstance(one.reply, int) else 0
            rows.append(_row("", one) | {"appends": bool(one.token), "length": length})
    _check(rows)


def check_volatile(history: list[Operation]) -> None:
    """Raise NotLinearizable unless SETs and GETs are linearizable. A key may vanish, but never returns."""
    read = {one.reply for one in history if not one.token and isinstance(one.reply, bytes)}
    _check(
        [
            _row(one.key.decode(), one) | {"volatile": True}
            for one in history
            if not isinstance(one.reply, ErrorReply)
            and (one.reply is not None or (one.token and one.token in read))
        ]
    )


def _row(key: str, one: Operation) -> dict[str, object]:
    value = one.token or one.reply
    assert isinstance(value, bytes)
    times = {
        "call": one.began_ms,
        "return": int(min(one.ended_ms, END_MS if one.reply is None else END_MS + 1)),
    }
    return {"key": key, "writes": bool(one.token), "value": value.decode() or None, **times}


def _check(rows: list[dict[str, object]]) -> None:
    if findings := run_porcupine(rows):
        raise NotLinearizable(f"Porcupine: {findings[0]}")
