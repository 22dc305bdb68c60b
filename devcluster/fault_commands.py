"""The subcommands for node faults, which `devcluster` and `devcluster.nodes` share.

Each subcommand calls one method of the fault provider.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable
from typing import Final

from devcluster.faults import Faults

DESCRIPTIONS: Final = {
    "lose-node": "Cut the power of a node.",
    "restore-node": "Restart a lost node, even if its Node object was deleted.",
    "cut-link": "Drop the packets between a node and a peer, or all of its packets.",
    "cut-api": "Cut a node off from the API server.",
    "lose-packets": "Drop a share of a node's packets.",
    "stall-disk": "Stall the disk of a node.",
    "slow-disk": "Make each fsync on a node take seconds.",
    "heal-node": "End the network and disk faults of a node.",
}


def add_node_faults(command: Callable[[str, str], argparse.ArgumentParser]) -> None:
    """Define the subcommands. `command` creates a parser from a name and a description."""
    for name, about in DESCRIPTIONS.items():
        parser = command(name, about)
        parser.set_defaults(fault=name)
        parser.add_argument("node", help="Name of the node.")
        if name == "cut-link":
            parser.add_argument("peer", nargs="?", default="", help="Name of the other node.")
            parser.add_argument("--one-way", action="store_true", help="Drop only what the node sends.")
        elif name == "lose-packets":
            parser.add_argument("percent", type=int, nargs="?", default=30, help="1 to 99. Default: 30.")


def inject_node_fault(faults: Faults, chosen: argparse.Namespace) -> None:
    """Run a parsed subcommand."""
    match chosen.fault:
        case "lose-node":
            faults.lose_node(chosen.node)
        case "restore-node":
            faults.restore_node(chosen.node)
        case "cut-link":
            faults.nodes.cut_link(chosen.node, chosen.peer, is_one_way=chosen.one_way)
        case "cut-api":
            faults.nodes.cut_api(chosen.node)
        case "lose-packets":
            faults.nodes.lose_packets(chosen.node, chosen.percent)
        case "stall-disk":
            faults.nodes.stall_disk(chosen.node)
        case "slow-disk":
            faults.nodes.slow_disk(chosen.node)
        case "heal-node":
            faults.nodes.heal(chosen.node)
