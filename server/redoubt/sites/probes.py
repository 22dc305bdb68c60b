"""Asks the other sites for their term and their copies, and tries the reverse link to each standby.

A primary that was replaced by a forced promotion learns that only in this way, because its standbys have
disconnected. A standby whose primary is gone learns of a promotion at a third site.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.sites.call import Call
from redoubt.sites.messages import Answer, Copy, Hello, Term
from redoubt.sites.site import Problem, Reason, Site

INTERVAL_MS: Final = 500
# Each trial costs a TLS handshake and a login.
TRIAL_INTERVAL_MS: Final = 10_000


class Probes:
    """The probes of one master."""

    def __init__(self, site: Site, on_change: Callable[[], None]) -> None:
        self.site = site
        # The outcome of the last probe of each site that has a problem, and the terms of other groups.
        self.problems: dict[str, Problem] = {}
        self.foreign_terms: dict[str, Term] = {}
        # Each unlinked site's copy of this shard, if the last probe has found one.
        self.copies: dict[str, Copy] = {}
        # For each standby: when a trial last succeeded, and the number and last cause of failures since.
        self._passed_ms: dict[str, int] = {}
        self._failures: dict[str, tuple[int, str]] = {}
        self._on_change = on_change
        self._calls: dict[str, Call] = {}
        self._ended_ms: dict[str, int] = {}
        self._attempts: dict[str, int] = {}

    def have_tried_all(self) -> bool:
        """Return whether each other site has answered or failed to answer since site-primary changed.

        A new node ignores a term that contradicts that directive, and must not take its group for missing.
        """
        since_ms = self.site.wanted_since_ms
        return all(self._ended_ms.get(name, -1) >= since_ms for name in self.site.other_sites())

    def has_passed_trial(self, name: str) -> bool:
        """Return whether this master has logged in to its counterpart since site-primary changed."""
        return name not in self._failures and self._passed_ms.get(name, 0) >= self.site.wanted_since_ms

    def trial_failure(self, name: str) -> str:
        """Return why no address of a standby works, or an empty string."""
        count, cause = self._failures.get(name, (0, ""))
        return cause if count >= sum(one[0] == name for one in self.site.config.site_members) else ""

    def tick(self, silent: list[str], linked: list[str], now_ms: int) -> None:
        """Probe the sites with which this master has no link, and try the reverse link to the others."""
        site = self.site
        for call in list(self._calls.values()):
            call.tick(now_ms)
        self.problems = {name: one for name, one in self.problems.items() if name in silent}
        self.foreign_terms = {name: one for name, one in self.foreign_terms.items() if name in silent}
        self.copies = {name: one for name, one in self.copies.items() if name in silent}
        for name in silent:
            if now_ms - self._ended_ms.get(name, 0) >= INTERVAL_MS:
                self._call(Hello(site.name, name, site.term), self._ended)
        for name in linked:
            is_urgent = name == site.config.site_primary or not self.has_passed_trial(name)
            interval_ms = INTERVAL_MS if is_urgent else TRIAL_INTERVAL_MS
            if now_ms - self._ended_ms.get(name, 0) >= interval_ms:
                self._call(Hello(site.name, name, site.term, site.shard(), is_trial=True), self._trial_ended)

    def _call(self, hello: Hello, on_end: Callable[[Call, Answer | Problem], None]) -> None:
        if hello.to not in self._calls:
            call = self._calls[hello.to] = Call(self.site, hello, on_end)
            self._attempts[hello.to] = self._attempts.get(hello.to, -1) + 1
            call.begin(self._attempts[hello.to])

    def _trial_ended(self, call: Call, outcome: Answer | Problem) -> None:
        name = call.hello.to
        del self._calls[name]
        self._ended_ms[name] = self.site.state.now_ms
        if isinstance(outcome, Answer):
            call.abandon()
        if isinstance(outcome, Answer) and outcome.record is not None:
            self._passed_ms[name] = self.site.state.now_ms
            self._failures.pop(name, None)
            self._attempts[name] -= 1  # The next trial uses the same address.
        else:
            cause = outcome.message if isinstance(outcome, Problem) else f"site {name} names no master"
            self._failures[name] = (self._failures.get(name, (0, ""))[0] + 1, cause)
        self._on_change()

    def _ended(self, call: Call, outcome: Answer | Problem) -> None:
        site, name = self.site, call.hello.to
        del self._calls[name]
        self._ended_ms[name] = site.state.now_ms
        self.problems.pop(name, None)
        self.copies.pop(name, None)
        self.foreign_terms.pop(name, None)
        if isinstance(outcome, Problem):
            self.problems[name] = outcome
        else:
            call.abandon()
            site.learn_from_other_site(outcome.term if site.name else None)
            if outcome.term and site.term and outcome.term.group != site.term.group:
                self.foreign_terms[name] = outcome.term
                self.problems[name] = different_group(name)
            elif found := [one for one in outcome.copies if one.shard == site.shard()]:
                self.copies[name] = found[-1]
        self._on_change()


def different_group(name: str) -> Problem:
    """Return the problem of a site that has a history of its own."""
    return Problem(
        Reason.DIFFERENT_GROUP,
        f"site {name} has never shared data with this site. Check site-members. To replace the data here, "
        f"set site-primary to {name} and send REDOUBT SITE-RESYNC",
    )
