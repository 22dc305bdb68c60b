"""The command line of `kubectl redoubt`: subcommands, options and their help.

A usage error ends the program with exit status 2 before any request is sent. Deprecated option names keep
working and are hidden from the help and from shell completion.
"""

from __future__ import annotations

import argparse
import math
import sys
from contextlib import suppress
from functools import partial
from textwrap import fill
from typing import Final

from redoubt.backup.times import parse_time
from redoubt.version import REDOUBT_VERSION
from redoubt_operator.kubectl.check.risks import RISKS
from redoubt_operator.kubectl.operations import RESULT_TIMEOUT_S
from redoubt_operator.kubectl.restart import RESTART_TIMEOUT_S
from redoubt_operator.kubectl.rotation import DEFAULT
from redoubt_operator.kubectl.selftest.limits import STEP_TIMEOUT_S
from redoubt_operator.kubectl.top import SORT_KEYS
from redoubt_operator.kubectl.top_users import USER_SORT_KEYS

VERBS: Final = {
    "status": "Show the status of a cluster, or list clusters",
    "why": "Explain what the operator is doing and what blocks it",
    "events": "List the Events of a cluster and its Pods",
    "top": "Show throughput, memory and lag per Pod",
    "memory": "Explain what fills the memory of all shards",
    "console": "Port-forward to the web console",
    "connect": "Run redoubt-cli against a cluster",
    "report": "Collect diagnostics for a bug report",
    "check": "Check a cluster or a manifest for errors and risks",
    "selftest": "Test failover, updates and backups with a temporary cluster",
    "pause": "Stop the operator from changing a cluster",
    "resume": "Resume the reconciliation of a paused cluster",
    "restart": "Replace all Pods in a rolling update",
    "switchover": "Promote a replica to master of its shard",
    "promote": "Make a standby site the primary site",
    "rebalance": "Rebalance slots by memory usage and load",
    "backup": "Create an on-demand backup",
    "backups": "List backups and recoverable time ranges",
    "restore": "Restore a backup or a point in time into a new cluster",
    "copies": "List, fetch or discard kept copies",
    "cutover": "Complete a migration from Redis or Valkey",
    "rotate": "Rotate the password of a user",
}
# For each subcommand: the help text after the summary, and the arguments of the examples.
DETAILS: Final = {
    "status": ("Blockers and unhealthy conditions come first.", ("-A", "demo", "demo --watch")),
    "why": ("The output ends with the five most recent Events.", ("demo",)),
    "events": ("The oldest Event comes first.", ("demo --watch",)),
    "top": ("Rates are measured between two scrapes.", ("demo", "demo --users", "-A --sort memory --watch")),
    "memory": (
        "The report shows key names, so the command needs the same permissions as connect.",
        ("demo", "demo --hot-keys", "demo -o json"),
    ),
    "console": ("The command prints a local URL and runs until you press Ctrl-C.", ("demo",)),
    "connect": (
        (
            "The client runs in a master's Pod and authenticates as the default user. If that user is "
            "disabled, the client authenticates as the first administrator in spec.users."
        ),
        ("demo", "demo GET greeting", "demo -- --bigkeys", "demo -- --user app --askpass"),
    ),
    "report": ("The archive holds manifests, Events and logs, but no Secrets.", ("demo",)),
    "check": (
        (
            "With -f and a kubeconfig, the command also predicts the effect of applying the manifest. The "
            "command changes nothing."
        ),
        ("demo", "-f demo.yaml", "-f clusters/ --offline --strict --ignore tls"),
    ),
    "selftest": (
        (
            "The command writes from a Pod, and prints the write pause and the lost writes of each step. It "
            "changes no existing object, and removes its cluster at the end, also after Ctrl-C."
        ),
        ("-n shop", "-n shop -f demo.yaml -o json"),
    ),
    "pause": ("The pause also lasts if Flux or Helm manages the cluster.", ("demo",)),
    "resume": ("The command waits until the operator confirms.", ("demo",)),
    "restart": ("The command waits for the end of the update.", ("demo", "demo --no-wait")),
    "switchover": ("The command waits for the result.", ("demo 0", "demo 0/demo-0-1")),
    "promote": (
        (
            "The command sets spec.sites.primary to this site and waits for the switchover, which loses no "
            "write and needs the same edit at the other site. If the primary site is lost, use --force."
        ),
        ("demo --context us", "demo --context us --force"),
    ),
    "rebalance": ("The command waits up to 90 seconds. A longer rebalance continues afterwards.", ("demo",)),
    "backup": (
        (
            "The backup uses the settings of the cluster's RedoubtBackupSchedule, or else of its newest "
            "RedoubtBackup. The command waits for the result."
        ),
        ("demo",),
    ),
    "backups": ("The cluster does not have to exist any more.", ("demo",)),
    "restore": (
        (
            "The new cluster inherits the spec of the source cluster. The command waits until the new "
            "cluster is Ready."
        ),
        ("demo restored", "demo restored --time 2026-01-31T14:05:00Z"),
    ),
    "copies": (
        "A kept copy is a file or a volume that may have writes that the cluster lacks.",
        ("demo", "demo --fetch demo-0-0/diverged-1.rdb", "demo --discard data-demo-0-0"),
    ),
    "cutover": (
        (
            "The command pauses writes on the source in spec.bootstrap.replicaOf, verifies the data and "
            "opens the cluster for writes."
        ),
        ("demo",),
    ),
    "rotate": (
        (
            "The command writes a random password to the user's Secret and waits until every member "
            "accepts it. The previous password stays valid for spec.auth.keepPreviousFor."
        ),
        ("demo", "demo app"),
    ),
}
DEFAULT_NAMESPACE: Final = "redoubt-system"
MUTATING_VERBS: Final = frozenset(
    {"restart", "switchover", "promote", "rebalance", "backup", "restore", "rotate", "pause", "resume"}
)
DEPRECATED_SORT_KEYS: Final = {"full": "memory-percent", "behind": "lag"}
HELP_COLUMNS: Final = 78
GLOBAL_FLAGS: Final = ("-n", "--namespace", "--context", "--kubeconfig")


