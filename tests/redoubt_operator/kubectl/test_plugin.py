"""`kubectl redoubt` from its arguments to its exit status."""

from __future__ import annotations

import json
import shlex
from importlib.metadata import version
from pathlib import Path
from typing import Any

import pytest

from redoubt_operator.kubectl.arguments import VERBS, read_arguments
from redoubt_operator.resource.codegen.status_schema import status_schema
from tests.redoubt_operator.fake_api import FakeApi
from tests.redoubt_operator.kubectl_command import CLUSTERS, Ended, called, command

Capture = pytest.CaptureFixture[str]


def api_with(**statuses: dict[str, Any]) -> FakeApi:
    """An API server with these clusters in the namespace shop."""
    api = FakeApi()
    for name, status in statuses.items():
        api.put(f"{CLUSTERS}/{name}", {"metadata": {"generation": 2}, "spec": {}, "status": status})
    return api


RUNNING = {
    "observedGeneration": 2,
    "phase": "Running",
    "message": "all is well",
    "members": "3/3",
    "slots": 16384,
}


def test_status_as_json_is_the_status_with_every_field(tmp_path: Path, capsys: Capture) -> None:
    ended = command(api_with(cache=RUNNING), tmp_path, capsys, "status", "cache", "-o", "json")
    document = json.loads(ended.output)
    assert (ended.status, ended.errors) == (0, "")
    assert list(document)[:3] == ["namespace", "name", "generation"]
    assert document["name"] == "cache"
    assert document.items() >= RUNNING.items()
    assert set(status_schema()["properties"]) <= set(document)
    assert (document["shards"], document["lastFailover"]) == ([], None)


def test_status_without_a_name_lists_the_clusters(tmp_path: Path, capsys: Capture) -> None:
    api = api_with(cache=RUNNING, basket={})
    assert command(api, tmp_path, capsys, "status").output.splitlines() == [
        "NAME    PHASE    MEMBERS  SLOTS  MEMORY  MESSAGE",
        "basket  Unknown                          Not reconciled yet",
        "cache   Running  3/3      16384          all is well",
    ]
    listed = json.loads(command(api, tmp_path, capsys, "status", "-o", "json").output)
    assert [one["name"] for one in listed["items"]] == ["basket", "cache"]
    assert listed["items"][1] == json.loads(
        command(api, tmp_path, capsys, "status", "cache", "--output=json").output
    )


def test_clusters_of_all_namespaces_have_them_in_front(tmp_path: Path, capsys: Capture) -> None:
    api = api_with(cache=RUNNING)
    api.objects["/apis/redoubt.dev/v1alpha1/redoubtclusters"] = {"items": [*api.objects.values()]}
    shown = command(api, tmp_path, capsys, "status", "-A").output.splitlines()
    assert shown[1].split()[:3] == ["shop", "cache", "Running"]


def test_no_clusters_are_no_error(tmp_path: Path, capsys: Capture) -> None:
    assert command(FakeApi(), tmp_path, capsys, "status") == Ended(
        0, "", "No RedoubtClusters found in namespace shop.\n"
    )
    assert json.loads(command(FakeApi(), tmp_path, capsys, "status", "-o", "json").output) == {"items": []}


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["status", "gone"], "RedoubtCluster gone not found in namespace shop"),
        (["status", "gone", "-n", "bank", "-o", "json"], "RedoubtCluster gone not found in namespace bank"),
        (["status", "rdc/cache"], "invalid cluster name 'rdc/cache'"),
        (["rebalance", ""], "invalid cluster name ''"),
        (["status", "-n", "a/b"], "invalid namespace name 'a/b'"),
        (["switchover", "gone", "1"], "RedoubtCluster gone not found in namespace shop"),
        (["rotate", "gone"], "RedoubtCluster gone not found in namespace shop"),
        (["status", "--context", "typo"], "typo"),
    ],
)
def test_a_failed_command_prints_an_error_and_exits_with_1(
    tmp_path: Path, capsys: Capture, arguments: list[str], said: str
) -> None:
    ended = command(FakeApi(), tmp_path, capsys, *arguments)
    assert (ended.status, ended.output) == (1, "")
    assert ended.errors.startswith("kubectl redoubt: ")
    assert said in ended.errors


