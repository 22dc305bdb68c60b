"""The real nodes keep their clusters apart, and never mix release images with the checkout."""

from importlib.metadata import version

import pytest

from devcluster.nodes import network
from devcluster.nodes.cluster import NodeCluster
from devcluster.nodes.images import release_among

SERVER, OPERATOR = (f"redoubt-{name}:{version('redoubt')}" for name in ("server", "operator"))


def test_each_name_has_its_own_directory_and_network(monkeypatch: pytest.MonkeyPatch) -> None:
    places = set()
    for name in ("", "a", "b"):
        monkeypatch.setenv("REDOUBT_NODES", name)
        places |= {NodeCluster().directory, network.inside(network.HUB)[-1]}
    assert len(places) == 6
    monkeypatch.setenv("REDOUBT_NODES", "../a")
    with pytest.raises(RuntimeError, match="REDOUBT_NODES must be"):
        NodeCluster()


def test_release_images_of_any_registry_get_the_names_in_the_manifests() -> None:
    assert release_among([f"localhost/{SERVER}", f"example.com/team/{OPERATOR}"]) == {
        f"docker.io/library/{SERVER}": f"localhost/{SERVER}",
        f"docker.io/library/{OPERATOR}": f"example.com/team/{OPERATOR}",
    }


def test_other_images_leave_the_checkout_in_place() -> None:
    assert release_among(["redis:8", "redoubt-server:commit-f43a8b27"]) == {}


@pytest.mark.parametrize("references", [[SERVER], [SERVER, "redoubt-operator:latest"]])
def test_a_partial_release_is_refused(references: list[str]) -> None:
    with pytest.raises(RuntimeError, match=f"lack {OPERATOR}"):
        release_among(references)
