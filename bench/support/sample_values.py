"""JSON, HTML and random strings for the benchmarks of memory and compression."""

from __future__ import annotations

import base64
import json
import random
from typing import Final

NAMES: Final = ["anna", "ben", "carla", "dmitri", "elena", "farid", "greta", "hugo", "ines", "jonas"]


def value(kind: str, size: int, draw: random.Random) -> bytes:
    """Return a value of this kind and size."""
    if kind == "random":
        return draw.randbytes(size)
    pieces: list[str] = []
    length = 0
    while length < size:
        name, number = draw.choice(NAMES), draw.randrange(10**9)
        token = base64.b64encode(draw.randbytes(9)).decode()
        if kind == "JSON":
            piece = json.dumps({"id": number, "name": name, "mail": f"{name}@example.org", "token": token})
        else:
            piece = f'<li class="item"><a href="/users/{number}">{name}</a> <span>{token}</span></li>\n'
        pieces.append(piece)
        length += len(piece)
    return "".join(pieces).encode()[:size]
