"""The arguments of `kubectl redoubt`: its verbs, what each takes, and what cannot be meant.

What is wrong with them ends the program with exit status 2 and a line that names the argument, before
anything is asked of a cluster. Called by plugin.py and completion.py.
"""

from __future__ import annotations

import argparse
from typing import Final

from redoubt.backup.times import parse_time
from redoubt_operator.kubectl.rotation import DEFAULT
from redoubt_operator.kubectl.top import ORDERS as ORDERS_OF_TOP

VERBS: Final = {
    "status": "one page about a cluster, or a line about each",
    "why": "what the operator does with a cluster, or what it waits for",
    "events": "what happened to a cluster and its pods, oldest first",
    "top": "the members that do most first, of one cluster or of all",
    "console": "open the console: the clusters as a picture that moves",
    "connect": "run redoubt-cli beside a member, on the whole cluster",
    "report": "write an archive for a bug report, without secrets",
    "switchover": "give a shard another master, and wait for it",
    "rebalance": "balance the slots by bytes and load, and wait for it",
    "backup": "make a backup now, as the schedule does, and wait for it",
    "backups": "list the backups of a cluster, and the recoverable ranges of its archive",
    "restore": "restore a backup or a point in time into a new cluster, and wait for it",
    "cutover": "have a cluster take the place of the server that it follows",
    "rotate": "give a user a new password, and wait until every member accepts it",
}
DEFAULT_NAMESPACE: Final = "redoubt-system"
ORDERS: Final = frozenset({"switchover", "rebalance", "backup", "restore", "rotate"})


def read_arguments(arguments: list[str] | None = None) -> argparse.Namespace:
    """Read them, those of the process by default. What makes no sense raises SystemExit(2)."""
    parser = make_parser()
    chosen = parser.parse_args(arguments)
    if chosen.verb in ("status", "top") and chosen.name and chosen.all_namespaces:
        parser.error("--all-namespaces lists clusters: leave it out, or the name")
    if chosen.verb == "status" and chosen.watch and (chosen.output or not chosen.name):
        parser.error("--watch shows the page of one cluster: name it, and leave --output out")
    return chosen


def make_parser() -> argparse.ArgumentParser:
    """Return the parser of all verbs."""
    parser = argparse.ArgumentParser(
        prog="kubectl redoubt", description="Shows RedoubtClusters to people, and gives their orders."
    )
    verbs = parser.add_subparsers(dest="verb", required=True)
    for verb, about in VERBS.items():
        _add_arguments(verb, verbs.add_parser(verb, help=about, description=about))
    return parser


def arguments_of(verb: str) -> list[argparse.Action]:
    """Return what a verb takes: flags, and the names of what stands without one, in order."""
    parser = argparse.ArgumentParser()
    _add_arguments(verb, parser)
    return parser._actions  # argparse has no public way to ask for them


def _add_arguments(verb: str, added: argparse.ArgumentParser) -> None:
    _add_own(verb, added)
    added.add_argument("-n", "--namespace", help="the context's own by default")
    added.add_argument("--context", help="context of the kubeconfig, the current one by default")
    added.add_argument("--kubeconfig", help="$KUBECONFIG or ~/.kube/config by default")


def _add_own(verb: str, added: argparse.ArgumentParser) -> None:
    """Add what only this verb takes."""
    if verb == "status":
        added.add_argument("name", nargs="?", help="name of the RedoubtCluster; without it all are listed")
        added.add_argument(
            "-A", "--all-namespaces", action="store_true", help="list those of every namespace"
        )
        added.add_argument("-w", "--watch", action="store_true", help="show the page live, with its slots")
        added.add_argument("-o", "--output", choices=["json"], help="for scripts: the status as a document")
        return
    if verb == "top":
        added.add_argument("name", nargs="?", help="name of the RedoubtCluster; without it of all")
        added.add_argument("-A", "--all-namespaces", action="store_true", help="those of every namespace")
        added.add_argument("-w", "--watch", action="store_true", help="again every two seconds")
        added.add_argument(
            "--sort", choices=list(ORDERS_OF_TOP), default="commands", help="the highest first"
        )
        return
    if verb == "console":
        added.add_argument("name", nargs="?", help="name of the RedoubtCluster to begin with")
        added.add_argument(
            "--operator-namespace", default=DEFAULT_NAMESPACE, help=f"by default {DEFAULT_NAMESPACE}"
        )
        return
    added.add_argument("name", help="name of the RedoubtCluster")
    if verb == "connect":
        added.add_argument("command", nargs="*", help="a command and its arguments; without it you type them")
    if verb == "restore":
        added.add_argument("new", metavar="NEW", help="name of the new cluster")
        of_what = added.add_mutually_exclusive_group()
        of_what.add_argument("--backup", metavar="NAME", help="a RedoubtBackup; the newest by default")
        about = (
            "point in time to restore from the archive, such as 2026-01-31T14:05:00Z, "
            "'2026-01-31 15:05 +01:00' or latest. A time without a zone is UTC"
        )
        of_what.add_argument("--time", type=_time, metavar="TIME", help=about)
        about = "do not check --time against the recoverable ranges in the cluster's status"
        added.add_argument("--unchecked", action="store_true", help=about)
        added.add_argument("--shards", type=int, metavar="N", help="as many as the old one by default")
    if verb == "cutover":
        about = "how long writers of the source may have to wait (5)"
        added.add_argument("--hold", type=float, metavar="SECONDS", help=about)
        about = "nobody writes to the source any more: leave it open"
        added.add_argument("--writers-stopped", action="store_true", help=about)
        about = "the source is gone: go on with what the cluster has"
        added.add_argument("--source-lost", action="store_true", help=about)
        added.add_argument("--unchecked", action="store_true", help="skip the comparison of the data")
        added.add_argument(
            "--repair", action="store_true", help="copy keys that differ from the source again"
        )
    if verb == "events":
        added.add_argument("-w", "--watch", action="store_true", help="go on with those that come")
    if verb == "report":
        added.add_argument(
            "-f", "--file", help="the archive, by default NAME-report-TIME.tar.gz in this folder"
        )
    if verb == "switchover":
        added.add_argument("where", metavar="SHARD[/POD]", help="the shard, and who is to serve it")
    if verb == "rotate":
        about = "one of spec.users; without it the user default"
        added.add_argument("user", metavar="USER", nargs="?", default=DEFAULT, help=about)


def _time(text: str) -> int:
    try:
        return parse_time(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
