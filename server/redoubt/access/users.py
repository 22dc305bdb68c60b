"""The ACL users of one server, and their text form in the configuration and in the ACL file.

The `default` user always exists, and requirepass is its password. Users are not replicated. This module knows
no sessions. To change users on a running server, use `redoubt.clients.users`.

Source: the Redis documentation of ACLs. The error texts match Redis.
"""

from __future__ import annotations

from typing import Final

from redoubt.access.log import AclLog
from redoubt.access.selector import UNKNOWN, RuleError, has_spaces
from redoubt.access.user import User, digest, merge_selectors
from redoubt.config.config import Config, is_blank
from redoubt.resp.replies import CommandError

DEFAULT: Final = b"default"
NOTHING_CHANGED: Final = (
    "WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
)


class UsersError(Exception):
    """The users in the configuration or in the ACL file are invalid."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.text = text


class Users:
    """The table of users by name, with the ACL log."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self.default = _unrestricted_default()
        self.by_name: dict[bytes, User] = {DEFAULT: self.default}
        self.log = AclLog(config)

    def names(self) -> list[bytes]:
        return sorted(self.by_name)

    def needs_login(self) -> bool:
        """Return whether a new connection must authenticate."""
        return not self.default.is_nopass or not self.default.is_enabled

    def certificate_holders(self) -> list[User]:
        """Return the users that have a `cert=` rule."""
        return [user for user in self.by_name.values() if user.certificates]

    def set_default_password(self, password: str) -> None:
        """Replace all passwords of `default`. An empty password means `nopass`."""
        self.default.is_nopass = not password
        self.default.digests = [digest(_encoded(password))] if password else []

    def new(self, name: bytes) -> User:
        """Return a user without permissions that is not in the table yet."""
        return User(name, self.config.acl_pubsub_default == "allchannels")

    def draft(self, name: bytes, words: list[bytes]) -> User:
        """Return a copy of a user, or a new user, with the rules of ACL SETUSER. Raises CommandError."""
        draft = self.new(name)
        user = self.by_name.get(name)
        if user is not None:
            draft.copy_from(user)
        try:
            rules = merge_selectors(words)
        except RuleError as error:
            raise CommandError(b"ERR " + error.text) from None
        for rule in rules:
            try:
                draft.apply(rule)
            except RuleError as error:
                text = b"ERR Error in ACL SETUSER modifier '%s': %s"
                raise CommandError(
                    text % (rule.replace(b"\r", b" ").replace(b"\n", b" "), error.text)
                ) from None
        return draft

    def add_configured(self, words: list[str]) -> None:
        """Add the user from a `user` line of the configuration. Raises UsersError."""
        name = _encoded(words[0])
        if has_spaces(name):
            raise UsersError("Spaces not allowed in ACL usernames")
        user = self.new(name)
        try:
            for rule in merge_selectors([_encoded(word) for word in words[1:]]):
                user.apply(rule)
        except RuleError as error:
            shown = name.decode("utf-8", "replace")
            raise UsersError(
                f"Error loading ACL rules of the user '{shown}': {error.text.decode()}"
            ) from None
        if name == DEFAULT:
            self.default.copy_from(user)
        else:
            self.by_name[name] = user

    def read_file(self, allows_empty: bool) -> dict[bytes, User]:
        """Return the users in the ACL file without changing the table. Raises UsersError."""
        path = self.config.aclfile
        try:
            text = self.config.read_text(path)
        except (OSError, UnicodeDecodeError) as error:
            reason = getattr(error, "strerror", None) or str(error)
            raise UsersError(f"Error loading ACLs, opening file '{path}': {reason}") from None
        if is_blank(text) and not allows_empty:
            raise UsersError(
                f"The ACL file '{path}' is empty. Declare at least one user in it. {NOTHING_CHANGED}"
            )
        users: dict[bytes, User] = {}
        errors = ""
        for number, line in enumerate(text.split("\n"), 1):
            words = _encoded(line.strip(" \t\r\n")).split(b" ")
            if words != [b""]:
                errors += self._parse_line(users, f"{path}:{number}", number, words)
        if errors:
            raise UsersError(errors + NOTHING_CHANGED)
        return users

    def _parse_line(self, users: dict[bytes, User], location: str, number: int, words: list[bytes]) -> str:
        """Add one line of the ACL file to `users` and return its errors."""
        if words[0] != b"user" or len(words) < 2:
            return f"{location} should start with user keyword followed by the username. "
        name = words[1]
        shown = name.decode("utf-8", "replace")
        if has_spaces(name):
            return f"'{location}: username '{shown}' contains invalid characters. "
        if name in users:
            return f"WARNING: Duplicate user '{shown}' found on line {number}. "
        user = users[name] = self.new(name)
        try:
            rules = merge_selectors([word.strip(b"\t\r\n") for word in words[2:]])
        except RuleError:
            return f"{location}: Unmatched parenthesis in selector definition."
        errors = ""
        has_syntax_error = False
        for rule in rules:
            try:
                user.apply(rule)
            except RuleError as error:
                if error.text == UNKNOWN:
                    operation = rule.decode("utf-8", "replace")
                    errors += f"{location}: Error in applying operation '{operation}': {UNKNOWN.decode()}. "
                elif not has_syntax_error:
                    errors += f"{location}: {error.text.decode()}. "
                    has_syntax_error = True
        return errors

    def lines(self, for_file: bool = False) -> list[bytes]:
        """Return a `user` line for each user, sorted by name. See `Selector.describe` for `for_file`."""
        return [b"user %s %s" % (name, self.by_name[name].describe(for_file)) for name in self.names()]

    def configured_lines(self) -> list[str]:
        """Return the lines for CONFIG REWRITE, omitting `default` if requirepass fully describes it."""
        implicit = self.implicit_default()
        lines = [line.decode("utf-8", "surrogateescape") for line in self.lines(for_file=True)]
        usual = f"user default {implicit.describe(for_file=True).decode('utf-8', 'surrogateescape')}"
        return [line for line in lines if line != usual]

    def implicit_default(self) -> User:
        """Return the `default` user that applies if no rule defines it: unrestricted, with requirepass."""
        user = _unrestricted_default()
        password = self.config.requirepass
        if password:
            user.is_nopass = False
            user.digests = [digest(_encoded(password))]
        return user


def _unrestricted_default() -> User:
    user = User(DEFAULT)
    for rule in (b"+@all", b"~*", b"&*", b"on", b"nopass"):
        user.apply(rule)
    return user


def _encoded(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")
