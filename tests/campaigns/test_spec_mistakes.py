"""Every free-text field of the CRD gets mistakes, and each mistake is the only one in its spec."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import yaml

from campaigns.spec_mistakes import UNSCHEDULED_JOBS, text_fields
from devcluster.deployment import CRD, MANIFESTS
from redoubt_operator.resource.spec import InvalidSpec, read_spec

STORE = {"s3": {"bucket": "backups", "endpoint": "http://127.0.0.1:9000", "credentialsSecretName": "store"}}
SPEC: dict[str, Any] = {
    "resources": {"limits": {"memory": "256Mi"}},
    "storage": {"size": "64Mi"},
    "tls": {"mode": "Allowed"},
    "archive": {"store": STORE, "anew": "5m"},
}
FIELDS = {one.path: one for one in text_fields()}
DEPRECATED = {"calmFor", "every", "anew", "authoritiesSecretName"}  # Aliases of fields that get mistakes.


def free_text_paths(schema: dict[str, Any], path: str) -> Iterator[str]:
    if "enum" in schema or schema.get("type") in ("integer", "number", "boolean"):
        return
    if "items" in schema:
        yield from free_text_paths(schema["items"], path)
    elif "properties" not in schema or path in FIELDS:
        yield path
    else:
        for name, inner in schema["properties"].items():
            if name not in DEPRECATED:
                yield from free_text_paths(inner, f"{path}.{name}")


def test_every_free_text_field_of_the_crd_has_mistakes() -> None:
    documents = yaml.load_all((MANIFESTS / "crd.yaml").read_text(), yaml.CSafeLoader)
    crd = next(one for one in documents if one["metadata"]["name"] == CRD)
    schema = crd["spec"]["versions"][-1]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    assert set(free_text_paths(schema, "spec")) - set(FIELDS) == set()


def test_a_mistake_comes_with_the_fields_that_it_requires() -> None:
    schedule = {"timeZone": "CEST", "sleep": "0 0 1 1 *", "wake": "1 0 1 1 *"}
    changed = FIELDS["spec.hibernationSchedule.timeZone"].set_in(SPEC, "CEST")
    assert changed == SPEC | {"hibernationSchedule": schedule}
    assert isinstance(read_spec(changed), InvalidSpec)


def test_no_mistake_hides_behind_a_fault_in_another_field() -> None:
    elsewhere = []
    for field in FIELDS.values():
        for value in field.values:
            read = read_spec(field.set_in(SPEC, value))
            faults = read.messages if isinstance(read, InvalidSpec) else ()
            elsewhere += [
                (field.path, one) for one in faults if field.names[-1] not in one and repr(value) not in one
            ]
    # The API server rejects any change of spec.bootstrap.
    assert [one for one in elsewhere if not one[0].startswith("spec.bootstrap")] == []


def test_no_job_pod_runs_with_a_mistaken_store() -> None:
    stores = [
        one for path, one in FIELDS.items() if path.startswith(("spec.archive.store", "spec.bootstrap"))
    ]
    assert stores and all(one.set_in(SPEC, "x")["jobPodTemplate"] == UNSCHEDULED_JOBS for one in stores)
