"""Warns of whitespace around the password in a password file, for the server and the transfer tools.

Such whitespace is usually an accident. The password stays unchanged, because clients may already use it.
"""

from __future__ import annotations

import logging
from functools import partial

from redoubt.config.config import SECRET_FILES, Config

log = logging.getLogger("redoubt")


def watch_password_files(config: Config) -> None:
    """Check each password file now, and after a reload that changes the password."""
    checked: dict[str, str] = {}
    for name in SECRET_FILES:
        _check(config, name, checked)
        config.on_change(name, partial(_check, config, name, checked))


def whitespace_warning(path: str, password: str) -> str:
    """Return a warning about whitespace that is probably a mistake, or else an empty string."""
    if "\n" in password.strip():
        return (
            f"The password in {path} has several lines, which together are one password. "
            "If that is not intended, keep only one line in the file."
        )
    if password == password.strip():
        return ""
    return (
        f"The password in {path} begins or ends with whitespace, which is part of the password. "
        "If that is not intended, remove the whitespace from the file."
    )


def _check(config: Config, name: str, checked: dict[str, str]) -> str:
    path, password = config.show(name), config.show(SECRET_FILES[name])
    if path and checked.get(name) != password and (warning := whitespace_warning(path, password)):
        log.warning("%s: %s", name, warning)
    checked[name] = password
    return ""
