"""The destinations of a set that `set_algebra.py` computes: a count, a reply or a new set.

A result arrives in portions, and each destination packs or drops a portion at once. The members of a large
result therefore never all exist as objects.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from mypy_extensions import mypyc_attr

from redoubt.commands.reply_size import CheckedReply
from redoubt.data.storage.limits import Limits
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE, PRESENT, ElementTable
from redoubt.data.types.set import MemberSet
from redoubt.resp.replies import Reply, SetReply

if TYPE_CHECKING:
    from redoubt.state.server import Session


@mypyc_attr(acyclic=True)
class SetResult:
    """Counts the members of a result, and keeps the members of the last portion."""

    def __init__(self) -> None:
        self.count = 0
        self.members: list[bytes] = []
        self._merged: ElementTable | None = None

    def extend(self, members: list[bytes]) -> None:
        """Add members that the result lacks. The result takes ownership of the list."""
        self.count += len(members)
        if self.members:
            self.members.extend(members)
        else:
            self.members = members
        if len(self.members) > ELEMENTS_AT_ONCE:
            self.end_portion()

    def merge(self, members: list[bytes]) -> None:
        """Add members that other calls of `merge` may repeat."""
        if self._merged is None:
            self._merged = ElementTable(has_values=False)
        self.extend([member for member in members if self._merged.put(member, PRESENT)])

    def end_portion(self) -> None:
        self.members = []


@mypyc_attr(acyclic=True)
class RepliedResult(SetResult):
    """A result that the client receives."""

    def __init__(self, ctx: Session) -> None:
        super().__init__()
        self._ctx = ctx
        self._reply: CheckedReply | None = None

    def end_portion(self) -> None:
        if self._reply is None:
            self._reply = CheckedReply(self._ctx)
        self._reply.extend(self.members)
        self.members = []

    def as_reply(self) -> Reply:
        if self._reply is None:
            return SetReply(self.members)
        self.end_portion()
        return self._reply.as_set()


@mypyc_attr(acyclic=True)
class StoredResult(SetResult):
    """A result that becomes the value of a key."""

    def __init__(self) -> None:
        super().__init__()
        self._created = MemberSet()

    def merge(self, members: list[bytes]) -> None:
        table = self._created.unpack()
        for member in members:
            self.count += table.put(member, PRESENT)

    def end_portion(self) -> None:
        self._created.unpack().fill(self.members)
        self.members = []

    def as_set(self, limits: Limits) -> MemberSet:
        """Return a result that is not empty, with the encoding that SADD would reach."""
        if self._created.table is not None:
            self.end_portion()
            if self.count > max(limits.set_members, limits.set_integers):
                return self._created
            self.members, self._created = self._created.members(), MemberSet()
        self._created.fill_distinct(self.members, limits)
        return self._created
