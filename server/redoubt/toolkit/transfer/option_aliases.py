"""Former names of the options of `redoubt-backup` and `redoubt-follow`.

A former name keeps working and is hidden from `--help`. The operator still passes former names to its Pods,
because older images know no others.
"""

from __future__ import annotations

import argparse
from typing import Any


def add_renamed(
    parser: argparse.ArgumentParser | argparse._ArgumentGroup, name: str, former: str, about: str, **how: Any
) -> None:
    """Add an option under its current name, and under its former name as a hidden alias."""
    attribute = name.removeprefix("--").replace("-", "_")
    parser.add_argument(name, dest=attribute, help=about, **how)
    parser.add_argument(former, dest=attribute, help=argparse.SUPPRESS, **how)
