"""Read, compare and copy the fields of raw specs by their paths.

A path is a tuple of API names, such as `("storage", "className")`. A list counts as one field.
"""

from collections.abc import Iterator, Mapping
from typing import Any

type Path = tuple[str, ...]
type Raw = Mapping[str, Any]


def leaves(raw: Raw, above: Path = ()) -> Iterator[tuple[Path, Any]]:
    """Yield the path and the value of each field that is not an object."""
    for name, value in raw.items():
        if isinstance(value, Mapping):
            yield from leaves(value, (*above, name))
        else:
            yield (*above, name), value


def changed_paths(before: Raw, after: Raw) -> list[Path]:
    """Return the fields that are added, changed or removed, in alphabetical order."""
    old, new = dict(leaves(before)), dict(leaves(after))
    return sorted(path for path in old.keys() | new.keys() if old.get(path) != new.get(path))


def with_field_of(source: Raw, raw: Raw, path: Path) -> dict[str, Any]:
    """Return a copy of `raw` in which one field is as in `source`, where the field may be unset."""
    name, rest = path[0], path[1:]
    value = source.get(name)
    if rest:
        value = with_field_of(value or {}, raw.get(name) or {}, rest) or None
    others = {key: one for key, one in raw.items() if key != name}
    return others if value is None else {**others, name: value}


def field_name(path: Path) -> str:
    """Return a path as users write it, such as `spec.storage.className`."""
    return ".".join(("spec", *path))
