"""Parse the raw spec of any custom resource into its dataclass, validating by the fields' metadata.

Invalid input never raises. Each fault is appended to a list as "path: problem". A renamed field is read under
either of its names.
"""

from collections.abc import Hashable, Mapping
from dataclasses import MISSING, Field, fields, is_dataclass
from enum import StrEnum
from functools import cache
from types import NoneType, UnionType
from typing import Any, cast, get_args, get_origin, get_type_hints

from redoubt_operator.resource import duration, quantity


def camel(name: str) -> str:
    """Convert an attribute name such as `replicas_per_shard` to its API form, `replicasPerShard`."""
    first, *rest = name.split("_")
    return first + "".join(part.capitalize() for part in rest)


def api_name(one: Field[Any]) -> str:
    """Return the standard name of a field in the API."""
    return str(one.metadata["schema"].get("renamed", camel(one.name)))


def deprecated_name(one: Field[Any]) -> str | None:
    """Return the name that a renamed field had before, or None for any other field."""
    return camel(one.name) if "renamed" in one.metadata["schema"] else None


def both_names_fault(name: str, deprecated: str) -> str:
    """Return the message for a spec that sets a field under both of its names."""
    return f"{deprecated} is the deprecated name of {name}, so set only {name}"


def with_standard_names(cls: Any, raw: Any) -> Any:
    """Return a copy of a raw spec object without deprecated names, for comparison with another one."""
    if not is_dataclass(cls) or not isinstance(raw, Mapping):
        return raw
    copy = dict(raw)
    for one, hint in spec_fields(cast(Hashable, cls)):
        for name in (deprecated_name(one), api_name(one)):
            if name in raw:
                del copy[name]
                copy[api_name(one)] = with_standard_names(without_none(hint), raw[name])
                break
    return copy


@cache
def spec_fields(cls: Any) -> tuple[tuple[Field[Any], Any], ...]:
    """Return the API fields of a spec class with their resolved types, in declaration order."""
    hints = get_type_hints(cls)
    return tuple((one, hints[one.name]) for one in fields(cls) if one.metadata)


def without_none(hint: Any) -> Any:
    """Return `X` for `X | None`, and any other type unchanged."""
    if get_origin(hint) is UnionType:
        (hint,) = (part for part in get_args(hint) if part is not NoneType)
    return hint


def read_object[T](cls: type[T], raw: Any, path: str, faults: list[str]) -> T | None:
    """Parse a spec object into its dataclass, and append each validation error to `faults`."""
    if not isinstance(raw, Mapping):
        faults.append(f"{path}: expected an object, found {raw!r}")
        return None
    values: dict[str, Any] = {}
    for one, hint in spec_fields(cast(Hashable, cls)):
        name, deprecated = api_name(one), deprecated_name(one)
        if deprecated is not None and raw.get(deprecated) is not None:
            if raw.get(name) is not None:
                faults.append(f"{path}: {both_names_fault(name, deprecated)}")
            name = deprecated
        where, found = f"{path}.{name}", raw.get(name)
        if found is not None:
            values[one.name] = _read_value(without_none(hint), found, where, one.metadata["schema"], faults)
        elif one.metadata["schema"].get("required"):
            faults.append(f"{where}: is required")
    return cls(**values)


def _read_value(hint: Any, found: Any, where: str, schema: Mapping[str, Any], faults: list[str]) -> Any:
    origin = get_origin(hint)
    if is_dataclass(hint):
        return read_object(cast(type, hint), found, where, faults)
    if origin is tuple:
        return _read_list(get_args(hint)[0], found, where, faults)
    if origin is not None:
        return _read_map(found, where, schema, faults)
    if issubclass(hint, StrEnum):
        if found in list(hint):
            return hint(found)
        faults.append(f"{where}: expected one of {', '.join(hint)}, found {found!r}")
        return next(iter(hint))
    if hint is bool:
        if not isinstance(found, bool):
            faults.append(f"{where}: expected true or false, found {found!r}")
        return found is True
    if hint is int:
        return _read_int(found, where, schema, faults)
    takes_numbers = schema.get("quantity") or schema.get("duration")
    if not isinstance(found, str) and not (takes_numbers and isinstance(found, int)):
        faults.append(f"{where}: expected a string, found {found!r}")
        return ""
    if schema.get("quantity"):
        _check_quantity(str(found), where, faults)
    if schema.get("duration") and duration.seconds_of(str(found)) is None:
        faults.append(f"{where}: expected a duration such as 90d, 1h, 30m or 0, found {found!r}")
    if "enum" in schema and found not in schema["enum"]:
        faults.append(f"{where}: expected one of {', '.join(schema['enum'])}, found {found!r}")
    return str(found)


def _read_list(hint: Any, found: Any, where: str, faults: list[str]) -> tuple[Any, ...]:
    if not isinstance(found, list):
        faults.append(f"{where}: expected a list, found {found!r}")
        return ()
    if is_dataclass(hint):
        return tuple(
            read_object(cast(type, hint), one, f"{where}[{at}]", faults) for at, one in enumerate(found)
        )
    if hint is str and not all(isinstance(one, str) for one in found):
        faults.append(f"{where}: expected only strings (quote values such as on, off and numbers)")
    if hint is int:
        return tuple(_read_int(one, where, {"minimum": 0}, faults) for one in found)
    return tuple(found)


def _read_int(found: Any, where: str, schema: Mapping[str, Any], faults: list[str]) -> int:
    low, high = schema.get("minimum"), schema.get("maximum")
    is_int = isinstance(found, int) and not isinstance(found, bool)
    if not is_int or (low is not None and found < low) or (high is not None and found > high):
        faults.append(f"{where}: expected a whole number from {low} to {high}, found {found!r}")
        return 0
    return cast(int, found)


def _read_map(found: Any, where: str, schema: Mapping[str, Any], faults: list[str]) -> Mapping[str, Any]:
    if not isinstance(found, Mapping):
        faults.append(f"{where}: expected an object, found {found!r}")
        return {}
    if schema.get("quantities"):
        quantities = {key: str(value) for key, value in found.items() if value is not None}
        for key, text in quantities.items():
            _check_quantity(text, f"{where}.{key}", faults)
        return quantities
    if schema.get("directives"):
        return {name: _directive_value(value) for name, value in found.items()}
    return dict(found)


def _directive_value(value: Any) -> Any:
    """Convert an unquoted YAML value to redis.conf syntax. YAML reads a bare `yes` as true."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    return str(value).removesuffix(".0") if isinstance(value, int | float) else value


def _check_quantity(text: str, where: str, faults: list[str]) -> None:
    if quantity.parse(text) is None:
        faults.append(f"{where}: expected a quantity such as 500m, 2 or 1Gi, found {text!r}")


def default_of(one: Field[Any]) -> Any:
    """Return the default value of a spec field, or None if there is none."""
    if one.default is not MISSING:
        return one.default
    return one.default_factory() if one.default_factory is not MISSING else None
