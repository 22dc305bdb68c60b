"""This operator computes the same Pod revisions as the last two releases, so an upgrade restarts no Pod."""

from __future__ import annotations

import json
import subprocess

import pytest

from devcluster import commits
from redoubt_operator.model.names import KIND
from redoubt_operator.plan.manifests.pods import revision
from redoubt_operator.resource.spec import read_spec
from tests.charts.installation import parsed

pytestmark = pytest.mark.process

PRINT_REVISIONS = """
import json, sys
from redoubt_operator.plan.{module} import revision
from redoubt_operator.resource.spec import read_spec
json.dump([revision(read_spec(spec)) for spec in json.load(sys.stdin)], sys.stdout)
"""
CUSTOMIZED = {
    "config": {"databases": "4", "rdbchecksum": "no"},
    "podTemplate": {
        "labels": {"team": "shop"},
        "tolerations": [{"operator": "Exists"}],
        "imagePullPolicy": "Always",
        "resources": {"limits": {"cpu": 1, "memory": "0.5Gi"}},
    },
}


@pytest.mark.parametrize(("commit", "module"), [("e5de73c", "pods"), ("9e8ae098", "manifests.pods")])
def test_every_released_sample_keeps_its_pod_revision(commit: str, module: str) -> None:
    release = commits.build(commit)
    samples = sorted((release / "manifests" / "samples").rglob("*.yaml"))
    specs = [one["spec"] for path in samples for one in parsed(path.read_text()) if one["kind"] == KIND]
    specs.append(CUSTOMIZED)
    command = [
        release / commits.ENVIRONMENT / "bin" / "python",
        "-I",
        "-c",
        PRINT_REVISIONS.format(module=module),
    ]
    released = json.loads(subprocess.check_output(command, input=json.dumps(specs), text=True))
    assert len(set(released)) > 3
    assert [revision(read_spec(spec)) for spec in specs] == released
