"""LOLWUT: generated art and the server version.

The picture shows a redoubt from above: rings of walls with random breaches around a keep. VERSION is accepted
for compatibility and ignored. The argument after the version sets the number of rings.
"""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import FAST, READONLY, SERVER, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.resp.replies import Reply, Verbatim
from redoubt.version import REDOUBT_VERSION

if TYPE_CHECKING:
    from redoubt.state.server import Session

RINGS: Final = 4
RINGS_MAX: Final = 12
WALLS: Final = "#%+:"


@command(
    "LOLWUT",
    "[VERSION version:integer]",
    group=SERVER,
    flags=READONLY | FAST,
    memory=Memory.READS,
    since="5.0.0",
    complexity="O(1)",
    summary="Return a generated picture and the version of the server.",
)
def lolwut(ctx: Session, argv: list[bytes]) -> Reply:
    """Ignore unknown arguments, as Redis does."""
    arguments = Arguments(argv)
    rings = RINGS
    if arguments.skip_with_value(b"VERSION"):
        arguments.integer()
        if arguments.has_more():
            rings = min(max(arguments.integer(), 1), RINGS_MAX)
    picture = draw_redoubt(ctx.state.random, rings)
    text = f"{picture}\nRedis ver. {ctx.state.config.reported_version()} (Redoubt {REDOUBT_VERSION})\n"
    return Verbatim(text.encode("ascii"))


def draw_redoubt(random: Random, rings: int) -> str:
    """Draw the walls and the keep. Each cell is two characters wide, so that it looks square."""
    middle = 2 * rings
    lines = []
    for y in range(2 * middle + 1):
        line = []
        for x in range(2 * middle + 1):
            distance = max(abs(x - middle), abs(y - middle))
            if distance % 2 or random.random() < distance / (6 * middle):
                line.append("  ")
            else:
                line.append(WALLS[distance // 2 % len(WALLS)] * 2 if distance else "[]")
        lines.append("".join(line).rstrip())
    return "\n".join(lines)
