"""The servers and the dataset of one round.

`campaign.py` creates a round, and passes the round to each of its phases.
"""

from __future__ import annotations

from random import Random
from typing import Final

from campaigns.memory.dataset import Dataset
from testbed.pods.member import Member
from testbed.pods.profile import PodProfile
from testbed.pods.shard import Shard

# The shares of maxmemory at which the phases run.
LEVELS: Final = (0.8, 0.87, 0.94, 1.0, 1.0)
ROOMY_LEVELS: Final = LEVELS[:3]
# Each phase replaces at least this share of maxmemory with new data.
TURNOVER: Final = 0.15


class Round:
    """One shard from its start to its removal. `members` has every server that exists, for the report."""

    def __init__(self, profile: PodProfile, random: Random) -> None:
        self.profile = profile
        self.random = random
        self.members: list[Member] = []

    def begin(self) -> None:
        self.shard = Shard(self.start_member("server-0"), self.start_member("server-1"))
        self.shard.form()
        self.data = Dataset(self.shard, self.random)

    def start_member(self, name: str) -> Member:
        member = Member(name, self.profile)
        self.members.append(member)
        member.start()
        member.limit.reset_peak()
        return member

    def remove_member(self, member: Member) -> None:
        self.members.remove(member)
        member.clean()

    def fill(self, levels: tuple[float, ...] = LEVELS) -> None:
        """Bring the shard to one of the levels, with some new data of random kinds."""
        level = self.random.choice(levels)
        self.data.make_room(level - TURNOVER)
        self.data.fill(level, self.data.mixture())

    def fault(self) -> str:
        """Describe the servers that died, or return an empty string."""
        return ", and ".join(filter(None, (member.fault() for member in self.members)))

    def end(self) -> None:
        for member in list(self.members):
            self.remove_member(member)
