"""Asks the other sites for their term.

A primary that was replaced by a forced promotion learns that only in this way, because its standbys have
disconnected. A standby whose primary is gone learns of a promotion at a third site.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.sites.call import Call
from redoubt.sites.messages import Answer, Hello, Term
from redoubt.sites.site import Problem, Reason, Site

INTERVAL_MS: Final = 500


class Probes:
    """The probes of one master."""

    def __init__(self, site: Site, on_change: Callable[[], None]) -> None:
        self.site = site
        # The outcome of the last probe of each site that has a problem, and the terms of other groups.
        self.problems: dict[str, Problem] = {}
        self.foreign_terms: dict[str, Term] = {}
        self._on_change = on_change
        self._calls: dict[str, Call] = {}
        self._ended_ms: dict[str, int] = {}
        self._attempts: dict[str, int] = {}

    def have_tried_all(self) -> bool:
        """Return whether each other site has answered or failed to answer."""
        return all(name in self._ended_ms for name in self.site.other_sites())

    def tick(self, silent: list[str], now_ms: int) -> None:
        """Probe the sites with which this master has no link."""
        for call in list(self._calls.values()):
            call.tick(now_ms)
        self.problems = {name: one for name, one in self.problems.items() if name in silent}
        self.foreign_terms = {name: one for name, one in self.foreign_terms.items() if name in silent}
        for name in silent:
            if name not in self._calls and now_ms - self._ended_ms.get(name, 0) >= INTERVAL_MS:
                call = self._calls[name] = Call(
                    self.site, Hello(self.site.name, name, self.site.term), self._ended
                )
                self._attempts[name] = self._attempts.get(name, -1) + 1
                call.begin(self._attempts[name])

    def _ended(self, call: Call, outcome: Answer | Problem) -> None:
        site, name = self.site, call.hello.to
        del self._calls[name]
        self._ended_ms[name] = site.state.now_ms
        self.problems.pop(name, None)
        self.foreign_terms.pop(name, None)
        if isinstance(outcome, Problem):
            self.problems[name] = outcome
        else:
            call.abandon()
            site.learn_from_other_site(outcome.term if site.name else None)
            if outcome.term and site.term and outcome.term.group != site.term.group:
                self.foreign_terms[name] = outcome.term
                self.problems[name] = different_group(name)
        self._on_change()


def different_group(name: str) -> Problem:
    """Return the problem of a site that has a history of its own."""
    return Problem(
        Reason.DIFFERENT_GROUP,
        f"site {name} has never shared data with this site. Check site-members. To replace the data here, "
        f"set site-primary to {name} and send REDOUBT SITE-RESYNC",
    )
