"""Compare a directive's value in the spec with the value that a server reports in CONFIG GET.

The server normalizes values as Redis does: it converts units, reorders flags and completes partial lists.
"""

from typing import Final

_UNITS: Final = {"b": 1, "k": 1000, "kb": 1024, "m": 10**6, "mb": 1024**2, "g": 10**9, "gb": 1024**3}
_ALL_EVENTS: Final = "g$lshzxetd"
_SYNONYMS: Final = {
    "client-output-buffer-limit": {"slave": "replica"},
    "oom-score-adj": {"relative": "yes"},
}


def is_applied(directive: str, wanted: str, reported: str) -> bool:
    """Return whether a server that reports this value runs with the wanted value."""
    if directive == "notify-keyspace-events":  # Here, and only here, letter case matters.
        return _events(wanted) == _events(reported)
    ours, theirs = _words(directive, wanted), _words(directive, reported)
    if directive == "client-output-buffer-limit":  # The server also reports the classes that the spec omits.
        return bool(ours) and _limits(ours).items() <= _limits(theirs).items()
    if directive in ("shutdown-on-sigint", "shutdown-on-sigterm"):
        return bool(ours) and {*ours, "default"} == {*theirs, "default"}
    if directive == "audit-log-events":
        return bool(ours) and {*ours, "none"} == {*theirs, "none"}
    if directive == "latency-tracking-info-percentiles":
        return [_decimal(word) for word in ours] == [_decimal(word) for word in theirs]
    return ours == theirs


def size_bytes(value: str) -> int | None:
    """Parse a size such as `100mb`. Return None if the value is not a size."""
    text = _bytes(value.lower().strip('" '))
    return int(text) if text.isdecimal() else None


def _events(value: str) -> set[str]:
    return set(value.strip('"').replace("A", _ALL_EVENTS))


def _words(directive: str, value: str) -> list[str]:
    synonyms = _SYNONYMS.get(directive, {})
    return [synonyms.get(word) or _bytes(word) for word in value.lower().strip('"').split()]


def _bytes(word: str) -> str:
    digits = word.rstrip("bkmg")
    unit = word[len(digits) :]
    return str(int(digits) * _UNITS[unit]) if digits.isdecimal() and unit in _UNITS else word


def _decimal(word: str) -> str:
    return word.rstrip("0").removesuffix(".") if "." in word else word


def _limits(words: list[str]) -> dict[str, list[str]]:
    return {words[at]: words[at + 1 : at + 4] for at in range(0, len(words), 4)}
