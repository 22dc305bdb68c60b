"""Convert between Unix timestamps and UTC dates, for the date functions of expressions.

The formats are those of C's strftime and strptime in the C locale. They are implemented here because the
result must not depend on the time zone or the locale of the shard that computes it.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

import numpy as np

DAY_S: Final = 86_400
# Beyond this timestamp, the year overflows C's int, and Redis returns null.
TIMESTAMP_MAX: Final = 6.7e16
_MONTHS: Final = (
    *(b"January", b"February", b"March", b"April", b"May", b"June"),
    *(b"July", b"August", b"September", b"October", b"November", b"December"),
)
_WEEKDAYS: Final = (b"Sunday", b"Monday", b"Tuesday", b"Wednesday", b"Thursday", b"Friday", b"Saturday")
_DIRECTIVE: Final = re.compile(rb"(?s)%([-_0]?)[EO]?(.)")
_SHORTHANDS: Final = {
    b"c": b"%a %b %e %H:%M:%S %Y",
    b"D": b"%m/%d/%y",
    b"F": b"%Y-%m-%d",
    b"h": b"%b",
    b"n": b"\n",
    b"r": b"%I:%M:%S %p",
    b"R": b"%H:%M",
    b"t": b"\t",
    b"T": b"%H:%M:%S",
    b"x": b"%m/%d/%y",
    b"X": b"%H:%M:%S",
}
_WIDTHS: Final = {b"j": 3} | dict.fromkeys((b"G", b"Y", b"s", b"u", b"w"), 1)
# For parsing: the directives that mean the same as another, and the values that each directive accepts.
_SYNONYMS: Final = {b"e": b"d", b"k": b"H", b"l": b"I", b"B": b"b", b"A": b"a", b"P": b"p"}
_NAMES: Final = {b"b": _MONTHS, b"a": _WEEKDAYS, b"p": (b"AM", b"PM"), b"Z": (b"UTC", b"GMT"), b"%": (b"%",)}
_RANGES: Final = {
    b"Y": (0, 9999),
    b"y": (0, 99),
    b"m": (1, 12),
    b"d": (1, 31),
    b"j": (1, 366),
    b"H": (0, 23),
    b"I": (1, 12),
    b"M": (0, 59),
    b"S": (0, 61),
    b"s": (0, 10**16),
    b"u": (1, 7),
    b"w": (0, 6),
}


class Date(NamedTuple):
    """A day of the Gregorian calendar. As in C, only `day` counts from 1, and a week starts on Sunday."""

    year: int
    month: int
    day: int
    weekday: int
    day_of_year: int


def date_of(timestamp: int) -> Date:
    """Return the date of a timestamp."""
    days = timestamp // DAY_S
    years, month = divmod(int(np.datetime64(days, "D").astype("M8[M]").astype(np.int64)), 12)
    year = 1970 + years
    return Date(year, month, days - first_day(year, month) + 1, (days + 4) % 7, days - first_day(year, 0))


def first_day(year: int, month: int) -> int:
    """Return the number of days from the Unix epoch to the start of a month."""
    return int(np.datetime64((year - 1970) * 12 + month, "M").astype("M8[D]").astype(np.int64))


def format_time(timestamp: int, layout: bytes) -> bytes:
    """Print a timestamp. An unknown directive is copied."""
    parts = _parts_of(timestamp)

    def replace(directive: re.Match[bytes]) -> bytes:
        flag, letter = directive.groups()
        part = parts.get(letter, directive[0])
        if isinstance(part, bytes):
            return part
        padding = b" " if flag == b"_" or (not flag and letter in b"ekl") else b"0"
        return (b"%d" % part).rjust(0 if flag == b"-" else _WIDTHS.get(letter, 2), padding)

    return _DIRECTIVE.sub(replace, _expanded(layout))


def _expanded(layout: bytes) -> bytes:
    return _DIRECTIVE.sub(lambda directive: _SHORTHANDS.get(directive[2], directive[0]), layout)


def _parts_of(timestamp: int) -> dict[bytes, int | bytes]:
    date = date_of(timestamp)
    hour = timestamp // 3600 % 24
    days_since_monday = (date.weekday + 6) % 7
    thursday = date_of(timestamp + (3 - days_since_monday) * DAY_S)  # Decides the year of an ISO week.
    return {
        b"a": _WEEKDAYS[date.weekday][:3],
        b"A": _WEEKDAYS[date.weekday],
        b"b": _MONTHS[date.month][:3],
        b"B": _MONTHS[date.month],
        b"C": date.year // 100,
        b"d": date.day,
        b"e": date.day,
        b"g": thursday.year % 100,
        b"G": thursday.year,
        b"H": hour,
        b"I": hour % 12 or 12,
        b"j": date.day_of_year + 1,
        b"k": hour,
        b"l": hour % 12 or 12,
        b"m": date.month + 1,
        b"M": timestamp // 60 % 60,
        b"p": b"AM" if hour < 12 else b"PM",
        b"P": b"am" if hour < 12 else b"pm",
        b"s": timestamp,
        b"S": timestamp % 60,
        b"u": days_since_monday + 1,
        b"U": (date.day_of_year + 7 - date.weekday) // 7,
        b"V": thursday.day_of_year // 7 + 1,
        b"w": date.weekday,
        b"W": (date.day_of_year + 7 - days_since_monday) // 7,
        b"y": date.year % 100,
        b"Y": date.year,
        b"z": b"+0000",
        b"Z": b"GMT",
        b"%": b"%",
    }


def parse_time(text: bytes, layout: bytes) -> int | None:
    """Return the timestamp at the start of `text`, or None if the text does not match the layout."""
    parts: dict[bytes, int] = {}
    for _, letter, literal in re.findall(_DIRECTIVE.pattern + rb"|(.)", _expanded(layout)):
        if literal.isspace():
            text = text.lstrip()
        elif literal:
            if not text.startswith(literal):
                return None
            text = text[1:]
        else:
            letter = _SYNONYMS.get(letter, letter)
            found = _read_part(text.lstrip(), letter)
            if found is None:
                return None
            parts[letter], text = found
    return _timestamp_of(parts)


def _read_part(text: bytes, letter: bytes) -> tuple[int, bytes] | None:
    """Return the value of one directive, and the rest of the text."""
    if letter in _RANGES:
        least, most = _RANGES[letter]
        digits = re.match(rb"\d+", text[: len(str(most))])
        return (int(digits[0]), text[digits.end() :]) if digits and least <= int(digits[0]) <= most else None
    if letter == b"z" and (zone := re.match(rb"Z|([-+])(\d\d)(?::?([0-5]\d))?", text)):
        offset_s = int(zone[2] or 0) * 3600 + int(zone[3] or 0) * 60
        return -offset_s if zone[1] == b"-" else offset_s, text[zone.end() :]
    for number, name in enumerate(_NAMES.get(letter, ())):
        for spelling in (name, name[:3]):
            if text[: len(spelling)].lower() == spelling.lower():
                return number, text[len(spelling) :]
    return None


def _timestamp_of(parts: dict[bytes, int]) -> int:
    """Combine parsed directives. As in Redis, missing parts default to day 0 of January 1900."""
    if b"s" in parts:
        return parts[b"s"]
    year = parts.get(b"Y", 1969 + (parts[b"y"] - 69) % 100 if b"y" in parts else 1900)
    if b"j" in parts:
        days = first_day(year, 0) + parts[b"j"] - 1
    else:
        days = first_day(year, parts.get(b"b", parts.get(b"m", 1) - 1)) + parts.get(b"d", 0) - 1
    hour = parts[b"I"] % 12 + 12 * parts.get(b"p", 0) if b"I" in parts else parts.get(b"H", 0)
    return days * DAY_S + hour * 3600 + parts.get(b"M", 0) * 60 + parts.get(b"S", 0) - parts.get(b"z", 0)
