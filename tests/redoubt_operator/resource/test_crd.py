"""The CRD and its page are current, structural, without defaults, and cover what the status writes."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml

from redoubt_operator.resource.codegen.api_reference import reference
from redoubt_operator.resource.codegen.backup_crds import backup_crds
from redoubt_operator.resource.codegen.crd import crd, print_crd
from redoubt_operator.resource.codegen.generated import generated
from redoubt_operator.resource.parsing import camel, spec_fields
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec, read_spec
from tests.redoubt_operator.world import running

ROOT = Path(__file__).resolve().parents[3]


def version():
    return crd()["spec"]["versions"][-1]


def schema_of(part):
    return version()["schema"]["openAPIV3Schema"]["properties"][part]


def test_the_manifest_is_current():
    assert (ROOT / "manifests/crd.yaml").read_text() == print_crd()


def test_the_api_page_is_current():
    assert (ROOT / "docs/reference/api.md").read_text() == reference()


def test_the_generated_files_are_current():
    stale = [str(path) for path, text in generated(ROOT).items() if path.read_text() != text]
    assert stale == [], "run: python -m redoubt_operator.generated"


def test_all_versions_have_one_schema_so_that_nothing_is_lost_between_them():
    old, new = crd()["spec"]["versions"]
    assert (old["name"], old["storage"], new["name"], new["storage"]) == ("v1alpha1", True, "v1beta1", False)
    for node in nodes([old["schema"], new["schema"]]):
        if isinstance(node.get("description"), str):
            del node["description"]
    differing = {"name": "", "storage": None}
    assert {**old, **differing} == {**new, **differing}
    assert crd()["spec"]["conversion"] == {"strategy": "None"}


def test_the_stored_version_refers_to_the_descriptions_of_the_preferred_version():
    old, _ = crd()["spec"]["versions"]
    [description] = [node["description"] for node in nodes(old["schema"]) if "description" in node]
    assert "v1beta1" in description


def test_no_default_is_written_into_a_resource():
    tree = crd()
    for one in tree["spec"]["versions"]:
        status = one["schema"]["openAPIV3Schema"]["properties"]["status"]
        assert status.pop("default") == {"observedGeneration": -1}, "of a resource that nobody has looked at"
    assert "default" not in {key for node in nodes(tree) for key in node}


def nodes(tree):
    if isinstance(tree, dict):
        yield tree
        for one in tree.values():
            yield from nodes(one)
    elif isinstance(tree, list):
        for one in tree:
            yield from nodes(one)


def test_every_field_of_the_spec_is_in_the_schema():
    assert list(schema_of("spec")["properties"]) == [camel(one.name) for one, _ in spec_fields(ClusterSpec)]


def test_every_field_is_described():
    for definition in (crd(), *backup_crds()):
        parts = definition["spec"]["versions"][-1]["schema"]["openAPIV3Schema"]["properties"]
        for node in nodes([parts["spec"], parts["status"]]):
            for name, field in node.get("properties", {}).items():
                assert field.get("description"), name


def test_the_crd_takes_less_than_85_percent_of_the_annotation_of_a_client_side_apply():
    text = json.dumps(crd(), separators=(",", ":"))
    escapes_bytes = sum(map(text.count, "<>&")) * (len(r"\u0026") - 1)  # kubectl escapes these characters.
    assert len(text) + escapes_bytes < 0.85 * 256 * 1024


def test_scale_means_shards():
    assert version()["subresources"]["scale"] == {
        "specReplicasPath": ".spec.shards",
        "statusReplicasPath": ".status.currentShards",
        "labelSelectorPath": ".status.selector",
    }


def test_the_api_server_would_prune_nothing_of_the_status():
    world = running({"storage": {"size": "1Gi"}})
    world.edit(shards=4)
    world.kill("demo-0-0")
    world.reconcile()
    assert unknown(world.status, schema_of("status")) == []


def unknown(value, schema, path="status"):
    """Paths in `value` that the schema does not know."""
    if isinstance(value, list):
        return [found for one in value for found in unknown(one, schema["items"], f"{path}[]")]
    is_open = "additionalProperties" in schema or "x-kubernetes-preserve-unknown-fields" in schema
    if not isinstance(value, dict) or is_open:
        return []
    properties = schema.get("properties", {})
    found = [f"{path}.{name}" for name in value if name not in properties]
    for name in value:
        if name in properties:
            found += unknown(value[name], properties[name], f"{path}.{name}")
    return found


@pytest.mark.parametrize(
    "sample", sorted((ROOT / "manifests/samples").glob("*.yaml")), ids=lambda path: path.stem
)
def test_samples_are_valid(sample):
    resource = yaml.safe_load(sample.read_text())
    assert isinstance(read_spec(resource["spec"]), ClusterSpec)
    assert unknown(resource["spec"], schema_of("spec"), "spec") == []


def test_a_spec_with_wrong_types_lists_every_fault():
    faults = read_spec(
        {
            "shards": True,
            "storage": {},
            "resources": {"limits": {"memory": "much"}},
            "podTemplate": {"tolerations": {}},
            "persistence": {"mode": "both"},
            "config": [],
            "auth": "secret",
        }
    )
    assert faults == InvalidSpec(
        (
            "spec.shards: expected a whole number from 1 to 100, found True",
            "spec.resources.limits.memory: expected a quantity such as 500m, 2 or 1Gi, found 'much'",
            "spec.storage.size: is required",
            "spec.persistence.mode: expected one of none, rdb, aof, found 'both'",
            "spec.config: expected an object, found []",
            "spec.auth: expected an object, found 'secret'",
            "spec.podTemplate.tolerations: expected a list, found {}",
        )
    )


@pytest.mark.parametrize(
    ("spec", "fault"),
    [
        (
            {"tls": {"certificateSecretName": "web"}},
            "spec.tls.mode: is required when you set certificateSecretName",
        ),
        ({"tls": {"mode": "yes"}}, "spec.tls.mode: expected one of Off, Allowed, Required, found 'yes'"),
    ],
)
def test_tls_that_contradicts_itself_is_refused(spec, fault):
    found = read_spec(spec)
    assert isinstance(found, InvalidSpec) and found.messages[0] == fault


def test_tls_can_be_off_with_everything_else_in_place():
    tls = {"mode": "Off", "certificateSecretName": "web", "clientAuthentication": "Required"}
    assert isinstance(read_spec({"tls": tls, "config": {"tls-cert-file": "/data/mine.crt"}}), ClusterSpec)


def test_users_that_cannot_be_are_named_and_their_passwords_are_not():
    def user(name, *rules):
        return {"name": name, "passwordSecretName": "s", "acl": list(rules)}

    faults = read_spec(
        {
            "users": [
                user("default"),
                user("app", "~*", "+get"),
                user("app", ">hunter2"),
                user("a b", "reset"),
                user(""),
            ]
        }
    )
    about_reset = (
        "is on, off or reset, which are reserved. To disable a user, remove the user from spec.users"
    )
    about_default = (
        "spec.users[0].name: default is reserved. Use spec.auth to configure or disable the default user"
    )
    about_password = "is a password rule. Put passwords in the Secret named by passwordSecretName"
    assert faults == InvalidSpec(
        (
            about_default,
            "spec.users[2].name: duplicate user app",
            f"spec.users[2].acl[0]: {about_password}",
            "spec.users[3].name: expected a name without spaces, found 'a b'",
            f"spec.users[3].acl[0]: {about_reset}",
            "spec.users[4].name: expected a name without spaces, found ''",
        )
    )


def test_users_of_other_types_are_read_without_a_traceback():
    faults = read_spec({"users": [{"name": "app"}, 7, {"name": 1, "passwordSecretName": "s", "acl": [True]}]})
    assert faults == InvalidSpec(
        (
            "spec.users[1]: expected an object, found 7",
            "spec.users[2].name: expected a string, found 1",
            "spec.users[2].acl: expected only strings (quote values such as on, off and numbers)",
        )
    )
    missing = InvalidSpec(("spec.users[0].passwordSecretName: is required",))
    assert read_spec({"users": [{"name": "app"}]}) == missing
    assert read_spec({"users": {}}) == InvalidSpec(("spec.users: expected a list, found {}",))
