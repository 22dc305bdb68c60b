"""`kubectl redoubt promote`: the patch, the output and the exit status."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.completion import complete
from redoubt_operator.model.names import ANNOTATION_FORCE_PROMOTION
from tests.redoubt_operator.fake_api import FakeApi
from tests.redoubt_operator.kubectl_command import CLUSTERS, Ended, called, command

PATH = f"{CLUSTERS}/cache"
BEFORE, AFTER = "2026-01-31T14:05:00Z", "2026-01-31T14:05:01Z"
STANDBY: Json = {
    "role": "Standby",
    "primary": "eu",
    "epoch": 3,
    "link": "Down",
    "lagSeconds": 30,
    "shards": [
        {"shard": 0, "link": "Down", "lagSeconds": 30, "completeUntil": BEFORE},
        {"shard": 1, "link": "Up", "lagSeconds": 0},
        {"shard": 2, "link": "Syncing"},
    ],
    "lastPromotion": {"request": "1 old", "result": "Done", "message": "An earlier request."},
}
PENDING = {"type": "PrimarySiteApplied", "status": "False", "message": "Site eu has not agreed."}
Promote = Callable[..., Ended]


@pytest.fixture
def promote(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Promote:
    monkeypatch.setattr("redoubt_operator.kubectl.promotion.POLL_INTERVAL_S", 0.001)
    return lambda api, *flags: command(api, tmp_path, capsys, "promote", "cache", *flags)


def site(sites: Json, *answers: Json, primary: str = "eu") -> FakeApi:
    """Return the API server of site us. After the patch, each read finds the next answer in status.sites."""
    api = FakeApi()
    status = {"sites": sites, "shards": [{"shard": index} for index in range(4)], "conditions": [PENDING]}
    api.put(PATH, {"spec": {"sites": {"self": "us", "primary": primary}}, "status": status})
    left = list(answers)

    async def answer() -> None:
        if left and api.writes and api.requests[-1][0] == "GET":
            live = api.objects[PATH]
            live["status"]["sites"] |= left.pop(0)
            request = live["metadata"].get("annotations", {}).get(ANNOTATION_FORCE_PROMOTION)
            live["status"]["sites"]["lastPromotion"].setdefault("request", request)

    api.gate = answer
    return api


def result(word: str, **sites: object) -> Json:
    return {"lastPromotion": {"result": word, "message": "The reason."}, **sites}


def patches(api: FakeApi) -> list[Json]:
    return [body for body in api.bodies if body is not None]


def test_a_switchover_edits_only_the_field_and_waits_for_the_role(promote: Promote) -> None:
    api = site(STANDBY, {}, {"role": "Promoting", "primary": "us"}, {"role": "Primary"})
    ended = promote(api)
    assert patches(api) == [{"spec": {"sites": {"primary": "us"}}}]
    assert api.objects[PATH]["status"]["sites"]["role"] == "Primary"
    assert (ended.status, ended.output) == (
        0,
        "Site us is the primary site. Point your clients to this site.\n",
    )
    assert "at the other site too" in ended.errors
    assert "GitOps" in ended.errors
    assert ended.errors.count(PENDING["message"]) == 1


def test_a_forced_promotion_is_one_patch_and_reports_each_shard(promote: Promote) -> None:
    done = result("Done", role="Primary", shards=[{"shard": 0, "completeUntil": AFTER}])
    api = site(STANDBY, {}, result("Accepted"), done)
    ended = promote(api, "--force")
    [patch] = patches(api)
    epoch, token = patch["metadata"]["annotations"][ANNOTATION_FORCE_PROMOTION].split()
    assert (ended.status, patch["spec"], epoch) == (0, {"sites": {"primary": "us"}}, "3")
    assert token
    assert ended.output.splitlines()[:3] == [
        "Done: The reason.",
        f"Shard 0 has every write of the old primary site from before {AFTER}.",
        "Shard 1 does not report the time of its last replicated write.",
    ]
    assert "GitOps" in ended.errors


def test_the_possible_losses_are_printed_before_the_patch(promote: Promote) -> None:
    api = site(STANDBY)
    api.answers, api.answers_to = [(200, {}), (403, {})], "/cache"
    ended = promote(api, "--force")
    risk = "No complete copy is known, so all keys of the shard can be lost."
    assert ended.errors.splitlines()[1:6] == [
        "Replication: link down, lag 30s or more.",
        f"  Shard 0: link down, lag 30s or more. Data complete until {BEFORE}.",
        "  Shard 1: link up, lag under 1s.",
        f"  Shard 2: link syncing. {risk}",
        f"  Shard 3: link unknown. {risk}",
    ]
    assert "keeps accepting writes" in ended.errors
    assert (ended.status, "is now us" in ended.errors) == (1, False)


@pytest.mark.parametrize("word", ["Refused", "Failed"])
def test_a_refusal_says_that_the_field_stays_changed(promote: Promote, word: str) -> None:
    ended = promote(site(STANDBY, result(word)), "--force")
    assert (ended.status, ended.output) == (1, "")
    assert ended.errors.endswith(f"{word}: The reason. The field spec.sites.primary remains us.")


@pytest.mark.parametrize(
    ("flags", "answer", "said"),
    [
        ((), {}, "Site eu has not agreed. The switchover stays requested."),
        (("--force",), {}, "The operator has not responded."),
        (("--force",), result("Accepted"), "Accepted: The reason. The request stays in effect."),
    ],
)
def test_a_timeout_is_a_failure(promote: Promote, flags: tuple[str, ...], answer: Json, said: str) -> None:
    ended = promote(site(STANDBY, answer), *flags, "--timeout", "0.01")
    assert (ended.status, ended.output) == (1, "")
    assert said in ended.errors.splitlines()[-1]


@pytest.mark.parametrize("flags", [(), ("--force",)])
class TestWithAndWithoutForce:
    def test_no_wait_ends_with_the_patch(self, promote: Promote, flags: tuple[str, ...]) -> None:
        api = site(STANDBY)
        assert promote(api, *flags, "--no-wait").status == 0
        assert api.requests[-1][0] == "PATCH"

    @pytest.mark.parametrize("primary", ["us", "eu"])
    def test_the_primary_is_not_changed(self, promote: Promote, flags: tuple[str, ...], primary: str) -> None:
        api = site({"role": "Primary", "primary": "us", "epoch": 3}, primary=primary)
        ended = promote(api, *flags)
        assert (ended.status, api.writes) == (0, [])
        assert "already the primary site" in ended.output
        assert ("is pending" in ended.output) == (primary == "eu")

    @pytest.mark.parametrize("sites", [{}, {"role": "Standby", "epoch": 0}])
    def test_a_site_that_never_linked_fails(
        self, promote: Promote, flags: tuple[str, ...], sites: Json
    ) -> None:
        api = site(sites)
        ended = promote(api, *flags)
        assert (ended.status, api.writes) == (1, [])
        assert "site us has never linked" in ended.errors

    def test_a_hibernated_site_fails(self, promote: Promote, flags: tuple[str, ...]) -> None:
        api = site(STANDBY)
        api.objects[PATH]["status"]["phase"] = "Hibernated"
        ended = promote(api, *flags)
        assert (ended.status, api.writes) == (1, [])
        assert "Wake the cluster" in ended.errors

    def test_a_cluster_without_sites_fails(self, promote: Promote, flags: tuple[str, ...]) -> None:
        api = FakeApi()
        api.put(PATH, {"spec": {}})
        ended = promote(api, *flags)
        assert (ended.status, api.writes) == (1, [])
        assert "cache has no spec.sites" in ended.errors


@pytest.mark.parametrize("flags", ["--timeout=0", "--timeout=nan", "--timeout=5m", "--timeout=5 --no-wait"])
def test_an_invalid_timeout_is_a_usage_error(capsys: pytest.CaptureFixture[str], flags: str) -> None:
    assert called(("promote", "cache", *flags.split()), capsys).status == 2


def test_the_shell_completes_the_options() -> None:
    offered = {line.partition("\t")[0] for line in complete(["promote", "cache", "--"])}
    assert {"--force", "--timeout", "--no-wait"} <= offered


def test_the_staler_standby_is_promoted_only_on_request(promote: Promote) -> None:
    api = site(STANDBY | {"newerStandby": "ap"})
    assert "Promote site ap, or add --accept-stale" in str(promote(api, "--force", "--no-wait"))
    assert not api.writes
    promote(api, "--force", "--accept-stale", "--no-wait")
    assert api.objects[PATH]["metadata"]["annotations"][ANNOTATION_FORCE_PROMOTION].endswith(" accept-stale")


def test_a_primary_that_continues_empty_names_the_resync(promote: Promote) -> None:
    api = site({"role": "Primary", "primary": "us", "epoch": 3}, result("Done"), primary="us")
    api.objects[PATH]["status"]["blockers"] = [{"reason": "SiteStandbyHasData"}]
    ended = promote(api, "--force")
    assert ended.status == 0
    assert "continues without the lost data" in ended.errors
    assert "redoubt.dev/resync" in ended.output
    assert " old " not in ended.output + ended.errors
