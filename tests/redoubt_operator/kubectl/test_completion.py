"""What a shell offers after `kubectl redoubt`, in the form that kubectl reads."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import patch

import pytest

from redoubt_operator.kubectl.arguments import VERBS
from redoubt_operator.kubectl.completion import complete, main
from tests.redoubt_operator.event_loops import HANG_S, run
from tests.redoubt_operator.fake_api import FakeApi, serve
from tests.redoubt_operator.kubectl_command import CLUSTERS, arguments, called, kubeconfig


def offered(*words: str) -> list[str]:
    """The choices without their explanations; files are not offered beside them."""
    *choices, directive = complete(words)
    assert directive == ":4"
    return [one.partition("\t")[0] for one in choices]


def test_verbs_are_completed_with_descriptions() -> None:
    assert offered("") == offered() == list(VERBS)
    assert complete(["rot"]) == [f"rotate\t{VERBS['rotate']}", ":4"]


def test_flags_of_the_verb_are_offered_once() -> None:
    assert offered("status", "--o") == ["--output"]
    assert "--output" not in offered("status", "-o", "json", "--")
    assert "--output" not in offered("switchover", "--")


def test_deprecated_flags_are_not_offered() -> None:
    flags = set(offered("cutover", "--"))
    assert {"--pause-timeout", "--skip-verify"} <= flags
    assert not {"--hold", "--unchecked"} & flags


def test_values_of_flags_are_offered() -> None:
    assert offered("status", "-o", "") == ["json"]
    assert complete(["status", "--kubeconfig", ""]) == [":0"]


def test_an_unknown_verb_or_extra_argument_has_no_completions() -> None:
    assert offered("stauts", "") == []
    assert offered("status", "cache", "") == []


def from_api(api: FakeApi, folder: Path, *words: str) -> list[str]:
    async def scenario() -> list[str]:
        async with serve(api) as kube:
            config = kubeconfig(folder / "kubeconfig", kube.configuration.host)
            verb, *others = words
            return await asyncio.to_thread(offered, verb, "--kubeconfig", str(config), *others)

    with patch("redoubt_operator.kubectl.completion.TIMEOUT_S", HANG_S):
        return run(scenario())


def filled() -> FakeApi:
    api = FakeApi()
    members = [{"pod": "cache-0-0", "state": "Serving"}, {"pod": "cache-0-1", "state": "InSync"}]
    status = {"shards": [{"shard": 0, "members": members}, {"shard": 1}]}
    api.put(f"{CLUSTERS}/cache", {"spec": {"users": [{"name": "app"}]}, "status": status})
    api.put(f"{CLUSTERS}/basket", {})
    api.put(f"{CLUSTERS.replace('shop', 'bank')}/vault", {})
    return api


def test_names_come_from_the_cluster_that_the_words_lead_to(tmp_path: Path) -> None:
    assert from_api(filled(), tmp_path, "status", "") == ["basket", "cache"]
    assert from_api(filled(), tmp_path, "status", "ca") == ["cache"]
    assert from_api(filled(), tmp_path, "status", "--namespace=bank", "") == ["vault"]
    assert from_api(filled(), tmp_path, "rotate", "-n", "bank", "") == ["vault"]


def test_shards_and_users_are_completed_after_the_cluster(tmp_path: Path) -> None:
    assert from_api(filled(), tmp_path, "switchover", "cache", "") == ["0", "0/cache-0-1", "1"]
    assert from_api(filled(), tmp_path, "rotate", "cache", "") == ["default", "app"]


def test_only_namespaces_with_clusters_are_completed(tmp_path: Path) -> None:
    api = filled()
    api.objects["/apis/redoubt.dev/v1alpha1/redoubtclusters"] = {"items": list(api.objects.values())}
    assert from_api(api, tmp_path, "status", "-n", "") == ["bank", "shop"]


def test_completion_prints_nothing_after_an_error(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    api = filled()
    api.answers = [(403, {})]
    assert from_api(api, tmp_path, "status", "") == []
    assert offered("status", "--kubeconfig", str(tmp_path / "missing"), "") == []
    assert from_api(filled(), tmp_path, "rotate", "gone", "") == []
    assert capsys.readouterr() == ("", "")


def test_both_completion_entry_points_give_the_same_output(capsys: pytest.CaptureFixture[str]) -> None:
    """The file of a release is one program; a script beside it asks it by the verb `__complete`."""
    with arguments("stat"):
        main()
    assert called(("__complete", "stat"), capsys).output == 2 * f"status\t{VERBS['status']}\n:4\n"
