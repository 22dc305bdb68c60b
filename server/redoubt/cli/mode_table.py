"""List the modes, such as `--scan` and `--cluster`, which run instead of a command or the prompt.

To add a mode, add a row to MODES and a module with `run(options: Options) -> int`, which returns the exit
code. `program.py` imports the module on demand, so that a single command starts fast. A mode's own options
are part of its row, and their values arrive in `options.mode_options`.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class ModeOption(NamedTuple):
    """An option of one mode. An empty `value` makes the option a flag."""

    name: str
    value: str
    help: str


class Mode(NamedTuple):
    """One mode. With `takes_words`, arguments may appear between options: `--cluster create a:1 b:2`."""

    name: str
    module: str
    help: str
    value: str = ""  # The placeholder in --help. The value goes to `options.mode_value`.
    options: tuple[ModeOption, ...] = ()
    takes_words: bool = False


CLUSTER_OPTIONS: Final = tuple(
    ModeOption(f"--cluster-{name}", value, help)
    for name, value, help in (
        ("replicas", "<n>", "create: number of replicas per master (default: 0)."),
        ("from", "<arg>", "reshard: source node IDs, or all. import: host:port of the source."),
        ("to", "<id>", "reshard: node ID of the receiving master."),
        ("slots", "<n>", "reshard: number of slots to move."),
        ("weight", "<id=w>", "rebalance: weights of one or more masters (default: 1 each)."),
        ("use-empty-masters", "", "rebalance: also assign slots to empty masters."),
        ("threshold", "<percent>", "rebalance: tolerated imbalance (default: 2)."),
        ("simulate", "", "rebalance: print the plan without moving slots."),
        ("timeout", "<ms>", "Timeout of each MIGRATE (default: 60000)."),
        ("pipeline", "<n>", "Number of keys per MIGRATE (default: 10)."),
        ("replace", "", "Overwrite existing keys on the receiving node."),
        ("copy", "", "import: copy the keys instead of moving them."),
        ("from-user", "<name>", "import: ACL user on the source."),
        ("from-pass", "<password>", "import: password of the source."),
        ("from-askpass", "", "import: prompt for the password of the source."),
        ("slave", "", "add-node: add the node as a replica."),
        ("master-id", "<id>", "add-node: node ID of the new replica's master."),
        ("only-masters", "", "call: run the command on masters only."),
        ("only-replicas", "", "call: run the command on replicas only."),
        ("search-multiple-owners", "", "check, fix: look for slots that have several owners."),
        ("fix-with-unreachable-masters", "", "fix: reassign slots of unreachable masters. Can lose data."),
        ("yes", "", "Answer yes to all prompts."),
    )
)

# If the user gives several modes, the first in this table runs.
MODES: Final = (
    Mode("--latency-history", "modes.latency", "Like --latency, with a new line every 15 seconds (or -i)."),
    Mode(
        "--latency-dist",
        "modes.latency_distribution",
        "Show the latency distribution as colors, every second (or -i).",
    ),
    Mode("--latency", "modes.latency", "Sample PING latency continuously. In a pipe: for 1 second (or -i)."),
    Mode("--replica", "replica", "Simulate a replica and print the replication stream."),
    Mode("--slave", "replica", "Alias of --replica."),
    Mode("--rdb", "modes.rdb", "Transfer an RDB dump to a local file (- for stdout).", "<filename>"),
    Mode("--functions-rdb", "modes.rdb", "Like --rdb, with only the functions.", "<filename>"),
    Mode("--pipe", "modes.pipe", "Bulk load: send RESP or inline commands from standard input."),
    Mode("--bigkeys", "modes.big_keys", "Find the key with the most elements of each type."),
    Mode("--memkeys-samples", "modes.big_keys", "Like --memkeys, sampling <n> elements per key.", "<n>"),
    Mode("--memkeys", "modes.big_keys", "Find the key that uses the most memory of each type."),
    Mode("--hotkeys", "modes.hot_keys", "Find the most accessed keys. Needs an LFU eviction policy."),
    Mode("--stat", "modes.stat", "Print server statistics every second (or -i)."),
    Mode("--scan", "modes.scan", "List keys with SCAN."),
    Mode(
        "--intrinsic-latency",
        "modes.latency",
        "Measure the system's intrinsic latency for <sec> seconds.",
        "<sec>",
    ),
    Mode(
        "--eval",
        "modes.eval_script",
        "Run the Lua script in <file>: --eval file key1 key2 , arg1 arg2.",
        "<file>",
    ),
    Mode(
        "--memory-advice",
        "memory.advisor",
        "Sample keys and estimate how much memory each optimization would save.",
        options=(ModeOption("--memory-samples", "<n>", "Number of keys to sample (default: 5000)."),),
    ),
    Mode(
        "--memory-profile",
        "memory.profile",
        "Print memory statistics, a sample of <n> keys and the largest keys as JSON lines.",
        "<n>",
        (ModeOption("--memory-hot-seconds", "<sec>", "Also measure the busiest keys for <sec> seconds."),),
    ),
    Mode(
        "--cluster",
        "cluster.subcommands",
        "Run a cluster management command. `--cluster help` lists the commands.",
        "<command>",
        CLUSTER_OPTIONS,
        takes_words=True,
    ),
)
