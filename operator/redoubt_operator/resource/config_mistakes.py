"""Separate the usable directives in `spec.config` from the mistakes.

The values have several types, so the CRD does not check the form of a name. A mistake therefore reaches the
operator, and must not make the spec invalid: no change takes effect while a spec is invalid. spec.py
drops the directive, and plan/config/live_config.py reports the mistake.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from redoubt_operator.resource.reserved_directives import RESERVED
from redoubt_operator.resource.restart_values import expected_value
from redoubt_operator.resource.tls import SET_BY_TLS

DIRECTIVE_NAME: Final = "^[a-z][a-z0-9-]*$"
# The operator reads its own redis.conf back with str.splitlines, which also splits at the last three.
CONTROL_OR_BREAK: Final = re.compile(r"[\x00-\x1f\x85\u2028\u2029]")
SHOWN_LENGTH_MAX: Final = 64  # The API server does not limit the length of a name.


@dataclass(frozen=True, slots=True)
class ConfigMistake:
    """Why a directive was dropped, and how to fix the directive."""

    message: str
    hint: str


def split_config(
    config: Mapping[str, str], *, has_tls: bool
) -> tuple[dict[str, str], tuple[ConfigMistake, ...]]:
    """Return the usable directives, and a mistake for every other directive."""
    managed = (*RESERVED, *SET_BY_TLS) if has_tls else RESERVED
    mistakes = {name: _mistake(name, value, managed) for name, value in config.items()}
    usable = {name: value for name, value in config.items() if mistakes[name] is None}
    return usable, tuple(filter(None, mistakes.values()))


def _mistake(name: str, value: object, managed: tuple[str, ...]) -> ConfigMistake | None:
    if name.lower().replace("_", "-") in managed:
        cause, hint = "the operator manages this setting", f"Remove spec.config.{name}."
    elif not re.fullmatch(DIRECTIVE_NAME, name):
        cause = "a directive name has only lowercase letters, digits and hyphens"
        hint = "Correct the name in spec.config, or remove the directive."
    elif not isinstance(value, str) or CONTROL_OR_BREAK.search(value):
        cause, hint = "its value is not one line of text", "Remove tabs and line breaks from the value."
    elif expected := expected_value(name, value):
        cause, hint = f"the value {value!r} is invalid", f"Set spec.config.{name} to {expected}."
    else:
        return None
    return ConfigMistake(f"Directive {name[:SHOWN_LENGTH_MAX]!r} has no effect, because {cause}.", hint)
