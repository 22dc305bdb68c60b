"""Validate and normalize the ACL rules in `spec.users[].acl`.

A server prints rules in its own order and spelling: `allkeys` becomes `~*`, and a later `-get` replaces an
earlier `+get`. The operator therefore normalizes both the spec and the ACL LIST reply before comparing them.
There is no command table here, because the server may be newer than the operator.

Source: the ACL page of the Redis documentation.
"""

from collections.abc import Iterable, Sequence
from typing import Final

CERTIFICATE_RULE: Final = "cert="  # Followed by the URI of a client certificate that logs in as the user.

_PASSWORD_RULES: Final = frozenset({"nopass", "resetpass"})
_RESERVED_RULES: Final = frozenset({"on", "off", "reset"})
_LETTERS: Final = {"R": "%R~", "W": "%W~", "RW": "~"}


def fault_of(rule: str) -> str:
    """Return a phrase that explains why a rule is forbidden, or "".

    The phrase appears in the status. It never repeats the rule, which may contain a password.
    """
    words = rule.strip().removeprefix("(").removesuffix(")").lower().split()
    if not words:
        return "is empty"
    if any(word[0] in "<>#!" or word in _PASSWORD_RULES for word in words):
        return "is a password rule. Put passwords in the Secret named by passwordSecretName"
    if not _RESERVED_RULES.isdisjoint(words):
        return "is on, off or reset, which are reserved. To disable a user, remove the user from spec.users"
    return ""


def split_rules(text: str) -> tuple[str, ...]:
    """Split a line into rules. A selector in parentheses counts as one rule."""
    rules: list[str] = []
    is_open = False
    for word in text.split():
        if is_open:
            rules[-1] += f" {word}"
        else:
            rules.append(word)
        is_open = (is_open or word.startswith("(")) and not word.endswith(")")
    return tuple(rules)


def normal_form(rules: Sequence[str], *, sees_all_channels: bool = False) -> str:
    """Return the rules in canonical order and spelling. `sees_all_channels` reflects acl-pubsub-default."""
    plain: list[str] = []
    selectors: list[str] = []
    certificates: set[str] = set()
    sanitizes = True
    for rule in rules:
        word = rule.lower()
        if rule.startswith("("):
            inner = _permissions(rule[1:].removesuffix(")").split(), sees_all_channels)
            selectors.append(f"({inner})")
        elif word.startswith(CERTIFICATE_RULE):
            certificates.add(CERTIFICATE_RULE + rule[len(CERTIFICATE_RULE) :])
        elif word == "resetcerts":
            certificates = set()
        elif word == "clearselectors":
            selectors = []
        elif word in ("sanitize-payload", "skip-sanitize-payload"):
            sanitizes = word == "sanitize-payload"
        else:
            plain.append(rule)
    flags = [] if sanitizes else ["skip-sanitize-payload"]
    return " ".join([*flags, *sorted(certificates), _permissions(plain, sees_all_channels), *selectors])


def _permissions(rules: Iterable[str], sees_all_channels: bool) -> str:
    keys: dict[str, str] = {}  # Maps each pattern to R, W or RW.
    channels: dict[str, None] = {"*": None} if sees_all_channels else {}
    commands = ["-@all"]
    for rule in rules:
        word = rule.lower()
        if word in ("allkeys", "~*"):
            keys = {"*": "RW"}
        elif word == "resetkeys":
            keys = {}
        elif word in ("allchannels", "&*"):
            channels = {"*": None}
        elif word == "resetchannels":
            channels = {}
        elif word in ("allcommands", "+@all"):
            commands = ["+@all"]
        elif word in ("nocommands", "-@all"):
            commands = ["-@all"]
        elif rule[0] in "~%":
            letters, _, pattern = rule[1:].partition("~") if rule[0] == "%" else ("RW", "", rule[1:])
            both = keys.get(pattern, "") + letters.upper()
            keys[pattern] = "".join(letter for letter in "RW" if letter in both)
        elif rule[0] == "&":
            channels[rule[1:]] = None
        else:
            # A rule replaces earlier rules for the same command and its subcommands.
            about = word[1:]
            kept = [one for one in commands[1:] if one[1:] != about and not one[1:].startswith(f"{about}|")]
            commands = [commands[0], *kept, word]
    if keys.get("*") == "RW":
        keys = {"*": "RW"}
    return " ".join(
        [
            *(f"{_LETTERS.get(letters, letters)}{pattern}" for pattern, letters in keys.items()),
            *(f"&{pattern}" for pattern in channels),
            *commands,
        ]
    )
