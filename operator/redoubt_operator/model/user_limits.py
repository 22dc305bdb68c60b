"""The limits of one ACL user on each server, and their form in the `user-limits` directive.

resource/user_limits.py derives the values from a spec, and plan/config/user_limits.py applies them.
"""

from dataclasses import asdict, dataclass
from typing import Final

DIRECTIVE: Final = "user-limits"


@dataclass(frozen=True, slots=True)
class LimitValues:
    """The fields have the server's names and order. 0 means no limit."""

    connections: int = 0
    commands: int = 0  # Per second.
    cpu: int = 0  # In millicores.
    bandwidth: int = 0  # In bytes per second.

    @property
    def text(self) -> str:
        """The limits exactly as CONFIG GET prints them, or "" without any limit."""
        pairs = asdict(self).items()
        return ",".join(f"{name}={value}{'m' if name == 'cpu' else ''}" for name, value in pairs if value)


def entries_of(directive_value: str) -> dict[str, str]:
    """Return the text of each user's limits in a value of the directive."""
    words = directive_value.split()
    return dict(zip(words[::2], words[1::2], strict=False))
