"""The reply types. Import them from `redoubt.resp.replies`, which also exports their encoders.

Strings, integers, nulls and arrays are built-in Python types. Each other RESP type has a small class. Inside
an aggregate, a float is a double and a tuple is an array.
"""

from __future__ import annotations

from typing import Any, Final

CRLF: Final = b"\r\n"
# An error may quote client input, and clients limit the length of a line. Redis does not truncate errors.
ERROR_BYTES_MAX: Final = 64 * 1024


class SimpleString:
    """A status reply such as OK. `text` excludes the leading plus sign."""

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.wire = b"+" + text + CRLF

    def __eq__(self, other: object) -> bool:
        return isinstance(other, SimpleString) and other.text == self.text

    def __hash__(self) -> int:
        return hash(self.text)

    def __repr__(self) -> str:
        return f"SimpleString({self.text!r})"


class ErrorReply:
    """An error reply. `text` starts with the error code, such as ERR, and excludes the leading minus sign."""

    def __init__(self, text: bytes, is_counted: bool = False) -> None:
        self.text = text
        self.is_counted = is_counted  # Already counted in INFO errorstats when a script received the error.

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ErrorReply) and other.text == self.text

    def __hash__(self) -> int:
        return hash(self.text)

    def __repr__(self) -> str:
        return f"ErrorReply({self.text!r})"


class CommandError(Exception):
    """An error reply to a client, raised where a handler cannot return an `ErrorReply`."""

    def __init__(self, text: bytes) -> None:
        super().__init__(text)
        self.text = text


class ProtocolError(Exception):
    """The peer violated the protocol. The server sends `text` as an error and closes the connection."""

    def __init__(self, text: bytes) -> None:
        super().__init__(text)
        self.text = text


class MapReply:
    """An ordered map. RESP2 clients receive a flat array of keys and values."""

    def __init__(self, pairs: list[tuple[Any, Any]]) -> None:
        self.pairs = pairs

    def __eq__(self, other: object) -> bool:
        return isinstance(other, MapReply) and other.pairs == self.pairs

    def __hash__(self) -> int:
        return hash(len(self.pairs))

    def __repr__(self) -> str:
        return f"MapReply({self.pairs!r})"


class FlatMap:
    """An ordered map whose keys and values alternate in `items`. RESP2 clients receive an array."""

    def __init__(self, items: list[Any]) -> None:
        self.items = items

    def __eq__(self, other: object) -> bool:
        return isinstance(other, FlatMap) and other.items == self.items

    def __hash__(self) -> int:
        return hash(len(self.items))

    def __repr__(self) -> str:
        return f"FlatMap({self.items!r})"


class Pairs:
    """Alternating items, such as members and scores. RESP3 clients receive an array of pairs."""

    def __init__(self, items: list[Any]) -> None:
        self.items = items

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Pairs) and other.items == self.items

    def __hash__(self) -> int:
        return hash(len(self.items))

    def __repr__(self) -> str:
        return f"Pairs({self.items!r})"


class Encoded:
    """One complete reply that is already encoded in the session's protocol version."""

    def __init__(self, wire: bytes) -> None:
        self.wire = wire

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Encoded) and other.wire == self.wire

    def __hash__(self) -> int:
        return hash(len(self.wire))

    def __repr__(self) -> str:
        return f"Encoded({self.wire!r})"


class Pieces:
    """Like `Encoded`, for a long reply. Each piece is freed when it has been sent.

    A piece may end anywhere in the content of a bulk string, and otherwise only after a line ending.
    """

    def __init__(self, pieces: list[bytes], size_bytes: int) -> None:
        self.pieces = pieces
        self.size_bytes = size_bytes

    def __repr__(self) -> str:
        return f"Pieces({self.size_bytes} bytes)"


class SetReply:
    """An ordered set. RESP2 clients receive an array."""

    def __init__(self, items: list[Any]) -> None:
        self.items = items

    def __eq__(self, other: object) -> bool:
        return isinstance(other, SetReply) and other.items == self.items

    def __hash__(self) -> int:
        return hash(len(self.items))

    def __repr__(self) -> str:
        return f"SetReply({self.items!r})"


class Push:
    """An out-of-band message. RESP2 subscribers receive an array."""

    def __init__(self, items: list[Any]) -> None:
        self.items = items

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Push) and other.items == self.items

    def __hash__(self) -> int:
        return hash(len(self.items))

    def __repr__(self) -> str:
        return f"Push({self.items!r})"


