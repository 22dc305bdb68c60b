"""Changes ACL users on a running server and applies each change to the connected clients.

A change can update a session's gates, disconnect the session, or complete a delayed login. Users come from
the `user` lines of the configuration or from `aclfile`, never from both. `redoubt.access.users` has the table
and parses the rules.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.access.users import DEFAULT, UsersError
from redoubt.clients import authentication, early_logins
from redoubt.state.clients import CHANNEL, PATTERN, SHARD_CHANNEL

if TYPE_CHECKING:
    from redoubt.access.user import User
    from redoubt.state.server import ServerState, Session

BOTH_SOURCES: Final = (
    "Users cannot be declared in both the configuration file and an aclfile. Move all users to one of the "
    "two files."
)


def load_configured_users(state: ServerState) -> None:
    """Load the users at startup and apply later changes of requirepass. Raises UsersError."""
    config = state.config
    state.users.set_default_password(config.requirepass)
    if config.aclfile and config.users:
        raise UsersError(BOTH_SOURCES)
    for words in config.users:
        state.users.add_configured(words)
    if config.aclfile:
        errors = load_acl_file(state)
        if errors:
            raise UsersError(f"Aborting startup because of ACL errors: {errors}")
    config.on_change("requirepass", partial(_apply_requirepass, state))


def load_acl_file(state: ServerState, caller: Session | None = None) -> str:
    """Replace all users from the ACL file. If the file has errors, change nothing and return the errors.

    `caller` is the client that sent ACL LOAD, or None at startup.
    """
    users = state.users
    try:
        # An empty file is valid at startup if requirepass protects the server. ACL SAVE fills it later.
        loaded = users.read_file(allows_empty=caller is None and bool(state.config.requirepass))
    except UsersError as error:
        return error.text
    default = loaded.get(DEFAULT) or users.implicit_default()
    for name, user in users.by_name.items():
        if name != DEFAULT:
            _close_sessions(state, user, caller)
    # The sessions of `default` stay connected, so that user is updated in place.
    _close_subscribers(state, users.default, default)
    users.default.copy_from(default)
    loaded[DEFAULT] = users.default
    users.by_name = loaded
    _apply_to_sessions(state, users.default)
    return ""


def set_user(state: ServerState, name: bytes, words: list[bytes]) -> None:
    """Create or change a user with all of these rules or none. Raises CommandError."""
    draft = state.users.draft(name, words)
    user = state.users.by_name.get(name)
    if user is None:
        state.users.by_name[name] = draft
        early_logins.retry(state)
        return
    _close_subscribers(state, user, draft)
    user.copy_from(draft)
    _apply_to_sessions(state, user)


def delete_user(state: ServerState, name: bytes, caller: Session) -> bool:
    """Delete a user and disconnect its clients. Return whether the user existed."""
    user = state.users.by_name.pop(name, None)
    if user is None:
        return False
    _close_sessions(state, user, caller)
    return True


def _apply_requirepass(state: ServerState) -> str:
    state.users.set_default_password(state.config.requirepass)
    _apply_to_sessions(state, state.users.default)
    return ""


def _apply_to_sessions(state: ServerState, user: User) -> None:
    for session in state.sessions.values():
        if session.user is user:
            authentication.update_gates(session)
    early_logins.retry(state)


def _close_sessions(state: ServerState, user: User, caller: Session | None) -> None:
    """Disconnect a user's clients. The caller receives its reply first."""
    for session in list(state.sessions.values()):
        if session.user is not user:
            continue
        authentication.reset_login(session)
        if session is caller:
            state.close_after_flush(session)
        else:
            state.close(session)


def _close_subscribers(state: ServerState, user: User, draft: User) -> None:
    """Disconnect a user's clients that have a subscription which `draft` forbids."""
    for session in list(state.sessions.values()):
        if session.user is user and session.subscriptions is not None:
            names = session.subscriptions.names
            channels = [*names[CHANNEL], *names[SHARD_CHANNEL]]
            is_permitted = all(draft.may_use_channel(channel) for channel in channels)
            if not is_permitted or not all(draft.may_use_channel(name, True) for name in names[PATTERN]):
                state.close(session)
