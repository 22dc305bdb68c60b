"""The forms of the names by which a spec refers to other objects.

A field declares its form with `refers_to=`. The CRD then rejects any other text. A resource that was stored
under an older CRD can still have a bad name, also in its last valid spec. A bad name therefore does not make
a cluster's spec invalid, which would stop its failovers. The object counts as missing, and a blocker names
the field.

The patterns are a little wider than the rules of Kubernetes, because the CRD repeats them a hundred times and
its size is limited.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, is_dataclass
from typing import Any, Final, get_args, get_origin

from redoubt_operator.resource.parsing import api_name, deprecated_name, spec_fields, without_none


@dataclass(frozen=True, slots=True)
class NameForm:
    """A pattern for the CRD, and a description of it for messages."""

    pattern: str
    description: str

    def matches(self, text: str) -> bool:
        """Return whether a text has this form."""
        return re.fullmatch(self.pattern, text) is not None


_NAME: Final = "a name of lowercase letters, digits, hyphens and dots"
OBJECT: Final = NameForm("^[a-z0-9][-.a-z0-9]*$", _NAME)
OBJECT_OR_NONE: Final = NameForm("^([a-z0-9][-.a-z0-9]*)?$", _NAME)  # Helm charts render "" for no value.
KIND: Final = NameForm("^[-a-zA-Z0-9]+$", "a kind of letters, digits and hyphens")
SECRET_ENTRY: Final = NameForm("^[-._a-zA-Z0-9]+$", "a key of letters, digits, hyphens, underscores and dots")
STORED_BACKUP: Final = NameForm("^[a-zA-Z0-9][-._a-zA-Z0-9]*$", "the name of a backup, without a directory")


def bad_references(cls: Any, raw: Mapping[str, Any], path: str = "spec") -> Iterator[str]:
    """Yield "path: problem" for each malformed name in a spec that `read_object` has accepted."""
    for one, declared in spec_fields(cls):
        name = api_name(one) if raw.get(api_name(one)) is not None else deprecated_name(one)
        if name is None or raw.get(name) is None:
            continue
        found, where, hint = raw[name], f"{path}.{name}", without_none(declared)
        form: NameForm | None = one.metadata["schema"].get("refers_to")
        if form is not None and not form.matches(found):
            yield f"{where}: expected {form.description}, found {found!r}"
        elif is_dataclass(hint):
            yield from bad_references(hint, found, where)
        elif get_origin(hint) is tuple and is_dataclass(item_class := get_args(hint)[0]):
            for at, item in enumerate(found):
                yield from bad_references(item_class, item, f"{where}[{at}]")
