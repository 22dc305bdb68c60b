"""Parse and dispatch `redoubt-cli --cluster SUBCOMMAND`.

Subcommands, options, messages and exit codes match redis-cli 7.0. A cluster may mix Redoubt, Redis and Valkey
nodes. A ClusterError becomes a message and exit code 1.

Source: `redis-cli --cluster help` and the redis-cli page of the Redis documentation.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from redoubt.cli.cluster import backup, create, fix, key_import, members, reshard
from redoubt.cli.cluster.check import check, show_info
from redoubt.cli.cluster.slot_migration import parse_count
from redoubt.cli.cluster.view import Cluster, node_at
from redoubt.cli.options import Options
from redoubt.toolkit.nodes import ClusterError

WRONG_NUMBER: Final = "[ERR] Wrong number of arguments for specified --cluster sub command"
ADDRESS: Final = "<host:port> or <host> <port> - separated by either colon or space"


@dataclass(frozen=True, slots=True)
class Subcommand:
    """A subcommand's handler, minimum number of arguments and help text."""

    run: Callable[[Options, list[str]], int]
    words_min: int
    arguments: str
    options: tuple[str, ...] = ()


def run(options: Options) -> int:
    """Run the selected subcommand and return the exit code."""
    subcommand = SUBCOMMANDS.get(options.mode_value)
    if subcommand is None:
        print("Unknown --cluster subcommand")
        return 1
    if len(options.words) < subcommand.words_min:
        print(WRONG_NUMBER)
        return 1
    try:
        return subcommand.run(options, options.words)
    except ClusterError as error:
        print(error)
        return 1


def load_cluster(options: Options, words: list[str]) -> tuple[Cluster, list[str]]:
    """Load the cluster at `host:port` or `host port`. Also return the remaining arguments."""
    if ":" in words[0]:
        return Cluster(options, node_at(options, words[0])), words[1:]
    if len(words) > 1 and words[1].isdigit():
        return Cluster(options, node_at(options, f"{words[0]}:{words[1]}")), words[2:]
    raise ClusterError(
        "[ERR] Invalid arguments: you need to pass either a valid address (ie. 120.0.0.1:7000) or space "
        "separated "
        "IP and port (ie. 120.0.0.1 7000)"
    )


def _create(options: Options, words: list[str]) -> int:
    return create.create(options, words, parse_count(options.mode_options.get("--cluster-replicas", "0")))


def _check(options: Options, words: list[str]) -> int:
    cluster, _ = load_cluster(options, words)
    show_info(cluster)
    return 1 if check(cluster, "--cluster-search-multiple-owners" in options.mode_options) else 0


def _info(options: Options, words: list[str]) -> int:
    show_info(load_cluster(options, words)[0])
    return 0


def _fix(options: Options, words: list[str]) -> int:
    cluster, _ = load_cluster(options, words)
    show_info(cluster)
    return fix.fix(options, cluster)


def _reshard(options: Options, words: list[str]) -> int:
    return reshard.reshard(options, load_cluster(options, words)[0])


def _rebalance(options: Options, words: list[str]) -> int:
    # --cluster-weight takes several values. All but the first arrive as positional arguments.
    weights = [options.mode_options["--cluster-weight"]] if "--cluster-weight" in options.mode_options else []
    weights += [word for word in words if "=" in word]
    cluster, _ = load_cluster(options, [word for word in words if "=" not in word])
    return reshard.rebalance(options, cluster, weights)


def _add_node(options: Options, words: list[str]) -> int:
    return members.add_node(options, words[0], load_cluster(options, words[1:])[0])


def _del_node(options: Options, words: list[str]) -> int:
    cluster, rest = load_cluster(options, words)
    return members.del_node(cluster, _one(rest))


def _call(options: Options, words: list[str]) -> int:
    cluster, rest = load_cluster(options, words)
    if not rest:
        raise ClusterError(WRONG_NUMBER)
    return members.call(options, cluster, rest)


def _set_timeout(options: Options, words: list[str]) -> int:
    cluster, rest = load_cluster(options, words)
    return members.set_timeout(cluster, _one(rest))


def _import(options: Options, words: list[str]) -> int:
    return key_import.import_keys(options, load_cluster(options, words)[0])


def _backup(options: Options, words: list[str]) -> int:
    cluster, rest = load_cluster(options, words)
    return backup.backup(cluster, _one(rest))


def _one(words: list[str]) -> str:
    if len(words) != 1:
        raise ClusterError(WRONG_NUMBER)
    return words[0]


def _help(options: Options, words: list[str]) -> int:
    print("Cluster Manager Commands:")
    for name, subcommand in SUBCOMMANDS.items():
        print(f"  {name:<15}{subcommand.arguments}")
        for option in subcommand.options:
            print(f"{'':17}--cluster-{option}")
    print(
        "\nFor check, fix, reshard, del-node, set-timeout, info, rebalance, call, import, backup you can "
        "specify the "
        "host and port of any working node in the cluster.\n\nCluster Manager Options:\n"
        "  --cluster-yes  Automatic yes to cluster commands prompts\n"
    )
    return 1  # The same exit code as redis-cli.


MIGRATE_FLAGS: Final = ("timeout <arg>", "pipeline <arg>", "replace")
SUBCOMMANDS: Final = {
    "create": Subcommand(_create, 1, "host1:port1 ... hostN:portN", ("replicas <arg>",)),
    "check": Subcommand(_check, 1, ADDRESS, ("search-multiple-owners",)),
    "info": Subcommand(_info, 1, ADDRESS),
    "fix": Subcommand(_fix, 1, ADDRESS, ("search-multiple-owners", "fix-with-unreachable-masters")),
    "reshard": Subcommand(
        _reshard, 1, ADDRESS, ("from <arg>", "to <arg>", "slots <arg>", "yes", *MIGRATE_FLAGS)
    ),
    "rebalance": Subcommand(
        _rebalance,
        1,
        ADDRESS,
        (
            "weight <node1=w1...nodeN=wN>",
            "use-empty-masters",
            "timeout <arg>",
            "simulate",
            "pipeline <arg>",
            "threshold <arg>",
            "replace",
        ),
    ),
    "add-node": Subcommand(
        _add_node, 2, "new_host:new_port existing_host:existing_port", ("slave", "master-id <arg>")
    ),
    "del-node": Subcommand(_del_node, 2, "host:port node_id"),
    "call": Subcommand(_call, 2, "host:port command arg arg .. arg", ("only-masters", "only-replicas")),
    "set-timeout": Subcommand(_set_timeout, 2, "host:port milliseconds"),
    "import": Subcommand(
        _import,
        1,
        "host:port",
        ("from <arg>", "from-user <arg>", "from-pass <arg>", "from-askpass", "copy", "replace"),
    ),
    "backup": Subcommand(_backup, 2, "host:port backup_directory"),
    "help": Subcommand(_help, 0, ""),
}
