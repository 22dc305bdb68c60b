"""Which clusters count as restored copies, and what a copy leaves to its original."""

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import JoinSite, LeaveSite
from redoubt_operator.model.observation import Unknown
from redoubt_operator.plan.backup.backups import next_step
from redoubt_operator.plan.backup.schedules import next_schedule_step
from redoubt_operator.plan.core.origin import copied_from, describe_identity, first_installation
from redoubt_operator.plan.planner import plan
from redoubt_operator.resource.codegen.backup_crds import BACKUP_NAME_MAX, SCHEDULE_NAME_MAX
from redoubt_operator.resource.sites import DIRECTIVES
from redoubt_operator.resource.spec import read_spec
from redoubt_operator.runtime.backup_controller import read_backup, read_schedule
from tests.redoubt_operator.plan.test_site_settings import SECRETS, SITES
from tests.redoubt_operator.runtime.test_backup_controller import NOW_S, READY, at, schedule
from tests.redoubt_operator.world import running


def found(home, status=None, original=""):
    """Observe a resource in shop/east whose password record names this home."""
    seen = running({"shards": 1}).observe()
    meta = replace(
        seen.meta,
        namespace="shop",
        installation="east",
        annotations={"redoubt.dev/original": original.format(uid=seen.meta.uid)},
    )
    return replace(seen, meta=meta, status=status or {}, passwords=replace(seen.passwords, home=home))


@pytest.mark.parametrize(
    ("home", "status", "expected"),
    [
        ("shop/east", {}, ""),
        ("prod/east", {}, "prod/east"),
        ("shop/west", {}, "shop/west"),
        ("shop/west", {"identity": {"uid": "of the original"}, "shards": [{}]}, "shop/west"),
        ("", {}, "unknown"),
        ("", {"shards": [{}]}, ""),
    ],
    ids=["in-place", "namespace", "kubernetes-cluster", "with-status", "older-backup", "upgrade"],
)
def test_a_copy_is_recognized(home, status, expected):
    assert copied_from(found(home, status)) == expected


def test_a_new_cluster_is_an_original_even_if_the_first_read_fails():
    new = replace(found(""), passwords=None, claims=())
    undecided = describe_identity(replace(new, passwords=Unknown("timed out", 0.0)))
    assert copied_from(replace(new, status={"identity": undecided})) == ""


@pytest.mark.parametrize("home", ["shop/east", "shop/west"])
def test_the_decision_outlasts_the_lease_and_the_record(home):
    seen = found(home)
    later = replace(
        seen, status={"identity": describe_identity(seen)}, meta=replace(seen.meta, installation="new")
    )
    assert copied_from(later) == copied_from(replace(later, passwords=None)) == copied_from(seen)
    assert first_installation(later) == "east"


@pytest.mark.parametrize(
    ("home", "original", "expected"),
    [
        ("shop/east", "", {JoinSite}),
        ("prod/east", "", {LeaveSite}),
        ("shop/west", "", set()),
        ("shop/west", "the UID of another resource", set()),
        ("shop/west", "{uid}", {JoinSite}),
    ],
)
def test_only_the_original_acts_as_the_site(home, original, expected):
    seen = found(home, original=original)
    members = tuple(
        replace(
            one,
            config={**one.config, **dict.fromkeys(DIRECTIVES, "")},
            status=replace(one.status, site_name="eu"),
        )
        for one in seen.members
    )
    wanted = plan(
        read_spec({"shards": 1, "sites": SITES}), replace(seen, members=members, site_secrets=SECRETS), NOW_S
    )
    assert {type(one) for one in wanted.actions} & {JoinSite, LeaveSite} == expected


def test_a_copy_writes_and_prunes_only_backups_with_its_own_names():
    resource = schedule()
    resource["metadata"]["name"] = "n" * SCHEDULE_NAME_MAX

    def due(day, uid):
        made = next_schedule_step(
            resource, read_schedule(resource), [], at(f"2024-01-0{day}T12:00:00"), copy_uid=uid
        ).create
        return made | {"metadata": made["metadata"] | {"uid": "backup"}}

    def pod(backup):
        source = replace(READY, uid="copy", is_copy=True)
        return next_step(backup, read_backup(backup), source, None, {}, (theirs, own), "image", NOW_S).create

    theirs, own = (due(4, uid)["metadata"]["name"] for uid in ("", "copy"))
    arguments = pod(due(5, "copy") | {"status": {"phase": "Complete"}})["spec"]["containers"][0]["args"]
    assert (own in arguments, theirs in arguments, len(own)) == (True, False, BACKUP_NAME_MAX)
    assert pod(due(5, "")) is None
