"""A renamed field means the same under both names, and switching between the names changes nothing."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from redoubt_operator.plan.backup.retention import is_current
from redoubt_operator.plan.manifests.pods import revision
from redoubt_operator.resource.codegen.crd import spec_schema
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec, read_spec
from redoubt_operator.runtime.backup_controller import read_backup, read_schedule
from tests.redoubt_operator.world import running

Json = dict[str, Any]
VOLUME = {"store": {"claimName": "archive"}}
S3 = {"bucket": "backups", "credentialsSecretName": "store"}
AZURE = {"container": "backups", "credentialsSecretName": "store"}
CA = ("authoritiesSecretName", "caSecretName", "ca")

# Path of the object, the rest of a valid spec around its fields, deprecated name, standard name, value.
RENAMED: list[tuple[str, Callable[[Json], Json], str, str, Any]] = [
    ("autoscaling", lambda one: {"shards": {"min": 1, "max": 3}, **one}, "calmFor", "scaleDownDelay", "1m"),
    ("archive", lambda one: VOLUME | one, "every", "uploadInterval", "2s"),
    ("archive", lambda one: VOLUME | one, "anew", "baseBackupInterval", "6h"),
    ("update", lambda one: one, "shardsAtOnce", "maxConcurrentShards", 1),
    ("update", lambda one: one, "movesAtOnce", "maxConcurrentMigrations", 1),
    ("archive.store.s3", lambda one: {"store": {"s3": S3 | one}}, *CA),
    ("archive.store.gcs", lambda one: {"store": {"gcs": S3 | one}}, *CA),
    (
        "bootstrap.backup.store.azure",
        lambda one: {"backup": {"name": "b", "store": {"azure": AZURE | one}}},
        *CA,
    ),
    ("bootstrap.replicaOf.tls", lambda one: {"replicaOf": {"addresses": ["old:6379"], "tls": one}}, *CA),
]
each_renamed_field = pytest.mark.parametrize(("path", "around", "deprecated", "standard", "value"), RENAMED)


def read(path: str, content: Json) -> ClusterSpec | InvalidSpec:
    return read_spec({path.partition(".")[0]: content})


@each_renamed_field
def test_both_names_give_the_same_spec(path, around, deprecated, standard, value):
    old, new = (read(path, around({name: value})) for name in (deprecated, standard))
    assert isinstance(new, ClusterSpec)
    assert old == new != read(path, around({}))
    assert revision(old) == revision(new)


@each_renamed_field
def test_setting_both_names_is_rejected(path, around, deprecated, standard, value):
    message = f"{deprecated} is the deprecated name of {standard}, so set only {standard}"
    assert read(path, around({deprecated: value, standard: value})) == InvalidSpec(
        (f"spec.{path}: {message}",)
    )
    schema = spec_schema()
    for name in path.split("."):
        schema = schema["properties"][name]
    rule = {"rule": f"!has(self.{standard}) || !has(self.{deprecated})", "message": message}
    assert rule in schema["x-kubernetes-validations"]
    fields = schema["properties"]
    assert fields[deprecated] == fields[standard] | {"description": f"Deprecated: use `{standard}`."}


@pytest.mark.parametrize("name", ["every", "uploadInterval"])
@pytest.mark.parametrize("value", ["0s", "often"])
def test_an_error_uses_the_name_in_the_manifest(name, value):
    [message] = read("archive", VOLUME | {name: value}).messages
    assert message.startswith(f"spec.archive.{name}: expected")


def test_switching_to_the_standard_names_replaces_no_pod():
    world = running({"update": {"shardsAtOnce": 2}, "archive": VOLUME | {"every": "2s", "anew": "6h"}})
    before = len(world.log)
    archive = VOLUME | {"uploadInterval": "2s", "baseBackupInterval": "6h"}
    world.edit(update={"maxConcurrentShards": 2}, archive=archive)
    world.settle()
    assert world.log[before:] == []


def test_retention_covers_backups_that_were_created_with_the_deprecated_name():
    def spec(**ca: str) -> Json:
        return {"clusterName": "demo", "store": {"s3": S3 | ca}}

    schedule = {"spec": {"schedule": "0 3 * * *", "backup": spec(caSecretName="ca")}}
    backup = {"spec": spec(authoritiesSecretName="ca")}
    assert read_schedule(schedule).backup == read_backup(backup)
    assert is_current(schedule, backup)
    assert not is_current(schedule, {"spec": spec(authoritiesSecretName="other")})


@each_renamed_field
def test_the_manual_lists_each_former_name(path, around, deprecated, standard, value):
    page = (Path(__file__).resolve().parents[3] / "docs/reference/compatibility.md").read_text()
    assert re.search(rf"{standard}` \| `[a-z.]*{deprecated}` \|", page)
