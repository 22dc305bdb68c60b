"""The known passwords of one cluster, by digest.

Only the keyring and the Secrets hold passwords. Observations, plans, the status and the log use digests
(SHA-256, as ACL GETUSER shows them).
"""

from __future__ import annotations

import base64
import hashlib
import secrets
from collections.abc import Iterable, Iterator
from itertools import takewhile
from typing import Final

REDACTED: Final = "(redacted)"
PASSWORD_BYTES: Final = 24
SECRET_PREFIX_LENGTH: Final = 8  # A match of this many characters counts as the secret.


def digest_of(password: str) -> str:
    """Return a password's digest, or an empty string for an empty password."""
    return hashlib.sha256(password.encode()).hexdigest() if password else ""


def new_password() -> str:
    """Generate a random password."""
    return secrets.token_urlsafe(PASSWORD_BYTES)


def secret_value(text: str) -> str:
    """Encode a string for a Secret's `data`."""
    return base64.b64encode(text.encode()).decode()


def redacted(text: str, secrets: Iterable[str]) -> str:
    """Remove secrets from a message, including truncated ones: servers shorten long arguments."""
    for secret in secrets:
        prefix, rest = secret[:SECRET_PREFIX_LENGTH], secret[SECRET_PREFIX_LENGTH:]
        if not prefix:
            continue
        text, *others = text.split(prefix)
        for other in others:
            repeated = takewhile(lambda pair: pair[0] == pair[1], zip(other, rest, strict=False))
            text += REDACTED + other[len(list(repeated)) :]
    return text


class Keyring:
    """Passwords by digest. Iterates in insertion order, so add the most likely password first."""

    def __init__(self, passwords: Iterable[str] = ()) -> None:
        self._by_digest: dict[str, str] = {}
        self._unlisted: dict[str, str] = {}
        for password in passwords:
            self.add(password)

    def __len__(self) -> int:
        return len(self._by_digest)

    def __iter__(self) -> Iterator[str]:
        return iter(tuple(self._by_digest.values()))

    def __repr__(self) -> str:
        return f"<{len(self)} passwords>"

    def add(self, password: str) -> str:
        """Add a password unless it is empty, and return its digest."""
        digest = digest_of(password)
        if digest:
            self._by_digest.setdefault(digest, password)
        return digest

    def add_unlisted(self, password: str) -> str:
        """Add a password that iteration omits, because no login may try it. Return its digest."""
        digest = digest_of(password)
        if digest:
            self._unlisted[digest] = password
        return digest

    def password(self, digest: str) -> str:
        """Return the password with this digest. Raises KeyError if the password was never added."""
        return self._unlisted.get(digest) or self._by_digest[digest]
