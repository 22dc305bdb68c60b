"""Key permissions for indexes: a user may use an index only with access to every key that it can cover.

Filtering the results would not be enough, because counts, scores and spelling suggestions also reveal
documents. Redis 8 likewise compares the prefixes of an index with the user's key patterns.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from redoubt.access.check import DENIED_KEY, permitting_selectors
from redoubt.access.selector import READ, WRITE, Selector
from redoubt.clients.permissions import IN_SCRIPT, log_denial
from redoubt.command_table.gates import GATE_ACL
from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.state.server import Session

DENIED: Final = b"NOPERM User does not have the required permissions to query the index"
DICTIONARY_DENIED: Final = b"NOPERM The name of the dictionary must match the key patterns of the user"


def require_access(ctx: Session, name: bytes, prefixes: Sequence[bytes], is_write: bool = False) -> None:
    """Raise CommandError unless one selector permits the running command on all keys with these prefixes."""
    if not (ctx.gates & GATE_ACL or ctx.is_script_session) or ctx.row is None:
        return
    permission = READ | WRITE if is_write else READ
    prefixes = prefixes or [b""]
    for selector in permitting_selectors(ctx.user, ctx.row, [ctx.row.name.encode(), name], ctx.database):
        if all(_covers(selector, prefix, permission) for prefix in prefixes):
            return
    subject = b" ".join([prefix + b"*" for prefix in prefixes])
    log_denial(ctx, DENIED_KEY, subject, context=IN_SCRIPT if ctx.is_script_session else b"")
    raise CommandError(DENIED)


def require_dictionary(ctx: Session, name: bytes, is_write: bool = False) -> None:
    """Raise CommandError unless the user may use a key with the name of this spelling dictionary."""
    if not (ctx.gates & GATE_ACL or ctx.is_script_session) or ctx.row is None:
        return
    selectors = permitting_selectors(ctx.user, ctx.row, [ctx.row.name.encode(), name], ctx.database)
    if not any(one.may_use_key(name, READ | WRITE if is_write else READ) for one in selectors):
        log_denial(ctx, DENIED_KEY, name, context=IN_SCRIPT if ctx.is_script_session else b"")
        raise CommandError(DICTIONARY_DENIED)


def _covers(selector: Selector, prefix: bytes, permission: int) -> bool:
    return selector.may_use_every_key(permission) or any(
        key.permission & permission == permission and _is_open_ended(key.pattern) and key.glob.matches(prefix)
        for key in selector.keys
    )


def _is_open_ended(pattern: bytes) -> bool:
    """Return whether a pattern certainly ends with a wildcard, and so matches every extension of a match."""
    last_class = pattern[pattern.rfind(b"[") :] if b"[" in pattern else b"]"
    is_class_closed = b"]" in last_class.replace(b"\\]", b"").replace(b"-]", b"")
    return pattern.endswith(b"*") and not pattern.endswith(b"\\*") and is_class_closed
