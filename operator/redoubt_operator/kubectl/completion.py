"""Shell completion for `kubectl redoubt`: subcommands, options and names.

kubectl runs `kubectl_complete-redoubt` with the words after `kubectl redoubt`, and the last word is the one
to complete. Each output line is a choice, optionally followed by a tab and a description. The last line is a
directive for the shell: `:4` offers nothing else, and `:0` offers files.

Names come from the Kubernetes cluster that the earlier words select. A failed or slow lookup yields no
choices and no error, because a message would garble the command line.

Source: kubectl's documentation of plugins.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.arguments import VERBS, arguments_of
from redoubt_operator.kubectl.clusters import NoSuchCluster, check_names, list_clusters, read_cluster
from redoubt_operator.kubectl.kubeconfig import KubeconfigError, connect
from redoubt_operator.kubectl.rotation import DEFAULT

COMPLETE: Final = "__complete"
"""The hidden subcommand for completion, used when the plugin is installed as a single file."""
TIMEOUT_S: Final = 3.0  # A user is waiting at the prompt.
NOTHING_ELSE: Final = ":4"
FILES: Final = ":0"


def main(words: Sequence[str] | None = None) -> None:
    """Run `kubectl_complete-redoubt` with these words, by default the process's arguments."""
    sys.stdout.write("".join(f"{line}\n" for line in complete(sys.argv[1:] if words is None else words)))


def complete(words: Sequence[str]) -> list[str]:
    """Return the output lines that complete the last word, which may be empty."""
    *before, begun = words or [""]
    if not before:
        return [
            *(f"{verb}\t{about}" for verb, about in VERBS.items() if verb.startswith(begun)),
            NOTHING_ELSE,
        ]
    line = _read(before)
    if line is None:
        return [NOTHING_ELSE]
    if line.awaited in ("kubeconfig", "file"):
        return [FILES]
    if begun.startswith("-") and not line.is_value:
        choices = [f"{flag}\t{about}" for flag, about in line.flags.items()]
    else:
        choices = list(line.choices) or asyncio.run(_names(line))
    return [*(one for one in choices if one.startswith(begun)), NOTHING_ELSE]


@dataclass(frozen=True, slots=True)
class _Line:
    """The parsed words before the last word."""

    given: Mapping[str, str]  # The values so far, by argparse destination.
    awaited: str = ""  # The argument whose value comes next, or empty.
    is_value: bool = False  # The next word is the value of an option.
    choices: Sequence[str] = ()  # The awaited argument's fixed choices.
    flags: Mapping[str, str] = field(default_factory=dict)  # The unused options, with their help.


def _read(before: Sequence[str]) -> _Line | None:
    """Parse the words as argparse would. Return None for an unknown subcommand."""
    verb, *words = before
    if verb not in VERBS:
        return None
    actions = arguments_of(verb)
    flags = {flag: action for action in actions for flag in action.option_strings}
    places = [action for action in actions if not action.option_strings]
    given: dict[str, str] = {}
    waiting: argparse.Action | None = None
    for word in words:
        flag, _, value = word.partition("=")
        if waiting is not None:
            given[waiting.dest] = word
            waiting = None
        elif flag in flags:
            action = flags[flag]
            given[action.dest] = value
            waiting = action if action.nargs != 0 and not value else None
        elif places:
            given[places.pop(0).dest] = word
    left = {
        flag: str(action.help)
        for flag, action in flags.items()
        if flag.startswith("--") and action.dest not in given and action.help != argparse.SUPPRESS
    }
    awaited = waiting or (places[0] if places else None)
    if awaited is None:
        return _Line(given, flags=left)
    return _Line(given, awaited.dest, waiting is not None, list(awaited.choices or ()), left)


async def _names(line: _Line) -> list[str]:
    """Return the names for the awaited argument, or none after an error or a timeout."""
    if not line.awaited:
        return []
    try:
        async with asyncio.timeout(TIMEOUT_S):
            connection = await connect(line.given.get("kubeconfig"), line.given.get("context"))
            try:
                namespace = line.given.get("namespace") or connection.namespace
                return await _list_names(connection.kube, namespace, line)
            finally:
                await connection.kube.close()
    except ApiError, KubeconfigError, NoSuchCluster, TimeoutError:
        return []


async def _list_names(kube: Kube, namespace: str, line: _Line) -> list[str]:
    name = line.given.get("name")
    match line.awaited:
        case "name":
            return [one["metadata"]["name"] for one in await list_clusters(kube, namespace)]
        case "namespace":
            return sorted({one["metadata"]["namespace"] for one in await list_clusters(kube, "")})
        case "where" | "user" if name:
            check_names(namespace, name)
            manifest = await read_cluster(kube, namespace, name)
            return _switchover_targets(manifest) if line.awaited == "where" else _users(manifest)
    return []


def _switchover_targets(manifest: Json) -> list[str]:
    """Return each shard, and each `shard/pod` of a synced replica."""
    return [
        place
        for row in (manifest.get("status") or {}).get("shards") or []
        for place in (
            str(row["shard"]),
            *(f"{row['shard']}/{one['pod']}" for one in row.get("members") or [] if one["state"] == "InSync"),
        )
    ]


def _users(manifest: Json) -> list[str]:
    return [DEFAULT, *(str(one["name"]) for one in (manifest.get("spec") or {}).get("users") or [])]
