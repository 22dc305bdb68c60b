"""Put invalid values into the free-text fields of a RedoubtCluster's spec.

The fields come from the dataclasses that also generate the CRD, so a new field is included by itself. Each
field gets a malformed text and a well-formed name of nothing. The API server rejects some of these mistakes,
and a few, such as an annotation, are harmless. The chaos campaign applies the others.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass, is_dataclass
from enum import StrEnum
from typing import Any, Final, get_args, get_origin

from redoubt_operator.resource.parsing import api_name, deprecated_name, spec_fields, without_none
from redoubt_operator.resource.spec import ClusterSpec

TEXTS: Final = ("not valid!", "missing")
VALID: Final[Mapping[str, Any]] = {
    "sleep": "0 0 1 1 *",
    "wake": "1 0 1 1 *",
    "schedule": "0 0 1 1 *",
    "min": "256Mi",
    "max": "256Mi",
    "size": "64Mi",
    "domain": "chaos.invalid",
    "addresses": ["source.invalid:6379"],
    "type": "LoadBalancer",
    "members": [{"name": "chaos", "addresses": ["chaos.invalid:6379"]}],  # A site never dials itself.
}
"""Values for the required fields next to a mistake. Any other required text is a plain name."""
NEIGHBORS: Final[Mapping[str, Mapping[str, Any]]] = {
    "spec.auth.secretKey": {"secretName": "chaos"},
    "spec.autoscaling.scaleDownDelay": {"memory": {"min": "256Mi", "max": "256Mi"}},
    "spec.expose.gateway": {"type": "Gateway"},
    "spec.tls.commonName": {"issuerRef": {"name": "chaos"}},
    "spec.tls.issuerRef": {"mode": "Allowed"},
    "spec.tls.certificateSecretName": {"mode": "Allowed"},
    "spec.users.acl": {"passwordSecretName": "chaos"},
    "spec.users.name": {"passwordSecretName": "chaos"},
}
"""Optional fields without which the API server would reject a field, whatever its value."""
EXCLUSIVE: Final = (
    frozenset({"s3", "gcs", "azure", "claimName"}),
    frozenset({"credentialsSecretName", "role", "workloadIdentity"}),
)
"""Groups of fields of which an object may have only one."""
ENTRY_KEYS: Final = {
    "config": "maxclients",
    "requests": "cpu",
    "limits": "cpu",
    "volumeMounts": "mountPath",
    "tolerations": "operator",
    "topologySpreadConstraints": "topologyKey",
}
"""The key that gets the text in a map or in an embedded Kubernetes object. The default is `name`."""
UNSCHEDULED_JOBS: Final = {"schedulerName": "none"}
"""Keeps job Pods from running. With a mistaken store, they would contact a cloud or its metadata service."""


@dataclass(frozen=True, slots=True)
class TextField:
    """A free-text field, and the mistakes for it."""

    names: tuple[str, ...]
    values: tuple[Any, ...]
    root: type = ClusterSpec

    @property
    def path(self) -> str:
        return ".".join(("spec", *self.names))

    def set_in(self, spec: Mapping[str, Any], value: Any) -> dict[str, Any]:
        """Return a copy of a valid spec with this field set, and with the fields that it requires."""
        changed = deepcopy(dict(spec))
        _set(changed, self.root, self.names, value, "spec")
        if "store" in self.names or "bootstrap" in self.names:
            changed["jobPodTemplate"] = changed.get("jobPodTemplate", {}) | UNSCHEDULED_JOBS
        return changed


def text_fields(cls: Any = ClusterSpec, above: tuple[str, ...] = ()) -> Iterator[TextField]:
    """Yield every field that takes a text, a list or map of texts, or an embedded Kubernetes object."""
    for one, hint in spec_fields(cls):
        names = (*above, api_name(one))
        if inner := _object_class(hint):
            yield from text_fields(inner, names)
        elif "enum" not in one.metadata["schema"] and (values := _mistakes(names[-1], without_none(hint))):
            yield TextField(names, values)


def _mistakes(name: str, hint: Any) -> tuple[Any, ...]:
    key = ENTRY_KEYS.get(name, "name")
    if get_origin(hint) is Mapping:
        return (*({key: text} for text in TEXTS), {TEXTS[0]: "1"})
    if get_origin(hint) is tuple:
        return tuple([one] for one in _mistakes(name, get_args(hint)[0]))
    if hint is Any:
        return tuple({key: text} for text in TEXTS)
    assert hint in (str, int, bool) or issubclass(hint, StrEnum), f"{name} has the unknown type {hint}"
    return TEXTS if hint is str else ()


def _object_class(hint: Any) -> Any:
    """Return the dataclass of an object or of a list of objects, or None."""
    hint = without_none(hint)
    inner = get_args(hint)[0] if get_origin(hint) is tuple else hint
    return inner if is_dataclass(inner) else None


def _set(target: dict[str, Any], cls: Any, names: tuple[str, ...], value: Any, path: str) -> None:
    name, path = names[0], f"{path}.{names[0]}"
    [(one, hint)] = [(one, hint) for one, hint in spec_fields(cls) if api_name(one) == name]
    for rival in {deprecated_name(one), *(each for group in EXCLUSIVE if name in group for each in group)}:
        if rival not in (None, name):
            target.pop(str(rival), None)
    if len(names) == 1:
        is_map = isinstance(value, dict)
        target[name] = target.get(name, {}) | value if is_map else value
    else:
        is_list = get_origin(without_none(hint)) is tuple
        inner = target.setdefault(name, [{}])[0] if is_list else target.setdefault(name, {})
        _set(inner, _object_class(hint), names[1:], value, path)
    target |= {key: each for key, each in NEIGHBORS.get(path, {}).items() if key not in target}
    _add_required(target, cls)


def _add_required(target: dict[str, Any], cls: Any) -> None:
    names = {api_name(one): one for one, _ in spec_fields(cls)}
    for name, one in names.items():
        if one.metadata["schema"].get("required") and name not in target:
            target[name] = {"claimName": "chaos"} if name == "store" else deepcopy(VALID.get(name, "chaos"))
    if "credentialsSecretName" in names and EXCLUSIVE[1].isdisjoint(target):
        target["credentialsSecretName"] = "chaos"
