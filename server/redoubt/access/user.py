"""An ACL user: its flags, passwords and selectors.

Only SHA-256 digests of passwords are kept, so nothing that is shown or saved can be used to log in. Sessions
refer to the user object, so a user is changed in place. `Users.draft` applies the rules to a copy first, so
that an invalid rule changes nothing.

Source: the Redis documentation of ACLs. The error texts match Redis. `cert=` is Redoubt's own rule.
"""

from __future__ import annotations

from hashlib import sha256
from hmac import compare_digest
from typing import Final

from redoubt.access.selector import SYNTAX, RuleError, Selector
from redoubt.resp.inline import loadable, split_words

DIGEST_DIGITS: Final = 64
NO_SUCH_PASSWORD: Final = b"The password you are trying to remove from the user does not exist"
CERTIFICATE_RULE: Final = b"cert="
BAD_URI: Final = b"The certificate name must be a URI, such as spiffe://example.org/app"
BAD_DIGEST: Final = (
    b"The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
)


class User:
    """One ACL user. A new user is disabled and may run no command."""

    def __init__(self, name: bytes, has_all_channels: bool = False) -> None:
        self.name = name
        # Whether a new selector permits all channels (acl-pubsub-default).
        self.is_open_to_channels = has_all_channels
        self.is_enabled = False
        self.is_nopass = False  # any password is accepted
        self.skips_sanitizing = False  # applies to RESTORE payloads
        self.digests: list[bytes] = []
        self.certificates: list[bytes] = []  # the URIs of client certificates that log in as this user
        self.root = Selector(has_all_channels)
        self.others: list[Selector] = []

    def copy_from(self, other: User) -> None:
        """Copy everything except the name from another user."""
        self.is_enabled = other.is_enabled
        self.is_nopass = other.is_nopass
        self.skips_sanitizing = other.skips_sanitizing
        self.digests = list(other.digests)
        self.certificates = list(other.certificates)
        self.root = other.root.copy()
        self.others = [selector.copy() for selector in other.others]

    # Checks.

    def selectors(self) -> list[Selector]:
        """Return all selectors, the root first."""
        return [self.root, *self.others]

    def is_restricted(self) -> bool:
        """Return whether any call could be denied to this user."""
        return not any(selector.permits_everything() for selector in self.selectors())

    def accepts(self, password: bytes) -> bool:
        """Return whether the password logs this user in. The comparison takes constant time."""
        if not self.is_enabled:
            return False
        if self.is_nopass:
            return True
        given = digest(password)
        is_right = False
        for known in self.digests:
            is_right |= compare_digest(known, given)
        return is_right

    def may_use_channel(self, channel: bytes, is_pattern: bool = False) -> bool:
        """Return whether any selector permits the channel or the PSUBSCRIBE pattern."""
        return any(selector.may_use_channel(channel, is_pattern) for selector in self.selectors())

    def may_use_key(self, key: bytes, permission: int) -> bool:
        return any(selector.may_use_key(key, permission) for selector in self.selectors())

    # Rules.

    def apply(self, rule: bytes) -> None:
        """Apply one rule. Rules for commands, keys and channels go to the root selector. Raises RuleError."""
        word = rule.lower()
        sign = rule[:1]
        if not rule:
            return
        if word in (b"on", b"off"):
            self.is_enabled = word == b"on"
        elif word in (b"skip-sanitize-payload", b"sanitize-payload"):
            self.skips_sanitizing = word == b"skip-sanitize-payload"
        elif word in (b"nopass", b"resetpass"):
            self.is_nopass = word == b"nopass"
            self.digests = []
        elif sign in (b">", b"#"):
            self._add_digest(digest(rule[1:]) if sign == b">" else checked_digest(rule[1:]))
        elif sign in (b"<", b"!"):
            self._remove_digest(digest(rule[1:]) if sign == b"<" else checked_digest(rule[1:]))
        elif word.startswith(CERTIFICATE_RULE):
            self._add_certificate(rule[len(CERTIFICATE_RULE) :])
        elif word == b"resetcerts":
            self.certificates = []
        elif sign == b"(" and rule.endswith(b")"):
            self.others.append(self._selector(rule[1:-1]))
        elif word == b"clearselectors":
            self.others = []
        elif word == b"reset":
            self._reset()
        else:
            self.root.apply(rule)

    def _add_digest(self, digits: bytes) -> None:
        if digits not in self.digests:
            self.digests.append(digits)
        self.is_nopass = False

    def _remove_digest(self, digits: bytes) -> None:
        if digits not in self.digests:
            raise RuleError(NO_SUCH_PASSWORD)
        self.digests.remove(digits)

    def _add_certificate(self, uri: bytes) -> None:
        if b":" not in uri or any(byte < 0x21 or byte > 0x7E for byte in uri):
            raise RuleError(BAD_URI)
        if uri not in self.certificates:
            self.certificates.append(uri)

    def _selector(self, rules: bytes) -> Selector:
        made = Selector(self.is_open_to_channels)
        words = split_words(rules)
        if words is None:
            raise RuleError(SYNTAX)
        for word in words:
            made.apply(word)
        return made

    def _reset(self) -> None:
        self.is_enabled = False
        self.is_nopass = False
        self.skips_sanitizing = False
        self.digests = []
        self.certificates = []
        self.root = Selector(self.is_open_to_channels)
        self.others = []

    # Text form.

    def flags(self) -> list[bytes]:
        """Return the flags in Redis's order."""
        return [
            b"on" if self.is_enabled else b"off",
            *([b"nopass"] if self.is_nopass else []),
            b"skip-sanitize-payload" if self.skips_sanitizing else b"sanitize-payload",
        ]

    def describe(self, for_file: bool = False) -> bytes:
        """Return the rules that recreate this user. See `Selector.describe` for `for_file`."""
        passwords = [b"#" + digits for digits in self.digests]
        passwords += [CERTIFICATE_RULE + uri for uri in self.certificates]
        texts = [selector.describe(for_file) for selector in self.others]
        if for_file:  # `_selector` interprets the quotes inside the parentheses.
            texts = [b" ".join([loadable(word) for word in text.split()]) for text in texts]
        others = [b"(%s)" % text for text in texts]
        return b" ".join([*self.flags(), *passwords, self.root.describe(for_file), *others])


def digest(password: bytes) -> bytes:
    """Return the hexadecimal SHA-256 digest of a password."""
    return sha256(password).hexdigest().encode()


def checked_digest(digits: bytes) -> bytes:
    """Return the argument if it is a valid digest, else raise RuleError."""
    if len(digits) != DIGEST_DIGITS or any(digit not in b"0123456789abcdef" for digit in digits):
        raise RuleError(BAD_DIGEST)
    return digits


def merge_selectors(words: list[bytes]) -> list[bytes]:
    """Join the words of each unquoted selector, such as `(+get` and `~a*)`. Raises RuleError."""
    rules: list[bytes] = []
    opened = -1
    for at, word in enumerate(words):
        if opened < 0 and word.startswith(b"(") and not word.endswith(b")"):
            opened = at
        elif opened >= 0 and word.endswith(b")"):
            rules.append(b" ".join(words[opened : at + 1]))
            opened = -1
        elif opened < 0:
            rules.append(word)
    if opened >= 0:
        raise RuleError(b"Unmatched parenthesis in acl selector starting at '%s'." % words[opened])
    return rules
