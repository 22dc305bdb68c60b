"""`kubectl redoubt report`: one archive that tells how a cluster is, and no secret."""

from __future__ import annotations

import stat
import tarfile
from pathlib import Path

import pytest

from redoubt_operator.kubectl.report import without_secrets
from redoubt_operator.resource.codegen.status_schema import status_schema
from tests.redoubt_operator.fake_api import FakeApi
from tests.redoubt_operator.kubectl_command import CLUSTERS, command

PODS = "/api/v1/namespaces/shop/pods"
OF_CACHE = {"labels": {"redoubt.dev/cluster": "cache"}}
Capture = pytest.CaptureFixture[str]


def filled() -> FakeApi:
    api = FakeApi()
    spec = {"users": [{"name": "app", "acl": [">hunter2", "~*", "+@read"]}]}
    api.put(f"{CLUSTERS}/cache", {"spec": spec, "status": {"message": "all is well"}})
    restarted = {"containerStatuses": [{"name": "server", "restartCount": 2}]}
    api.put(f"{PODS}/cache-0-0", {"metadata": OF_CACHE, "status": restarted})
    api.put(f"{PODS}/cache-0-0/log", {"text": "ready to accept connections"})
    api.put(f"{PODS}/web-0", {"metadata": {"labels": {"app": "web"}}})
    api.put(
        "/api/v1/namespaces/shop/secrets/cache-auth",
        {"metadata": OF_CACHE, "data": {"password": "aHVudGVyMg=="}},
    )
    return api


def contents(path: Path) -> dict[str, str]:
    with tarfile.open(path) as archive:
        files = {name: archive.extractfile(name) for name in archive.getnames()}
        return {name: file.read().decode() for name, file in files.items() if file is not None}


def test_the_archive_has_objects_events_and_logs_and_no_password(tmp_path: Path, capsys: Capture) -> None:
    path, api = tmp_path / "report.tar.gz", filled()
    done = command(api, tmp_path, capsys, "report", "cache", "--file", str(path))
    files = contents(path)
    assert (done.status, done.errors) == (0, "")
    assert done.output == f"Wrote {len(files)} files to {path}.\n"
    assert "all is well" in files["cache-report/status.txt"]
    assert "cache-0-0" in files["cache-report/pods.yaml"] and "web-0" not in files["cache-report/pods.yaml"]
    for log in ("cache-0-0.log", "cache-0-0.before-restart.log"):
        assert "ready to accept" in files[f"cache-report/servers/{log}"]
    assert not [name for name, text in files.items() if "hunter2" in text or "aHVudGVyMg" in text]
    assert not [path for _, path, _ in api.requests if "secrets" in path]
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_a_report_lists_forbidden_data_and_includes_the_rest(tmp_path: Path, capsys: Capture) -> None:
    api, path = filled(), tmp_path / "report.tar.gz"
    api.answers_to, api.answers, api.words = "/log", [(403, {})] * 2, "no right to read logs"
    done = command(api, tmp_path, capsys, "report", "cache", "-f", str(path))
    files = contents(path)
    assert done.output.endswith(" Some data could not be collected: see not-read.txt.\n")
    assert files["cache-report/not-read.txt"].count("no right to read logs") == 2
    assert "all is well" in files["cache-report/status.txt"]


def test_no_file_is_written_over(tmp_path: Path, capsys: Capture) -> None:
    path = tmp_path / "report.tar.gz"
    path.write_text("precious")
    done = command(filled(), tmp_path, capsys, "report", "cache", "-f", str(path))
    assert (done.status, path.read_text()) == (1, "precious")
    assert "cannot write the report" in done.errors and "File exists" in done.errors


@pytest.mark.parametrize("field", [one for one in status_schema()["properties"] if one.endswith("Spec")])
def test_a_spec_in_the_status_loses_its_secrets_too(field: str) -> None:
    stored = '{"shards":3,"users":[{"acl":[">hunter2"]}],"sidecars":[{"env":[{"value":"hunter2"}]}]}'
    status = without_secrets({"phase": "Running", field: stored})
    assert status["phase"] == "Running"
    assert '"shards": 3' in status[field] and "hunter2" not in status[field]
    assert without_secrets({field: stored[:-1]}) == {field: "(removed)"}


def test_only_possible_secrets_are_removed_from_a_manifest() -> None:
    applied = {"kubectl.kubernetes.io/last-applied-configuration": "{}", "team": "shop"}
    manifest = {
        "metadata": {"name": "cache", "annotations": applied, "managedFields": [{}]},
        "containers": [{"env": [{"name": "TOKEN", "value": "abc"}, {"name": "IP", "valueFrom": {}}]}],
        "users": [{"acl": ["on", ">abc", "~a>b", "#00ff"], "name": "app"}],
    }
    assert without_secrets(manifest) == {
        "metadata": {"name": "cache", "annotations": {"team": "shop"}},
        "containers": [{"env": [{"name": "TOKEN", "value": "(removed)"}, {"name": "IP", "valueFrom": {}}]}],
        "users": [{"acl": ["on", "(removed)", "~a>b", "(removed)"], "name": "app"}],
    }


@pytest.mark.parametrize("name", ["site-password", "primaryauth", "tls-key-file-pass"])
def test_a_secret_directive_is_removed_from_the_spec_and_from_redis_conf(name: str) -> None:
    def manifest(value: str) -> dict:
        return {
            "config": {name: value, "hz": "20"},
            "data": {"redis.conf": f"hz 20\n{name} {value}\nport 1\n"},
        }

    assert without_secrets(manifest("two words")) == manifest("(removed)")
