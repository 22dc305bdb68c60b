"""The ordinary commands at the front of a buffer, read in one step.

Ordinary is an array of short bulk strings that has arrived whole, with nothing unusual in its lengths. At
anything else the reading ends, and `redoubt.resp.requests` goes on there with all its checks. This form runs
interpreted, where one step is no quicker than many, and so reads nothing; the compiled server has `batch.pyx`
in its place. `tests/redoubt/resp/test_requests.py` holds that against the parser's own way.
"""

from __future__ import annotations


def read_batch(buffer: bytes, position: int, commands: list[list[bytes]], sizes: list[int]) -> int:
    """Write some commands, and the bytes that each takes, over the front of two lists; return how many.

    A name that came lately is the same object again, and so is the key of the command before: they are made
    and hashed once.
    """
    return 0
