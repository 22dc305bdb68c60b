"""Following the manual gives a safe cluster: no manifest takes away what the quick start has set."""

import pytest

from redoubt_operator.resource.raw_fields import leaves
from tests.charts.installation import ROOT, parsed
from tests.charts.test_manual_yaml import BLOCKS

[QUICK_START] = parsed((ROOT / "manifests/samples/cluster.yaml").read_text())
CLUSTERS = {
    place: one
    for place, block in BLOCKS.items()
    for one in parsed(block)
    if one.get("kind") == "RedoubtCluster"
}


@pytest.mark.parametrize("place", CLUSTERS)
def test_a_manifest_of_the_manual_is_safe_to_apply(place):
    spec = CLUSTERS[place]["spec"]
    fields = dict(leaves(spec))
    assert ("resources", "limits", "memory") in fields
    assert "storage" in spec or "bootstrap" not in spec, "restored or migrated data needs volumes"
    # The guide for standby sites starts from two empty Kubernetes clusters.
    if CLUSTERS[place]["metadata"]["name"] == QUICK_START["metadata"]["name"] and "sites" not in spec:
        for path, value in leaves(QUICK_START["spec"]):
            assert path in fields and (
                fields[path] >= value if type(value) is int else fields[path] == value
            ), path


def test_every_replicated_example_is_standalone():
    samples = [path.read_text() for path in (ROOT / "manifests/samples").rglob("*.yaml")]
    replicated = [text for text in (*BLOCKS.values(), *samples) if "topology: Replicated" in text]
    assert replicated
    assert [text for text in replicated if "standalone: true" not in text] == []