def read_arguments(arguments: list[str] | None = None) -> argparse.Namespace:
    """Parse the arguments, by default the process's. A usage error raises SystemExit(2)."""
    parser = make_parser()
    options = _parse(parser, sys.argv[1:] if arguments is None else arguments)
    if options.verb in ("status", "top") and options.name and options.all_namespaces:
        parser.error("--all-namespaces cannot be combined with a cluster name")
    if options.verb == "status" and options.watch and (options.output or not options.name):
        parser.error("--watch requires a cluster name and cannot be combined with --output")
    if options.verb == "top" and options.sort not in (keys := USER_SORT_KEYS if options.users else SORT_KEYS):
        parser.error(f"{'with' if options.users else 'without'} --users, --sort takes {', '.join(keys)}")
    if options.verb == "check" and bool(options.name) == bool(options.filename):
        parser.error("check requires either a cluster name or --filename")
    if options.verb == "check" and options.name and options.offline:
        parser.error("--offline requires --filename")
    return options


def _parse(parser: argparse.ArgumentParser, words: list[str]) -> argparse.Namespace:
    """Parse with the global flags in any position before `--`, as kubectl does.

    argparse ends a list of positional arguments at the first flag, so the flags move next to the subcommand.
    """
    flags: list[str] = []
    others: list[str] = []
    rest = iter(words)
    for word in rest:
        if word == "--":
            break
        if word in GLOBAL_FLAGS:
            flags += [word, next(rest, "--")]  # argparse reports `--` as a missing value.
        elif word.startswith("-n") or word.partition("=")[0] in GLOBAL_FLAGS:
            flags.append(word)
        else:
            others.append(word)
    line, verbatim = [*others[:1], *flags, *others[1:]], list(rest)
    if others[:1] == ["connect"] and others[1:]:
        options = parser.parse_args(line)
        options.command = [*options.command, *verbatim]  # argparse would drop a second `--`.
        return options
    return parser.parse_args([*line, "--", *verbatim] if verbatim else line)


def make_parser() -> argparse.ArgumentParser:
    """Build the parser for all subcommands."""
    parser = argparse.ArgumentParser(
        prog="kubectl redoubt",
        description="Inspect and manage Redoubt clusters on Kubernetes.",
        epilog='Use "kubectl redoubt COMMAND --help" for the options and examples of a command.',
    )
    parser.add_argument("--version", action="version", version=f"kubectl-redoubt {REDOUBT_VERSION}")
    verbs = parser.add_subparsers(dest="verb", required=True, title="commands", metavar="COMMAND")
    for verb, summary in VERBS.items():
        details, examples = DETAILS[verb]
        added = verbs.add_parser(
            verb,
            help=summary,
            description=fill(f"{summary}. {details}", HELP_COLUMNS),
            epilog="examples:\n" + "\n".join(f"  kubectl redoubt {verb} {one}" for one in examples),
            formatter_class=argparse.RawDescriptionHelpFormatter,
        )
        _add_arguments(verb, added)
    return parser


