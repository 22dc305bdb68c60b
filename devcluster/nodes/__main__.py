"""The command line: `python -m devcluster.nodes up|images|run|down`, and the node faults."""

from __future__ import annotations

import argparse
import os
import sys
from pathlib import Path

from devcluster.fault_commands import add_node_faults, inject_node_fault
from devcluster.nodes.cluster import NodeCluster
from devcluster.nodes.layout import require_root
from devcluster.prebuilt import REPOSITORY


def main(arguments: list[str] | None = None) -> int:
    """Run one subcommand and return its exit status."""
    chosen = _parser().parse_args(arguments)
    try:
        require_root()
        return _dispatch(NodeCluster(), chosen)
    except RuntimeError as refused:
        print(f"devcluster: {refused}", file=sys.stderr)
        return 1


def _dispatch(cluster: NodeCluster, chosen: argparse.Namespace) -> int:
    match chosen.action, cluster.is_running:
        case "up", True:
            raise RuntimeError("the real nodes are already running. Use `images` to update them, or `down`.")
        case "up", False:
            _up(cluster, chosen)
        case "down", _:
            cluster.down()
        case "run", True:
            if chosen.archive:
                cluster.load_images(chosen.archive, chosen.compiled)
            return cluster.run(chosen.command)
        case "run", False:
            try:
                _up(cluster, chosen)
                return cluster.run(chosen.command)
            finally:
                cluster.down()
        case _, False:
            raise RuntimeError("no real nodes are running. Run `python -m devcluster.nodes up`.")
        case "images", True:
            cluster.load_images(chosen.archive, chosen.compiled)
        case _:
            inject_node_fault(cluster.faults, chosen)
    return 0


def _up(cluster: NodeCluster, chosen: argparse.Namespace) -> None:
    cluster.up(chosen.nodes)
    cluster.load_images(chosen.archive, chosen.compiled)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="devcluster.nodes", description="Run several real Kubernetes nodes on this machine, as root."
    )
    commands = parser.add_subparsers(required=True, metavar="COMMAND", dest="action")

    def command(name: str, about: str) -> argparse.ArgumentParser:
        return commands.add_parser(name, help=about, description=about)

    up = command("up", "Start the nodes, and load the images of this checkout.")
    images = command("images", "Load the images again. Running containers keep their old image.")
    run = command("run", "Run a command in the nodes' network. If no nodes run, start them for the command.")
    run.add_argument("command", nargs="+", help="The command, after `--`.")
    command("down", "Stop the nodes and delete their data.")
    for starting in (up, run):
        about = "Number of nodes to start, 1 to 9. Default: 3."
        starting.add_argument("--nodes", type=int, default=3, choices=range(1, 10), metavar="N", help=about)
    compiled = REPOSITORY / ".venv-compiled" if os.environ.get("REDOUBT_COMPILED") == "1" else None
    for loading in (up, images, run):
        about = "Take the compiled server from this virtualenv. Default: the interpreted server."
        loading.add_argument("--compiled", type=_existing, default=compiled, metavar="DIR", help=about)
        about = "Load this OCI or Docker archive. Release images replace the checkout's. You can repeat it."
        loading.add_argument(
            "--archive", type=_existing, action="append", default=[], metavar="FILE", help=about
        )
    add_node_faults(command)
    return parser


def _existing(text: str) -> Path:
    if not Path(text).exists():
        raise argparse.ArgumentTypeError(f"{text} does not exist")
    return Path(text).resolve()


if __name__ == "__main__":
    sys.exit(main())
