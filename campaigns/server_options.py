"""The options of the campaigns that run servers in the Pod profile.

The memory campaign, the parity check, the drift test and the full queues share these options.
"""

from __future__ import annotations

import argparse

from bench.support.servers import ROOT
from redoubt_operator.resource.quantity import bytes_of


def add_server_options(parser: argparse.ArgumentParser, limit: str) -> None:
    """Add --server, and --limit with this default."""
    parser.add_argument(
        "--limit", type=_quantity, default=limit, help=f"Memory limit of each server. Default: {limit}."
    )
    parser.add_argument(
        "--server",
        default=str(ROOT / ".venv-compiled/bin/redoubt-server"),
        help="Command that starts a server. Default: the compiled server.",
    )


def _quantity(text: str) -> int:
    size_bytes = bytes_of(text)
    if not size_bytes:
        raise argparse.ArgumentTypeError(f"{text} is not a quantity such as 256Mi")
    return size_bytes