class Pushes:
    """The confirmations of one SUBSCRIBE or UNSUBSCRIBE, one per channel."""

    def __init__(self, pushes: list[Push]) -> None:
        self.pushes = pushes

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Pushes) and other.pushes == self.pushes

    def __hash__(self) -> int:
        return hash(len(self.pushes))

    def __repr__(self) -> str:
        return f"Pushes({self.pushes!r})"


class Double:
    """A floating-point number. `text` overrides the default format. RESP2 clients receive a bulk string."""

    def __init__(self, value: float, text: bytes = b"") -> None:
        self.value = value
        self.text = text

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Double) and other.value == self.value

    def __hash__(self) -> int:
        return hash(self.value)

    def __repr__(self) -> str:
        return f"Double({self.value!r})"


class Boolean:
    """A boolean. RESP2 clients receive 1 or 0. A plain bool would not do, because mypyc converts it to an
    int.
    """

    def __init__(self, value: bool) -> None:
        self.value = value

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Boolean) and other.value == self.value

    def __hash__(self) -> int:
        return hash(self.value)

    def __repr__(self) -> str:
        return f"Boolean({self.value!r})"


class Verbatim:
    """Human-readable text with its format, txt or mkd. RESP2 clients receive a bulk string."""

    def __init__(self, text: bytes, form: bytes = b"txt") -> None:
        self.text = text
        self.form = form

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Verbatim) and other.text == self.text and other.form == self.form

    def __hash__(self) -> int:
        return hash(self.text)

    def __repr__(self) -> str:
        return f"Verbatim({self.text!r}, {self.form!r})"


class BigNumber:
    """An integer that exceeds 64 bits. RESP2 clients receive a bulk string."""

    def __init__(self, value: int) -> None:
        self.value = value

    def __eq__(self, other: object) -> bool:
        return isinstance(other, BigNumber) and other.value == self.value

    def __hash__(self) -> int:
        return hash(self.value)

    def __repr__(self) -> str:
        return f"BigNumber({self.value!r})"


class NullArray:
    """The type of NULL_ARRAY. RESP2 distinguishes a null array from a null bulk string."""

    def __repr__(self) -> str:
        return "NULL_ARRAY"


class NoReply:
    """The type of NO_REPLY, which a handler returns if it blocks the client or replies later."""

    def __repr__(self) -> str:
        return "NO_REPLY"


# Lists are invariant, so only list[Any] lets a handler return a list[bytes] without a copy.
type Reply = (
    bytes
    | int
    | SimpleString
    | ErrorReply
    | list[Any]
    | MapReply
    | FlatMap
    | Pairs
    | Encoded
    | Pieces
    | SetReply
    | Push
    | Pushes
    | Double
    | Boolean
    | Verbatim
    | BigNumber
    | NullArray
    | NoReply
    | None
)

OK: Final = SimpleString(b"OK")
PONG: Final = SimpleString(b"PONG")
QUEUED: Final = SimpleString(b"QUEUED")
NULL_ARRAY: Final = NullArray()
NO_REPLY: Final = NoReply()


def encoded_rare_type(reply: object, resp: int) -> bytes:
    """Encode a reply without items that has no fast path in `redoubt.resp.encoder`."""
    if isinstance(reply, ErrorReply):
        # A line break would end the reply early and desynchronize the client.
        text = reply.text if len(reply.text) <= ERROR_BYTES_MAX else reply.text[:ERROR_BYTES_MAX]
        if b"\r" in text or b"\n" in text:
            text = text.replace(b"\r", b" ").replace(b"\n", b" ")
        return b"-%b\r\n" % text
    if isinstance(reply, NullArray):
        return b"*-1\r\n" if resp == 2 else b"_\r\n"
    if isinstance(reply, NoReply):
        return b""
    if isinstance(reply, Boolean):
        truth = reply.value
        return (b":1\r\n" if truth else b":0\r\n") if resp == 2 else (b"#t\r\n" if truth else b"#f\r\n")
    if isinstance(reply, Verbatim):
        if resp == 2:
            return b"$%d\r\n%b\r\n" % (len(reply.text), reply.text)
        return b"=%d\r\n%b:%b\r\n" % (len(reply.text) + 4, reply.form, reply.text)
    if isinstance(reply, BigNumber):
        digits = b"%d" % reply.value
        return b"$%d\r\n%b\r\n" % (len(digits), digits) if resp == 2 else b"(%b\r\n" % digits
    raise AssertionError(f"not a reply: {reply!r}")
