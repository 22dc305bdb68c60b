"""Under a full quota, a member is evicted only if its removal makes room for its replacement."""

from types import SimpleNamespace

import pytest

from redoubt_operator.act.object_steps import delete_object
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kubectl.check.admission import objection_to_members
from redoubt_operator.model.actions import DeletePod
from redoubt_operator.plan.prediction import Effect
from tests.redoubt_operator.fake_api import FakeApi, run, serve

POD = "/api/v1/namespaces/q/pods/c-0-1"
NEW = {"metadata": {"namespace": "q", "name": "c-0-1"}}


def sized(memory, **fields):
    return {"resources": {"limits": {"memory": memory}, "requests": {"cpu": "500m"}}, **fields}


def exceeded(requested, used, limited):
    usage = f"requested: {requested}, used: {used}, limited: {limited}"
    return f'pods "c-0-1" is forbidden: exceeded quota: rq, {usage}'


def memory(*amounts):
    return exceeded(*(f"limits.memory={one}" for one in amounts))


def rejecting(error, **spec):
    """Return an API server that has a Pod of 256Mi, and rejects the next Pod."""
    api = FakeApi()
    api.put(POD, {"spec": {"containers": [sized("256Mi")], **spec}})
    api.answers, api.answers_to, api.words = [(403, {})], "/pods", error
    return api


def is_evicted(api, is_spare=False):
    action = DeletePod("c-0-1", "uid", "1", "", uses_eviction=True, replacement=NEW, is_spare=is_spare)

    async def scenario():
        async with serve(api) as kube:
            try:
                await delete_object(kube, action, SimpleNamespace(namespace="q"))
            except ApiError as error:
                assert error.api_message == api.words

    run(scenario())
    return ("POST", f"{POD}/eviction") in api.writes


@pytest.mark.parametrize(
    ("error", "fits"),
    [
        (memory("384Mi", "512Mi", "512Mi"), False),
        (memory("256Mi", "512Mi", "512Mi"), True),
        (memory("384Mi", "512Mi", "640Mi"), True),
        (memory("384Mi", "512Mi", "639Mi"), False),
        (memory("256Mi", "1Gi", "512Mi"), False),
        (exceeded("pods=1", "pods=2", "pods=2"), True),
        (exceeded("count/pods=1", "count/pods=2", "count/pods=1"), False),
        (exceeded("cpu=500m,pods=1", "cpu=1,pods=2", "cpu=1,pods=2"), True),
        (exceeded("pods=1,requests.cpu=600m", "pods=2,requests.cpu=1", "pods=2,requests.cpu=1"), False),
        (exceeded("limits.cpu=1", "limits.cpu=0", "limits.cpu=500m"), False),
        ("exceeded quota: rq", False),
        ('pods "c-0-1" is forbidden: failed quota: rq: must specify limits.cpu for: server', False),
    ],
)
def test_the_removal_must_free_enough_of_every_exceeded_resource(error, fits):
    assert is_evicted(rejecting(error)) == fits


@pytest.mark.parametrize(
    ("spec", "freed_mib"),
    [
        ({"containers": [sized("256Mi"), sized("64Mi"), {}]}, 320),
        ({"initContainers": [sized("64Mi")]}, 256),
        ({"initContainers": [sized("64Mi", restartPolicy="Always")]}, 320),
        ({"initContainers": [sized("64Mi", restartPolicy="Always"), sized("300Mi")]}, 364),
        ({"initContainers": [sized("400Mi"), sized("64Mi", restartPolicy="Always")]}, 400),
        ({"overhead": {"memory": "120Mi"}}, 376),
        (sized("500Mi"), 500),
    ],
)
def test_the_whole_pod_counts(spec, freed_mib):
    assert is_evicted(rejecting(memory(f"{freed_mib}Mi", "1Gi", "1Gi"), **spec))
    assert not is_evicted(rejecting(memory(f"{freed_mib + 1}Mi", "1Gi", "1Gi"), **spec))


def test_a_spare_member_is_exempt_only_from_the_quota():
    assert is_evicted(rejecting(memory("384Mi", "896Mi", "896Mi")), is_spare=True)
    assert not is_evicted(rejecting('admission webhook "sizes" denied the request'), is_spare=True)


def test_check_predicts_the_halt():
    prediction = SimpleNamespace(
        new_pod=NEW,
        new_claim=None,
        added_members=0,
        growth={},
        replaced_pod="c-0-1",
        needs_temporary_member=False,
    )

    async def objection(requested):
        async with serve(rejecting(memory(requested, "512Mi", "512Mi"))) as kube:
            return await objection_to_members(kube, prediction)

    assert run(objection("256Mi")) is None
    effect, text = run(objection("384Mi"))
    assert effect is Effect.HALTED_UPDATE and "Raise the ResourceQuota" in text
    prediction.needs_temporary_member = True
    effect, text = run(objection("256Mi"))
    assert effect is Effect.HALTED_UPDATE and "no room for the temporary member" in text