def test_a_missing_crd_is_reported(tmp_path: Path, capsys: Capture) -> None:
    api = FakeApi()
    api.unknown_groups = {"redoubt.dev"}
    for line in (["status"], ["status", "cache"]):
        assert "the RedoubtCluster CRD is not installed" in command(api, tmp_path, capsys, *line).errors


def test_an_api_error_is_printed_without_control_characters(tmp_path: Path, capsys: Capture) -> None:
    api = FakeApi()
    api.answers, api.words = [(403, {})], "not for \x1b[31myou"
    assert command(api, tmp_path, capsys, "status", "cache").errors.endswith("not for [31myou")


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ([], "COMMAND"),
        (["stauts"], "invalid choice: 'stauts'"),
        (["status", "cache", "-o", "yaml"], "invalid choice: 'yaml'"),
        (["status", "cache", "-A"], "--all-namespaces cannot be combined with a cluster name"),
        (["status", "--watch"], "--watch requires a cluster name"),
        (["status", "cache", "-w", "-o", "json"], "--watch requires a cluster name"),
        (["switchover", "cache"], "SHARD[/POD]"),
    ],
)
def test_arguments_without_sense_are_exit_status_2(capsys: Capture, arguments: list[str], said: str) -> None:
    ended = called(tuple(arguments), capsys)
    assert (ended.status, ended.output) == (2, "")
    assert said in ended.errors


@pytest.mark.parametrize(
    ("command_line", "deprecated", "standard"),
    [
        ("restore cache again", "--unchecked", "--skip-range-check"),
        ("cutover cache", "--unchecked", "--skip-verify"),
        ("cutover cache", "--hold=2", "--pause-timeout=2"),
        ("top", "--sort=full", "--sort=memory-percent"),
        ("top", "--sort=behind", "--sort=lag"),
    ],
)
def test_deprecated_options_work_and_are_hidden(
    capsys: Capture, command_line: str, deprecated: str, standard: str
) -> None:
    words = command_line.split()
    assert read_arguments([*words, deprecated]) == read_arguments([*words, standard]) != read_arguments(words)
    shown = called((words[0], "--help"), capsys).output
    assert standard.partition("=")[0] in shown
    assert deprecated.removeprefix("--sort=").partition("=")[0] not in shown


def test_the_version_option_needs_no_command(capsys: Capture) -> None:
    assert called(("--version",), capsys).output == f"kubectl-redoubt {version('redoubt')}\n"


@pytest.mark.parametrize("verb", VERBS)
def test_the_examples_in_the_help_are_valid(capsys: Capture, verb: str) -> None:
    examples = called((verb, "--help"), capsys).output.partition("examples:\n")[2].splitlines()
    assert {read_arguments(shlex.split(line)[2:]).verb for line in examples} == {verb}


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("connect cache -n shop DBSIZE", "DBSIZE"),
        ("connect -n shop cache DBSIZE", "DBSIZE"),
        ("-n shop connect cache DBSIZE", "DBSIZE"),
        ("connect cache LRANGE a --namespace=shop 0 -1", "LRANGE a 0 -1"),
        ("connect cache -n shop -- -n 1 SET a --", "-n 1 SET a --"),
        ("connect cache ZCOUNT a -n shop -- -inf +inf", "ZCOUNT a -inf +inf"),
        ("connect -n shop -- cache --bigkeys", "--bigkeys"),
        ("connect cache -n shop", ""),
    ],
)
def test_connect_takes_flags_in_any_position(line: str, words: str) -> None:
    options = read_arguments(line.split())
    assert (options.name, options.namespace, options.command) == ("cache", "shop", words.split())


def test_rotate_takes_flags_in_any_position() -> None:
    options = read_arguments(["rotate", "cache", "-n", "shop", "app"])
    assert (options.name, options.namespace, options.user) == ("cache", "shop", "app")
