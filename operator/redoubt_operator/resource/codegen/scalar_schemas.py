"""The schemas of simple status fields.

`status_schema.py` and the modules with its larger parts share these functions.
"""

from typing import Any


def text(description: str) -> dict[str, Any]:
    """Return the schema of a string field."""
    return {"type": "string", "description": description}


def number(description: str) -> dict[str, Any]:
    """Return the schema of an integer field."""
    return {"type": "integer", "description": description}
