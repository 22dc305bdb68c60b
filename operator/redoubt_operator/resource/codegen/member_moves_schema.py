"""The schema of `status.memberMoves`.

plan/placement/member_moves.py writes the rows, and reads them back as its only state.
"""

from typing import Any


def member_moves_schema() -> dict[str, Any]:
    """Return the schema of the list."""
    properties = {
        "shard": {"type": "integer", "description": "Index of the shard."},
        "pod": {"type": "string", "description": "Replica to replace."},
        "attempts": {"type": "integer", "description": "Recent attempts."},
        "at": {"type": "string", "description": "Start of the last attempt."},
        "message": {"type": "string", "description": "Why the attempt failed."},
        "nodes": {
            "type": "array",
            "items": {"type": "string"},
            "description": "Preferred nodes, during a move.",
        },
        "members": {
            "type": "array",
            "items": {"type": "string"},
            "description": "UIDs of the earlier Pods, during a move.",
        },
    }
    items = {"type": "object", "properties": properties}
    return {"type": "array", "description": "Recent moves that restore the spread.", "items": items}