def arguments_of(verb: str) -> list[argparse.Action]:
    """Return a subcommand's options and positional arguments, in order."""
    parser = argparse.ArgumentParser()
    _add_arguments(verb, parser)
    return parser._actions  # argparse has no public accessor.


def _add_arguments(verb: str, added: argparse.ArgumentParser) -> None:
    add = added.add_argument
    if verb in ("status", "top"):
        add("name", metavar="CLUSTER", nargs="?", help="name of the RedoubtCluster (default: all clusters)")
        add("-A", "--all-namespaces", action="store_true", help="include clusters in all namespaces")
    elif verb == "check":
        add("name", metavar="CLUSTER", nargs="?", help="name of a running RedoubtCluster")
    elif verb == "console":
        add("name", metavar="CLUSTER", nargs="?", help="name of the RedoubtCluster to show first")
    elif verb == "selftest":
        added.set_defaults(name=None)
    else:
        add("name", metavar="CLUSTER", help="name of the RedoubtCluster")
    _add_own(verb, added)
    add("-n", "--namespace", help="namespace of the cluster (default: the context's namespace)")
    add("--context", help="kubeconfig context to use (default: the current context)")
    add("--kubeconfig", metavar="FILE", help="kubeconfig file (default: $KUBECONFIG or ~/.kube/config)")


def _add_own(verb: str, added: argparse.ArgumentParser) -> None:
    """Add the arguments that are specific to a subcommand."""
    add = added.add_argument
    match verb:
        case "status":
            add("-w", "--watch", action="store_true", help="refresh every second and show the slot map")
            add("-o", "--output", choices=["json"], help="print the status as JSON")
        case "top":
            add("-w", "--watch", action="store_true", help="refresh every two seconds")
            add("--users", action="store_true", help="show the usage of each ACL user instead of each Pod")
            keys = list({**SORT_KEYS, **USER_SORT_KEYS})
            about = f"sort in descending order by one of {', '.join(keys)} (default: commands)"
            add("--sort", type=_sort_key, choices=keys, default="commands", metavar="KEY", help=about)
        case "memory":
            _add_memory(added)
        case "console":
            about = f"namespace of the operator (default: {DEFAULT_NAMESPACE})"
            add("--operator-namespace", default=DEFAULT_NAMESPACE, metavar="NAMESPACE", help=about)
        case "connect":
            about = "command to run (default: an interactive session). Put -- before redoubt-cli options"
            add("command", metavar="ARG", nargs="*", default=[], help=about)
        case "restore":
            _add_restore(added)
        case "copies":
            either = added.add_mutually_exclusive_group().add_argument
            either("--fetch", metavar="COPY", help="download a file into the current directory")
            either("--discard", metavar="COPY", help="delete a copy, and lose the writes that only it has")
        case "cutover":
            _add_cutover(added)
        case "promote":
            _add_promote(added)
        case "restart":
            _add_waiting(added, "the restart is unfinished", RESTART_TIMEOUT_S)
        case "pause" | "resume":
            _add_waiting(added, "the operator has not confirmed", RESULT_TIMEOUT_S)
        case "check":
            _add_check(added)
        case "selftest":
            _add_selftest(added)
        case "events":
            add("-w", "--watch", action="store_true", help="keep printing new Events")
        case "report":
            add("-f", "--file", help="output file (default: ./CLUSTER-report-TIME.tar.gz)")
        case "switchover":
            add("where", metavar="SHARD[/POD]", help="shard number and, optionally, the replica to promote")
        case "rotate":
            about = "ACL user from spec.users (default: the default user)"
            add("user", metavar="USER", nargs="?", default=DEFAULT, help=about)


def _add_check(added: argparse.ArgumentParser) -> None:
    add = added.add_argument
    about = "manifest file or directory to check, or - for standard input. Can be repeated"
    add("-f", "--filename", action="append", default=[], metavar="FILE", help=about)
    add("--offline", action="store_true", help="do not contact Kubernetes (default without a kubeconfig)")
    add("--strict", action="store_true", help="exit with status 1 for a risk, and not only for an error")
    risks, about = [one.name for one in RISKS], "accept the risk with this name. Can be repeated"
    add("--ignore", action="append", default=[], choices=risks, metavar="RISK", help=about)


