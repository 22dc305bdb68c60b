"""Render the file with which a server starts: an include of redis.conf, followed by the ACL users.

A container may restart while no operator runs. The file is therefore part of the password record, which Pods
mount, and lists each user's password digests and rules. The kubelet updates the file within about a minute.
The next reconcile corrects a server that started with an older file.

A server does not start with an unknown rule, so the file contains only rules that a server has accepted. The
file also defines the internal users, disables `default` (auth/internal_users.py) or adds its other passwords.
"""

from collections.abc import Iterable
from typing import Final

from redoubt_operator.model.names import MEMBER_USER
from redoubt_operator.model.password_record import InternalUserStage, ManagedUser, PasswordRecord
from redoubt_operator.plan.manifests.objects import CONFIG_FILE, CONFIG_PATH
from redoubt_operator.resource.internal_users import INTERNAL_USERS

# No kubelet has an older file after this long. A kubelet syncs every minute, from a cache up to a minute old.
MOUNTED_WITHIN_S: Final = 300.0
UNRESTRICTED: Final = ("~*", "&*", "+@all")


def startup_config(record: PasswordRecord) -> str:
    """Render the file in redis.conf syntax, which every server version can read."""
    lines = [f"include {CONFIG_PATH}/{CONFIG_FILE}", *_users(record.users)]
    if record.accounts >= InternalUserStage.USED:
        lines += [f"masteruser {MEMBER_USER}"]
        lines += [_user(one.name, "on", record.valid, one.acl) for one in INTERNAL_USERS]
    if record.accounts is InternalUserStage.ALONE:
        lines += [_user("default", "off", record.valid, UNRESTRICTED)]
    elif len(record.valid) > 1 and not record.is_nopass:  # `requirepass` holds only one password.
        lines += [_user("default", "on", record.valid, UNRESTRICTED)]
    if record.is_nopass:
        lines += [_user("default", "on", (), ("nopass", *UNRESTRICTED))]
    return "".join(f"{line}\n" for line in lines)


def _users(users: Iterable[ManagedUser]) -> Iterable[str]:
    for one in users:
        if one.rules is not None and not one.unlisted_since_s:
            yield _user(one.name, "on", one.digests, one.rules)


def _user(name: str, state: str, digests: Iterable[str], rules: Iterable[str]) -> str:
    words = [name, "reset", state, *(f"#{digest}" for digest in digests), *rules]
    return " ".join(["user", *(quoted(word) for word in words)])


def quoted(word: str) -> str:
    """Quote a word for redis.conf and the inline protocol."""
    letters = (f"\\x{ord(one):02x}" if one in '"\\' or ord(one) < 32 else one for one in word)
    return f'"{"".join(letters)}"'
