"""Every string field of the shipped CRDs, and specs that have a given text in one of them."""

from dataclasses import dataclass
from pathlib import Path

import yaml

from campaigns.spec_mistakes import TextField
from redoubt_operator.resource.backup import BackupSpec, ScheduleSpec
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.user_resource import UserSpec

MANIFESTS = Path(__file__).parents[3] / "manifests"
CANARY = "canary"
TEXTS = (
    f"../../other/secrets/{CANARY}",
    f"..%2F..%2Fother?watch=1&a=b,c!=d#'\"; {CANARY} `x`",
    f"1\n{CANARY} yes\r\n{CANARY} yes",
    f"1\u2028{CANARY} yes\x85{CANARY} yes",
)
BACKUP = {"clusterName": "cache", "store": {"claimName": "backups"}}
VALID_SPECS = {
    "redoubtclusters": (ClusterSpec, {"shards": 1, "replicasPerShard": 0}),
    "redoubtbackups": (BackupSpec, BACKUP),
    "redoubtbackupschedules": (ScheduleSpec, {"schedule": "* * * * *", "backup": BACKUP}),
    "redoubtusers": (UserSpec, {"clusterName": "cache", "acl": ["+get"]}),
}


@dataclass(frozen=True)
class CrdField:
    """A string, or a list, map or embedded Kubernetes object that holds strings."""

    kind: str
    plural: str
    names: tuple[str, ...]
    schema: dict

    def __str__(self):
        return ".".join((self.plural, *self.names))

    @property
    def is_deprecated(self):
        return self.schema["description"].startswith("Deprecated")

    def spec_with(self, text):
        root, valid = VALID_SPECS[self.plural]
        spec = TextField(self.names, (), root).set_in(valid, _filled(self.schema, text))
        if root is not ClusterSpec:
            spec.pop("jobPodTemplate", None)
        return spec


def crd_fields():
    for path in sorted(MANIFESTS.glob("*crd*.yaml")):
        for crd in yaml.load_all(path.read_text(), yaml.CSafeLoader):
            named = crd["spec"]["names"]
            spec = crd["spec"]["versions"][-1]["schema"]["openAPIV3Schema"]["properties"]["spec"]
            for names, schema in _leaves(spec, ()):
                yield CrdField(named["kind"], named["plural"], names, schema)


def _leaves(schema, names):
    item = schema.get("items", schema)
    if "properties" in item and "x-kubernetes-preserve-unknown-fields" not in item:
        for name, inner in item["properties"].items():
            yield from _leaves(inner, (*names, name))
    elif item.get("type") not in ("integer", "boolean"):
        yield names, schema


def _filled(schema, text):
    if schema.get("type") == "array":
        return [_filled(schema["items"], text)]
    if schema.get("type") == "object":
        return dict.fromkeys([text, "proc-title-template", *schema.get("required", ())], text)
    return text
