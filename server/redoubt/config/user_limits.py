"""The value of the `user-limits` directive: pairs of a user name and that user's limits.

    user-limits shop connections=200,commands=20000,cpu=250m,bandwidth=50mb

Limits are a directive instead of ACL rules, so that Redis and older servers can read ACL LIST and ACL files.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.config.kinds import Text, parse_memory_size

# Keeps the arithmetic of a token bucket within a machine word.
LIMIT_MAX: Final = 10**12
EXAMPLE: Final = "connections=200,commands=20000,cpu=250m,bandwidth=50mb"
LIMIT_NAMES: Final = ("connections", "commands", "cpu", "bandwidth")


class UserLimits(Text):
    """Parses to the limits by user and by limit name. `cpu` is in millicores."""

    form = "user limit=value,... ..."

    def parse(self, words: list[str]) -> dict[str, dict[str, int]]:
        if words == [""]:
            return {}
        if len(words) % 2:
            raise ValueError(f"expected a user name and its limits, such as: shop {EXAMPLE}")
        users: dict[str, dict[str, int]] = {}
        for at in range(0, len(words), 2):
            name = words[at]
            if not name or " " in name or name in users:
                raise ValueError(f"the user name {name!r} is invalid or repeated")
            users[name] = _parse_limits(words[at + 1])
        return users

    def render(self, value: Any) -> str:
        return " ".join([f"{name} {_render_limits(limits)}" for name, limits in value.items() if limits])

    def split(self, text: str) -> list[str]:
        # A user name may contain whitespace outside ASCII.
        return [word for word in text.split(" ") if word] or [""]


def merged_limits(
    earlier: dict[str, dict[str, int]], later: dict[str, dict[str, int]]
) -> dict[str, dict[str, int]]:
    """Combine two parsed values. A later limit replaces the same limit of the same user, and 0 removes it."""
    users = dict(earlier)
    for user, added in later.items():
        limits = {**earlier.get(user, {}), **added}
        users[user] = {name: limits[name] for name in LIMIT_NAMES if limits.get(name)}
    return users


def _parse_limits(text: str) -> dict[str, int]:
    limits: dict[str, int] = {}
    for item in text.lower().split(","):
        name, _, word = item.partition("=")
        value = _parse_value(name, word) if word and name in LIMIT_NAMES else None
        if value is None or value > LIMIT_MAX or name in limits:
            raise ValueError(f"the limit {item!r} is invalid or repeated. Write limits as in {EXAMPLE}")
        limits[name] = value
    return limits


def _parse_value(name: str, word: str) -> int | None:
    if name == "bandwidth":
        return parse_memory_size(word)
    if name == "cpu" and word != "0":
        word = word[:-1] if word.endswith("m") else ""
    return int(word) if word.isascii() and word.isdigit() else None


def _render_limits(limits: dict[str, int]) -> str:
    return ",".join([f"{name}={value}{'m' if name == 'cpu' else ''}" for name, value in limits.items()])
