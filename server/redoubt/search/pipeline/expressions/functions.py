"""The functions of expressions that depend only on the values of their arguments.

As in Redis, an argument of the wrong type gives NaN in a numeric function, null in a date function, and an
error in most string functions. `parser` implements `exists`, `case` and `matched_terms`.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from itertools import islice
from typing import Final, NamedTuple

from redoubt.data.native.sorted_sets.geo_ops import distance
from redoubt.resp.replies import CommandError
from redoubt.search.pipeline.expressions import times
from redoubt.search.pipeline.expressions.operators import operand
from redoubt.search.pipeline.values import Value, number_of, text_of

# Nested calls of `format` can grow a string exponentially.
FORMATTED_BYTES_MAX: Final = 1024 * 1024
# These limits keep one call short. Redis has the same limit for `split`.
LAYOUT_BYTES_MAX: Final = 1024
SPLIT_PARTS_MAX: Final = 1024
OVERLAP_BYTES_MAX: Final = 256 * 1024


class Function(NamedTuple):
    """A function, the number of arguments that it accepts, and its cost in units of work."""

    compute: Callable[..., Value]
    arguments_min: int = 1
    arguments_max: int = 1
    units: int = 1


def _numeric(compute: Callable[[float], float]) -> Function:
    def call(value: Value) -> float:
        number = number_of(value)
        try:
            return math.nan if number is None else float(compute(number))
        except ValueError:  # Only a logarithm rejects zero.
            return -math.inf if number == 0 else math.nan
        except OverflowError:
            return math.copysign(math.inf, operand(value))

    return Function(call)


def _string(value: Value, function: bytes) -> bytes:
    if not isinstance(value, bytes):
        raise CommandError(b"Invalid type for an argument of function '%b': expected a string" % function)
    return value


def _layout(value: Value, function: bytes) -> bytes:
    layout = _string(value, function)
    if len(layout) > LAYOUT_BYTES_MAX:
        raise CommandError(b"The pattern of function '%b' exceeds %d bytes" % (function, LAYOUT_BYTES_MAX))
    return layout


def _substr(value: Value, offset: Value, count: Value) -> bytes:
    """Cut out bytes. A negative offset counts from the end, and a negative count omits bytes at the end."""
    text = _string(value, b"substr")
    if not (isinstance(offset, float) and isinstance(count, float) and math.isfinite(offset + count)):
        raise CommandError(b"Invalid type for an argument of function 'substr': expected a finite number")
    return b"" if int(offset) < -len(text) else text[int(offset) :][: int(count)]


def _format(layout: Value, *values: Value) -> bytes:
    texts = [b"(null)" if value is None else text_of(value) for value in reversed(values)]
    if sum(map(len, texts)) > FORMATTED_BYTES_MAX:
        raise CommandError(b"The result of function 'format' exceeds %d bytes" % FORMATTED_BYTES_MAX)

    def replace(directive: re.Match[bytes]) -> bytes:
        if directive[0] == b"%%":
            return b"%"
        if directive[0] != b"%s":
            raise CommandError(b"Unknown format specifier passed: '%b'" % directive[0])
        if not texts:
            raise CommandError(b"Not enough arguments for format")
        return texts.pop()

    return re.sub(rb"(?s)%.?", replace, _layout(layout, b"format"))


def _split(value: Value, separators: Value = b",", padding: Value = b" ") -> Value:
    excluded, stripped = re.escape(_layout(separators, b"split")), _layout(padding, b"split")
    found = re.finditer(b"[^%b]+" % excluded if excluded else b"(?s).+", _string(value, b"split"))
    parts = [part[0].strip(stripped) for part in islice(found, SPLIT_PARTS_MAX + 1)]
    if len(parts) > SPLIT_PARTS_MAX:
        raise CommandError(b"The result of function 'split' exceeds %d parts" % SPLIT_PARTS_MAX)
    return [part for part in parts if part]


def _startswith(value: Value, prefix: Value) -> float:
    return float(_string(value, b"startswith").startswith(_string(prefix, b"startswith")))


def _contains(value: Value, part: Value) -> float:
    """Count the occurrences, including those that overlap."""
    text, wanted = _string(value, b"contains"), _string(part, b"contains")
    if len(wanted) < 2 or wanted[0] not in wanted[1:]:
        return float(text.count(wanted))
    count = start = 0
    while start := text.find(wanted, start) + 1:
        count += 1
        if count * len(wanted) > OVERLAP_BYTES_MAX:
            raise CommandError(b"The occurrences in function 'contains' exceed %d bytes" % OVERLAP_BYTES_MAX)
    return float(count)


def _calendar(compute: Callable[[int], int]) -> Function:
    def call(value: Value) -> float | None:
        number = number_of(value)
        is_valid = number is not None and 0 <= number < times.TIMESTAMP_MAX
        return float(compute(int(operand(number)))) if is_valid else None

    return Function(call, units=10)


def _start_of_month(timestamp: int) -> int:
    return (timestamp // times.DAY_S - times.date_of(timestamp).day + 1) * times.DAY_S


def _timefmt(value: Value, layout: Value = b"%FT%TZ") -> bytes | None:
    number, checked = number_of(value), _layout(layout, b"timefmt")
    if number is None or not abs(number) < times.TIMESTAMP_MAX:
        return None
    return times.format_time(int(number), checked) or None


def _parsetime(value: Value, layout: Value) -> float | None:
    text = _string(value, b"parsetime")[:LAYOUT_BYTES_MAX]
    timestamp = times.parse_time(text, _layout(layout, b"parsetime"))
    return None if timestamp is None else float(timestamp)


def _geodistance(*places: Value) -> float:
    """Return the meters between two points. A point is two numbers or a string "longitude,latitude"."""
    parts: list[Value] = []
    for place in places:
        parts += place.replace(b",", b" ").split(None, 2) if isinstance(place, bytes) else [place]
    degrees = [number for number in map(number_of, parts) if number is not None and abs(number) <= 180]
    if len(parts) != 4 or len(degrees) != 4 or max(abs(degrees[1]), abs(degrees[3])) > 90:
        return math.nan
    return round(distance((degrees[0], degrees[1]), (degrees[2], degrees[3])), 2)


FUNCTIONS: Final[dict[bytes, Function]] = {
    b"abs": _numeric(math.fabs),
    b"ceil": _numeric(math.ceil),
    b"exp": _numeric(math.exp),
    b"floor": _numeric(math.floor),
    b"log": _numeric(math.log),
    b"log2": _numeric(math.log2),
    b"sqrt": _numeric(math.sqrt),
    b"contains": Function(_contains, 2, 2),
    b"format": Function(_format, 1, LAYOUT_BYTES_MAX, units=5),
    b"lower": Function(lambda value: value.lower() if isinstance(value, bytes) else None),
    b"split": Function(_split, 1, 3, units=5),
    b"startswith": Function(_startswith, 2, 2),
    b"strlen": Function(lambda value: float(len(_string(value, b"strlen")))),
    b"substr": Function(_substr, 3, 3),
    b"to_number": Function(operand),
    b"to_str": Function(text_of),
    b"upper": Function(lambda value: value.upper() if isinstance(value, bytes) else None),
    b"day": _calendar(lambda timestamp: timestamp - timestamp % times.DAY_S),
    b"dayofmonth": _calendar(lambda timestamp: times.date_of(timestamp).day),
    b"dayofweek": _calendar(lambda timestamp: times.date_of(timestamp).weekday),
    b"dayofyear": _calendar(lambda timestamp: times.date_of(timestamp).day_of_year),
    b"hour": _calendar(lambda timestamp: timestamp - timestamp % 3600),
    b"minute": _calendar(lambda timestamp: timestamp - timestamp % 60),
    b"month": _calendar(_start_of_month),
    b"monthofyear": _calendar(lambda timestamp: times.date_of(timestamp).month),
    b"parsetime": Function(_parsetime, 2, 2, units=30),
    b"timefmt": Function(_timefmt, 1, 2, units=30),
    b"year": _calendar(lambda timestamp: times.date_of(timestamp).year),
    b"geodistance": Function(_geodistance, 2, 4, units=10),
}
