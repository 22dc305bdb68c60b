"""The roster of a synchronous shard, and the record that each node keeps in nodes.conf.

docs/decisions/0039 defines the terms. The parsers raise ValueError for invalid text.
"""

from __future__ import annotations

from typing import Final

from redoubt.hooks.synchronous import Settings

# A term is a counter followed by this many bits of its owner's node ID, which make the term unique.
ID_BITS: Final = 32
TERM_BITS: Final = 64
# Earlier versions accept only numbers as variables in nodes.conf, so the record is stored as numbers.
NUMBER_BYTES: Final = 64
NONE: Final = "-"


class Group:
    """A master and its replicas, of which `needed` confirm each write. The master is the first member."""

    def __init__(self, term: int, members: list[str], needed: int, is_arbitrated: bool) -> None:
        self.term = term
        self.members = members
        self.needed = needed
        # The voters may retire this group without the consent of unreachable members.
        self.is_arbitrated = is_arbitrated
        self.text = f"{term}:{needed}:{int(is_arbitrated)}:{','.join(members)}"


class Roster:
    """The groups in force. A master appends a group, and later retires the groups before it."""

    def __init__(self, shard_id: str, term: int, version: int, groups: list[Group]) -> None:
        self.shard_id = shard_id
        self.term = term
        self.version = version
        self.groups = groups
        self.text = "/".join([shard_id, str(term), str(version), *[group.text for group in groups]])

    def number(self) -> int:
        """Return the 64-bit number by which voters compare rosters."""
        return self.term >> ID_BITS << ID_BITS | self.version

    def is_newer(self, other: Roster) -> bool:
        return self.term > other.term or (self.term == other.term and self.version > other.version)

    def members(self) -> list[str]:
        """Return the members of all groups."""
        return sorted({node_id for group in self.groups for node_id in group.members})

    def implied_settings(self) -> Settings:
        """Return cautious settings for a member that has not received those of its master."""
        # A group of term 0 lists the replicas of an asynchronous shard, and says nothing about the directive.
        needed = max([group.needed for group in self.groups if group.term], default=0)
        return Settings(max(needed, 1), False, False)

    def proposal(self) -> Group | None:
        """Return the group that the roster's own master has appended and may still withdraw."""
        last = self.groups[-1]
        return last if len(self.groups) > 1 and last.term == self.term else None


class SynchronousRecord:
    """The state of synchronous replication that must survive a restart."""

    def __init__(self) -> None:
        self.roster: Roster | None = None
        # The settings of the roster's master. nodes.conf has them in a variable that older versions ignore.
        self.settings: Settings | None = None
        self.promised = 0
        # If `saved_term` is not 0, files that reach `saved_offset` have every write that this node confirmed.
        self.saved_term = 0
        self.saved_offset = 0
        self.saved_replid = NONE  # set by a clean shutdown, and NONE under synchronous-fsync
        # As a voter: the lowest roster number that a candidate needs, by shard ID.
        self.floors: dict[str, int] = {}

    def is_used(self) -> bool:
        return self.roster is not None or bool(self.floors)

    def numbers(self) -> list[int]:
        """Encode the record. A node that has never taken part has no numbers."""
        if not self.is_used():
            return []
        words = [NONE if self.roster is None else self.roster.text, str(self.promised)]
        words += [str(self.saved_term), str(self.saved_offset), self.saved_replid]
        words += [f"{shard_id}={floor}" for shard_id, floor in self.floors.items()]
        data = " ".join(words).encode()
        return [
            int.from_bytes(data[at : at + NUMBER_BYTES], "big") for at in range(0, len(data), NUMBER_BYTES)
        ]


def parse_record(numbers: list[int]) -> SynchronousRecord:
    """Parse the output of `SynchronousRecord.numbers`."""
    data = b"".join([number.to_bytes((number.bit_length() + 7) // 8, "big") for number in numbers])
    roster, promised, saved_term, saved_offset, saved_replid, *floors = data.decode().split(" ")
    record = SynchronousRecord()
    record.roster = None if roster == NONE else parse_roster(roster)
    record.promised = parse_term(promised)
    record.saved_term = parse_term(saved_term)
    record.saved_offset = int(saved_offset)
    record.saved_replid = saved_replid
    for pair in floors:
        shard_id, floor = pair.split("=")
        record.floors[shard_id] = parse_term(floor)
    return record


def parse_roster(text: str) -> Roster:
    """Parse `Roster.text`."""
    shard_id, term, version, *groups = text.split("/")
    if not groups or int(version) >> ID_BITS:
        raise ValueError(f"invalid roster {text!r}")
    return Roster(shard_id, parse_term(term), int(version), [_parse_group(group) for group in groups])


def parse_term(text: str) -> int:
    """Parse a term or a roster number."""
    term = int(text)
    if term >> TERM_BITS:
        raise ValueError(f"invalid term {text!r}")
    return term


def _parse_group(text: str) -> Group:
    term, needed, is_arbitrated, listed = text.split(":")
    members = listed.split(",")
    if not 0 <= int(needed) < len(members):
        raise ValueError(f"invalid group {text!r}")
    return Group(parse_term(term), members, int(needed), is_arbitrated == "1")
