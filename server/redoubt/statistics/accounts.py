"""The usage and the rate limits of each ACL user on this server.

Every session points to one `Account`. `redoubt.clients.user_limits` assigns the accounts, and
`redoubt.dispatch.fair_queue` delays the sessions of an account that has no credit.
"""

from __future__ import annotations

from collections import deque
from typing import Final

# An idle user saves up credit for this long, and may then spend the credit at once.
BURST_MS: Final = 1000
# A command always runs to its end, and later commands wait off its cost. This bounds that wait.
DEBT_MS_MAX: Final = 60_000
# Bounds the cardinality of the metrics. Further users without limits share one account.
ACCOUNTS_MAX: Final = 256
# No user can have these names, because they contain a space.
NOT_AUTHENTICATED: Final = b"not authenticated"
OTHER_USERS: Final = b"other users"
NO_LIMITS: Final[dict[str, int]] = {}


class TokenBucket:
    """A rate per second, or 0 for no limit. `credit` is in thousandths, so a millisecond adds `rate`."""

    def __init__(self, rate: int) -> None:
        self.rate = rate
        self.credit_max = rate * BURST_MS
        self.credit_min = -rate * DEBT_MS_MAX
        self.credit = self.credit_max

    def refill(self, elapsed_ms: int) -> None:
        self.credit = min(self.credit + self.rate * elapsed_ms, self.credit_max)

    def spend(self, amount: int) -> None:
        self.credit = max(self.credit - amount * 1000, self.credit_min)

    def wait_ms(self) -> int:
        """Return the time until the credit is positive."""
        return 0 if self.credit > 0 or not self.rate else -self.credit // self.rate + 1

    def allowance(self, most: int) -> int:
        """Return the amount that the credit covers, from 1 to `most`."""
        return max(min(self.credit // 1000, most), 1) if self.rate else most


class Account:
    """The counters, the limits and the delayed sessions of one user."""

    def __init__(self, name: bytes) -> None:
        self.name = name
        self.connections = 0
        self.hung_up_ids: set[int] = set()  # sessions with delayed commands that `connections` omits
        self.rejected_connections = 0
        self.commands = 0
        self.cpu_us = 0
        self.input_bytes = 0
        self.output_bytes = 0
        self.errors = 0
        self.denials = 0
        self.throttled_ms = 0

        self.limits = NO_LIMITS
        self.has_rate_limit = False
        self.command_bucket = TokenBucket(0)
        self.cpu_bucket = TokenBucket(0)  # in microseconds
        self.byte_bucket = TokenBucket(0)
        self.refilled_ms = 0

        self.queue: deque[int] = deque()  # the IDs of the sessions that wait for a time slice
        self.is_scheduled = False  # is ready or throttled in the fair queue
        self.throttled_since_ms = 0  # 0 unless sessions wait for credit

    def set_limits(self, limits: dict[str, int]) -> None:
        """Apply a user's entry of `user-limits`. Changed limits start with a full burst."""
        if limits == self.limits:
            return
        self.limits = limits
        self.has_rate_limit = "commands" in limits or "cpu" in limits or "bandwidth" in limits
        self.command_bucket = TokenBucket(limits.get("commands", 0))
        self.cpu_bucket = TokenBucket(limits.get("cpu", 0) * 1000)
        self.byte_bucket = TokenBucket(limits.get("bandwidth", 0))

    def wait_ms(self, now_ms: int) -> int:
        """Add the credit of the time that has passed, and return the time until a command may start."""
        elapsed_ms = min(now_ms - self.refilled_ms, DEBT_MS_MAX + BURST_MS)
        if elapsed_ms > 0:
            self.refilled_ms = now_ms
            self.command_bucket.refill(elapsed_ms)
            self.cpu_bucket.refill(elapsed_ms)
            self.byte_bucket.refill(elapsed_ms)
        wait_ms = max(self.command_bucket.wait_ms(), self.cpu_bucket.wait_ms())
        return max(wait_ms, self.byte_bucket.wait_ms())  # mypyc inlines `max` only for two arguments.

    def charge_cpu(self, duration_us: int, now_ms: int) -> None:
        """Charge work that runs outside a pipeline batch, such as a time slice of a search query."""
        self.cpu_us += duration_us
        if self.has_rate_limit:
            self.wait_ms(now_ms)
            self.cpu_bucket.spend(duration_us)

    def reset_counters(self) -> None:
        self.rejected_connections = self.commands = self.cpu_us = self.throttled_ms = 0
        self.input_bytes = self.output_bytes = self.errors = self.denials = 0


class Accounts:
    """The accounts of one server."""

    def __init__(self) -> None:
        self.by_name: dict[bytes, Account] = {}
        self.anonymous = Account(NOT_AUTHENTICATED)
        self.others = Account(OTHER_USERS)
        self.internal = Account(
            b""
        )  # for the control plane and sessions without a client, and never reported

    def reported(self) -> list[Account]:
        """Return the accounts that have metrics."""
        return [*self.by_name.values(), self.anonymous, self.others]
