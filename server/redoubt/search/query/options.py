"""The arguments of a search command that affect matching and scoring.

The pipeline fills them in from the command and from the server's configuration.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from redoubt.search.index.corpus_statistics import Statistics


@dataclass(slots=True)
class MatchOptions:
    """The options of one query. `payload` is the operand of the HAMMING scorer."""

    parameters: Mapping[bytes, bytes] = field(default_factory=dict)
    verbatim: bool = False
    slop: int | None = None
    inorder: bool = False
    infields: tuple[bytes, ...] | None = None
    language: bytes | None = None
    scorer: bytes = b"BM25STD"
    expander: bytes = b"DEFAULT"
    no_stop_words: bool = False
    payload: bytes | None = None
    prefix_length_min: int = 2
    expansions_max: int = 10_000
    statistics: Statistics | None = None  # of all shards
