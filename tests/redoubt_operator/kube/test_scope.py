"""The client sends no request with a malformed name, or outside the namespace to which it is bound."""

import asyncio

import pytest

from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import NODES, PODS, SECRETS
from redoubt_operator.kube.scope import confined_to
from tests.redoubt_operator.fake_api import FakeApi, run, serve


def paths_of(request):
    """Return the paths that a request reaches from a child task bound to `ns`, or the reason of its error."""

    async def scenario():
        api = FakeApi()
        async with serve(api) as kube:
            try:
                with confined_to("ns"):
                    await asyncio.create_task(request(kube))
            except ApiError as error:
                assert api.requests == []
                return error.reason
            await kube.get(SECRETS, "other", "a")  # The binding has ended.
        return [path for _, path, _ in api.requests[:-1]]

    return run(scenario())


@pytest.mark.parametrize("name", ["", ".", "..", "a/b", "../a", "a?b", "a#b", "a%2Fb", "a\n", "a b", "a\\b"])
def test_a_name_must_be_one_path_segment(name):
    assert paths_of(lambda kube: kube.get(SECRETS, "ns", name)) == "InvalidName"
    assert paths_of(lambda kube: kube.delete(PODS, "ns", name, "uid")) == "InvalidName"


@pytest.mark.parametrize("labels", [{"a": "b,c=d"}, {"a!": "b"}, {"a": "b\n"}])
def test_a_label_cannot_change_the_selector(labels):
    assert paths_of(lambda kube: kube.list_objects(PODS, "ns", labels)) == "InvalidName"


def test_a_bound_client_refuses_other_namespaces_and_writes_to_nodes():
    assert paths_of(lambda kube: kube.get(SECRETS, "other", "a")) == "OutsideNamespace"
    assert paths_of(lambda kube: kube.list_objects(PODS, "", {})) == "OutsideNamespace"
    assert paths_of(lambda kube: kube.read_log("other", "a", 1)) == "OutsideNamespace"
    assert paths_of(lambda kube: kube.merge_patch(NODES, "", "a", {})) == "OutsideNamespace"


def test_a_bound_client_reads_its_namespace_and_nodes():
    assert paths_of(lambda kube: kube.get(SECRETS, "ns", "a.b-1")) == ["/api/v1/namespaces/ns/secrets/a.b-1"]
    assert paths_of(lambda kube: kube.get(NODES, "", "a")) == ["/api/v1/nodes/a"]
