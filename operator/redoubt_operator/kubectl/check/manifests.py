"""Read manifest files, and validate a RedoubtCluster without an API server.

The CRD's schema finds unknown fields and values of the wrong form. The operator's parser applies the other
rules. Only an API server evaluates the CEL rules, such as those for immutable fields.
"""

import json
import re
import sys
from collections.abc import Iterator
from difflib import get_close_matches
from pathlib import Path
from typing import Any, Final

import yaml

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.model import names
from redoubt_operator.plan.scaling.memory_fit import LIMIT_BYTES_MIN
from redoubt_operator.resource.codegen.crd import Schema, crd
from redoubt_operator.resource.codegen.resource_schema import OPEN
from redoubt_operator.resource.maxmemory import MIB, memory_limit_bytes
from redoubt_operator.resource.reserved_directives import WITHHELD
from redoubt_operator.resource.resource_mistakes import resource_warnings
from redoubt_operator.resource.spec import InvalidSpec, read_spec

SUFFIXES: Final = (".yaml", ".yml", ".json")
TYPES: Final = {"object": dict, "array": list, "string": str, "integer": int, "boolean": bool}
LENGTH_LIMITS: Final[dict[type, str]] = {str: "maxLength", list: "maxItems", dict: "maxProperties"}


def read_objects(source: str) -> list[Json]:
    """Return the objects of a file, of a directory's files, or of standard input for `-`. Raises Refused."""
    if Path(source).is_dir():
        files = sorted(one for one in Path(source).iterdir() if one.suffix in SUFFIXES and one.is_file())
        return [found for one in files for found in read_objects(str(one))]
    try:
        documents = list(yaml.safe_load_all(sys.stdin.read() if source == "-" else Path(source).read_text()))
        # PyYAML reads an unquoted timestamp as a datetime. kubectl leaves it a string.
        documents = json.loads(json.dumps(documents, default=lambda time: time.isoformat()))
    except (OSError, ValueError, TypeError, AttributeError, yaml.YAMLError) as error:
        raise Refused(f"cannot read {source}: {' '.join(str(error).split())}") from None
    return list(_objects(documents))


def _objects(documents: Any) -> Iterator[Json]:
    for one in documents if isinstance(documents, list) else ():
        if isinstance(one, dict):
            yield from _objects(one.get("items")) if one.get("kind") == "List" else [one]


def manifest_errors(manifest: Json) -> list[str]:
    """Return the reasons for which the API server or the operator would reject a RedoubtCluster."""
    versions = {f"{names.GROUP}/{one['name']}": one for one in crd()["spec"]["versions"]}
    if str(manifest.get("apiVersion")) not in versions:
        return [f"apiVersion: expected {' or '.join(versions)}"]
    schema = versions[manifest["apiVersion"]]["schema"]["openAPIV3Schema"]
    schema["required"].append("metadata")
    schema["properties"]["metadata"] |= {OPEN: True, "required": ["name"]}
    return list(_schema_errors(schema, manifest | {"status": None}, "")) or spec_errors(manifest["spec"])


def spec_errors(raw: Json) -> list[str]:
    """Return the mistakes that the operator finds in a spec alone."""
    spec = read_spec(raw)
    if isinstance(spec, InvalidSpec):
        return list(spec.messages)
    errors = [*spec.bad_references, *resource_warnings(spec)]
    errors += [f"{one.message} {one.hint}" for one in spec.config_mistakes]
    errors += [
        f"spec.config.{name}: the operator ignores this directive" for name in spec.config if name in WITHHELD
    ]
    limit_bytes = memory_limit_bytes(spec)
    if limit_bytes is None and spec.memory.percent_of_limit is not None:
        errors.append("spec.memory.percentOfLimit: requires spec.resources.limits.memory")
    if limit_bytes is not None and limit_bytes < LIMIT_BYTES_MIN:
        errors.append(f"spec.resources.limits.memory: a server needs at least {LIMIT_BYTES_MIN // MIB}Mi")
    return errors


def _schema_errors(schema: Schema, value: Any, path: str) -> Iterator[str]:
    longest = schema.get(LENGTH_LIMITS.get(type(value), ""))
    if "type" in schema and type(value) is not TYPES[schema["type"]]:
        yield f"{path}: expected the type {schema['type']}, found {json.dumps(value)}"
    elif longest is not None and len(value) > longest:
        yield f"{path}: the length exceeds {longest}" if longest else f"{path}: expected a single value"
    elif isinstance(value, str):
        if len(value) < schema.get("minLength", 0) or not re.search(schema.get("pattern", ""), value):
            yield f"{path}: {value!r} is not a valid value"
    elif isinstance(value, list):
        for at, item in enumerate(value):
            yield from _schema_errors(schema.get("items", {OPEN: True}), item, f"{path}[{at}]")
    elif isinstance(value, dict):
        yield from _field_errors(schema, value, path and f"{path}.")


def _field_errors(schema: Schema, value: Json, prefix: str) -> Iterator[str]:
    known = schema.get("properties", {})
    yield from (f"{prefix}{name}: required" for name in schema.get("required", ()) if value.get(name) is None)
    for name, item in value.items():
        field = known.get(name) or schema.get("additionalProperties")
        if field is None and not schema.get(OPEN):
            likely = "".join(f". Did you mean {one}?" for one in get_close_matches(name, known, n=1))
            yield f"{prefix}{name}: unknown field{likely}"
        elif field is not None and item is not None:
            yield from _schema_errors(field, item, prefix + name)