def _add_selftest(added: argparse.ArgumentParser) -> None:
    add = added.add_argument
    about = "take the settings from the RedoubtCluster in this file, or - for standard input"
    add("-f", "--filename", dest="file", metavar="FILE", help=about)
    about = "StorageClass of the volumes (default: that of the manifest, or the default class)"
    add("--storage-class", metavar="NAME", help=about)
    add("-o", "--output", choices=["json"], help="print the results as JSON")
    about = f"fail a step that makes no progress for this time (default: {STEP_TIMEOUT_S:g})"
    add("--timeout", type=_seconds, default=STEP_TIMEOUT_S, metavar="SECONDS", help=about)


def _add_memory(added: argparse.ArgumentParser) -> None:
    add = added.add_argument
    add("-o", "--output", choices=["json"], help="print the report as JSON")
    about = "number of prefixes and keys to list, up to 50 (default: 10)"
    add("--top", type=partial(_count, 50), default=10, metavar="N", help=about)
    add("--hot-keys", action="store_true", help="also measure the busiest keys, which lowers throughput")
    about = "length of the measurement of --hot-keys (default: 5)"
    add("--duration", type=partial(_count, 3600), default=5, metavar="SECONDS", help=about)
    add("--user", help="ACL user from spec.users (default: the user that connect takes)")
    about = "give up on a shard after this time (default: 60)"
    add("--timeout", type=_seconds, default=60.0, metavar="SECONDS", help=about)


def _add_restore(added: argparse.ArgumentParser) -> None:
    add = added.add_argument
    add("new", metavar="NEW", help="name of the RedoubtCluster to create")
    of_what = added.add_mutually_exclusive_group()
    about = "RedoubtBackup to restore (default: the newest complete backup)"
    of_what.add_argument("--backup", metavar="NAME", help=about)
    about = (
        "point in time to restore from the archive, such as 2026-01-31T14:05:00Z, "
        "'2026-01-31 15:05 +01:00' or latest. A time without a zone is UTC"
    )
    of_what.add_argument("--time", type=_time, metavar="TIME", help=about)
    about = "do not check --time against the recoverable ranges in the cluster's status"
    add("--skip-range-check", dest="unchecked", action="store_true", help=about)
    add("--unchecked", action="store_true", help=argparse.SUPPRESS)
    add("--shards", type=int, metavar="N", help="number of shards (default: same as the source cluster)")


def _add_cutover(added: argparse.ArgumentParser) -> None:
    add = added.add_argument
    about = "maximum length of the write pause on the source (default: 5)"
    add("--pause-timeout", dest="hold", type=float, metavar="SECONDS", help=about)
    add("--hold", type=float, help=argparse.SUPPRESS)
    add("--writers-stopped", action="store_true", help="all writers are stopped: do not pause the source")
    about = "the source is lost: open the cluster with the data copied so far"
    add("--source-lost", action="store_true", help=about)
    add("--skip-verify", dest="unchecked", action="store_true", help="do not compare the data")
    add("--unchecked", action="store_true", help=argparse.SUPPRESS)
    add("--repair", action="store_true", help="overwrite or delete keys that differ from the source")
    about = "detached server of the source whose writes the cluster does not need. Can be repeated"
    add("--ignore-master", action="append", default=[], metavar="HOST:PORT", help=about)


def _add_promote(added: argparse.ArgumentParser) -> None:
    about = "promote without the primary site, and lose the writes that this site has not received"
    added.add_argument("--force", action="store_true", help=about)
    about = "with --force: promote this site although it lacks slots, or another standby has more writes"
    added.add_argument("--accept-stale", action="store_true", help=about)
    _add_waiting(added, "the site is not the primary", RESULT_TIMEOUT_S)


def _add_waiting(added: argparse.ArgumentParser, failure: str, default_s: float) -> None:
    waiting = added.add_mutually_exclusive_group()
    default = f"{default_s:g}" if default_s < math.inf else "no limit"
    about = f"fail if {failure} after this time (default: {default})"
    waiting.add_argument("--timeout", type=_seconds, default=default_s, metavar="SECONDS", help=about)
    waiting.add_argument("--no-wait", action="store_true", help="exit as soon as the request is submitted")


def _seconds(text: str) -> float:
    with suppress(ValueError):
        if 0 < (value := float(text)) < math.inf:
            return value
    raise argparse.ArgumentTypeError(f"{text!r} is not a positive number of seconds")


def _count(maximum: int, text: str) -> int:
    if text.isdecimal() and 1 <= int(text) <= maximum:
        return int(text)
    raise argparse.ArgumentTypeError(f"{text!r} is not a whole number from 1 to {maximum}")


def _sort_key(text: str) -> str:
    return DEPRECATED_SORT_KEYS.get(text, text)


def _time(text: str) -> int:
    try:
        return parse_time(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
