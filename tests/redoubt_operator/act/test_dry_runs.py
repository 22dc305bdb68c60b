"""The dry run of a new member is rate-limited, and survives an error of the API server."""

from redoubt_operator.act.dry_runs import INTERVAL_S, DryRuns
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.model.names import ANNOTATION_REVISION, CONTAINER
from redoubt_operator.model.observation import NO_ADMISSION, Admission
from tests.redoubt_operator.event_loops import run

POD = {"metadata": {"name": "demo-0-1", "namespace": "shop", "annotations": {ANNOTATION_REVISION: "abc"}}}


class Api:
    """Admits each Pod with the next memory limit, or refuses the Pod for None."""

    def __init__(self, *limits):
        self.limits, self.default = list(limits), None

    async def list_objects(self, resource, namespace, labels):
        limits = [{"type": "Pod"}, {"type": "Container", "default": {"memory": self.default}}]
        return [{"spec": {"limits": limits}}] if self.default else []

    async def request(self, method, resource, namespace, query, body):
        assert (query, "name" in body["metadata"]) == ([("dryRun", "All")], False)
        if (limit := self.limits.pop(0)) is None:
            raise ApiError(403, "Forbidden", "exceeded quota: all")
        containers = [{"name": CONTAINER, "resources": {"limits": {"memory": limit}}}]
        return {"metadata": {**body["metadata"], "name": "x", "uid": "x"}, "spec": {"containers": containers}}


def test_the_answer_lasts_until_the_next_answer_or_a_plan_without_a_dry_run():
    api, dry_runs, answers = Api("1Ki", None, "2Ki"), DryRuns(), []
    for pod, now_s in ((POD, 0), (POD, 1), (POD, INTERVAL_S), (POD, 2 * INTERVAL_S), (None, 2 * INTERVAL_S)):
        run(dry_runs.refresh(api, pod, now_s))
        answers.append(dry_runs.admission)
    assert answers == [*[Admission("abc", 1024)] * 3, Admission("abc", 2048), None]


def test_a_refusal_ends_the_wait_for_a_first_answer_about_a_revision():
    api, dry_runs, answers = Api(None, "1Ki", None), DryRuns(), []
    later = {"metadata": POD["metadata"] | {"annotations": {ANNOTATION_REVISION: "def"}}}
    for pod, now_s in ((POD, 0), (None, 0), (POD, 0), (later, INTERVAL_S)):
        run(dry_runs.refresh(api, pod, now_s))
        answers.append(dry_runs.admission)
    assert answers == [NO_ADMISSION, None, Admission("abc", 1024), NO_ADMISSION]


def test_the_current_limit_range_answers_under_a_full_quota():
    api, dry_runs, answers = Api(None, None, None), DryRuns(), []
    for number, default in enumerate(("1Ki", "2Ki", None)):
        api.default = default
        run(dry_runs.refresh(api, POD, number * INTERVAL_S))
        answers.append(dry_runs.admission)
    assert answers == [Admission("abc", 1024), Admission("abc", 2048), NO_ADMISSION]


def test_a_new_spec_repeats_only_a_dry_run_that_the_last_plan_needed():
    api, dry_runs, answers = Api("1Ki", "2Ki"), DryRuns(), []
    for pod in (POD, None):
        run(dry_runs.refresh(api, pod, 0))
        run(dry_runs.repeat(api, 1))
        answers.append(dry_runs.admission)
    assert answers == [Admission("abc", 2048), None]
