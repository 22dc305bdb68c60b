"""The additional keys of a connection Secret, for charts that expect fixed key names.

Each key has a template such as `$(uri)/1`, which refers to the standard keys. An annotation on the Secret
records the templates. The operator can therefore check the values without the spec, and removes only the keys
that it has added.
"""

import json
import re
from collections.abc import Mapping
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.certificate import CA_BUNDLE

RECORD: Final = f"{names.GROUP}/connection-keys"
STANDARD_KEYS: Final = ("host", "port", "username", names.SECRET_KEY, "uri", CA_BUNDLE)
KEYS_MAX: Final = 16
TEMPLATE_LENGTH_MAX: Final = 200
KEY_PATTERN: Final = "^[-_a-zA-Z0-9][-._a-zA-Z0-9]{0,252}$"
_REFERENCE: Final = f"[$][(]({'|'.join(STANDARD_KEYS).replace('.', '[.]')})[)]"
# A template without a reference is a mistake: `password` would become the password.
TEMPLATE_PATTERN: Final = f"^[^$]*({_REFERENCE}[^$]*)+$"
KEY_PROBLEM: Final = f"expected a key of a Secret other than {', '.join(STANDARD_KEYS)}"
TEMPLATE_PROBLEM: Final = f"expected a text that refers to {', '.join(f'$({one})' for one in STANDARD_KEYS)}"


def problem_of(key: str, template: Any) -> str:
    """Return why an entry is invalid, or an empty string."""
    if key in STANDARD_KEYS or not re.fullmatch(KEY_PATTERN, key):
        return KEY_PROBLEM
    is_text = isinstance(template, str) and len(template) <= TEMPLATE_LENGTH_MAX
    return "" if is_text and re.fullmatch(TEMPLATE_PATTERN, template) else TEMPLATE_PROBLEM


def additional_values(templates: Mapping[str, str], standard: Mapping[str, str]) -> dict[str, str]:
    """Fill in the templates. One pass leaves a password alone that looks like a reference."""
    return {key: re.sub(_REFERENCE, lambda found: standard[found[1]], one) for key, one in templates.items()}


def valid_entries(templates: Mapping[str, Any]) -> dict[str, str]:
    """Return the usable entries of a map that nothing has validated."""
    return {key: one for key, one in list(templates.items())[:KEYS_MAX] if not problem_of(key, one)}


def recorded_keys(secret: Mapping[str, Any]) -> dict[str, str]:
    """Return the templates that a Secret records. A malformed record counts as empty."""
    try:
        return valid_entries(json.loads(secret["metadata"]["annotations"][RECORD]))
    except KeyError, ValueError, TypeError, AttributeError:
        return {}


def record_of(templates: Mapping[str, str]) -> dict[str, str | None]:
    """Return the annotations for a merge patch. A Secret without additional keys has no record."""
    return {RECORD: json.dumps(templates, sort_keys=True) if templates else None}
