"""Decides when a client's next pipeline batch runs: fair sharing of time, and the rate limits of users.

Most batches are cheap and run as soon as their input arrives. A session waits in its account's queue instead
in two cases:

- The session's last batch was heavy, and other heavy batches have used this event-loop iteration.
- The session's user has exceeded a rate limit.

Accounts take turns, and so do the sessions of one account, so more connections give a user no more time. The
server does not read from a waiting session, and TCP slows the client down. No command fails.

`redoubt.dispatch.pipeline` calls this module, and ends a batch after one time slice.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.clients import holds
from redoubt.clients.control_sessions import may_use_reserve
from redoubt.clients.peer_check import RESERVE_REQUEST
from redoubt.clients.user_limits import is_rate_limited
from redoubt.interfaces import LANE_CLIENT
from redoubt.state.wait_reasons import FAIR_SHARE, RATE_LIMIT

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session
    from redoubt.statistics.accounts import Account

# A batch that costs this much is heavy, and fills an iteration. The extra iteration costs about 10 µs.
HEAVY_US: Final = 500
# Writing a reply to a socket takes about a microsecond for this many bytes.
WRITTEN_BYTES_PER_US: Final = 2048
# While sessions wait, they get as much time as all other work, up to this much at once. Otherwise many cheap
# clients, or an fsync in each iteration, would starve the heavy clients.
ROUND_US_MAX: Final = 10_000


class FairQueue:
    """The accounts that have waiting sessions."""

    def __init__(self, state: ServerState, clock_us: Callable[[], int]) -> None:
        self.state = state
        self.clock_us = clock_us
        self.ready: list[Account] = []  # Compiled code tests a list for free, and a deque with a call.
        self.throttled: list[Account] = []
        self.due_ms = 0  # when the first throttled account has credit again, or 0
        self.used_us = 0  # the cost of the heavy and the queued batches in this iteration
        self.round_us = HEAVY_US  # the limit for `used_us`
        self.round_ended_us = 0  # 0 unless the last round left sessions waiting
        self.has_yielded = False
        self.has_large_output = False  # in this iteration
        self.chosen: Session | None = None  # the session that `next_session` returned last
        state.config.on_change("user-limits", self.wake_all)

    def delays(self, ctx: Session) -> bool:
        """Queue a heavy or rate-limited session unless its batch may run now. Return whether it waits."""
        if ctx is self.chosen or ctx.is_replica:
            return False
        account = ctx.account
        must_wait = ctx.is_heavy and (self.used_us >= self.round_us or len(self.ready) > 0)
        if account.has_rate_limit:
            must_wait = account.wait_ms(self.state.now_ms) > 0 or account.is_scheduled or must_wait
        if (
            not must_wait
            or is_in_transaction(ctx)
            or not ctx.parser.pending_bytes()
            or is_claiming_reserve(ctx)
        ):
            return False
        holds.hold(ctx, RATE_LIMIT if account.has_rate_limit else FAIR_SHARE)
        account.queue.append(ctx.session_id)
        if not account.is_scheduled:
            account.is_scheduled = True
            self.ready.append(account)
        return True

    def charge(self, ctx: Session, account: Account, count: int, duration_us: int, out_bytes: int) -> None:
        """Record a batch that was heavy, queued or rate-limited. `account` is from the start of the batch."""
        cost_us = duration_us + out_bytes // WRITTEN_BYTES_PER_US
        if count:
            ctx.is_heavy = cost_us >= HEAVY_US
        if cost_us >= HEAVY_US or ctx is self.chosen:
            self.used_us += cost_us
            self.has_large_output |= cost_us > 2 * duration_us
        if account is ctx.account and is_rate_limited(ctx):
            account.command_bucket.spend(count)
            account.cpu_bucket.spend(duration_us)
            # The user's other sessions must see this output before the runtime has written it.
            account.byte_bucket.spend(out_bytes)
            account.output_bytes += out_bytes
            ctx.charged_output_bytes += out_bytes

    # The round at the end of an iteration.

    def begin_round(self) -> None:
        """Set the time for heavy batches. Finished replies are written first, but not twice in a row."""
        self.has_yielded = not self.has_yielded and len(self.state.dirty_lanes[LANE_CLIENT]) > 0
        self.used_us = 0
        if self.has_yielded:
            self.round_us = 0
        elif self.round_ended_us:
            self.round_us = min(max(self.clock_us() - self.round_ended_us, HEAVY_US), ROUND_US_MAX)

    def next_session(self) -> Session | None:
        """Remove and return the session whose turn it is, or return None if the round is over."""
        state = self.state
        while self.ready and (self.used_us < self.round_us or self.ready[0].wait_ms(state.now_ms)):
            account = self.ready.pop(0)
            wait_ms = account.wait_ms(state.now_ms) if account.has_rate_limit else 0
            if wait_ms:
                self._throttle(account, state.now_ms + wait_ms)
                continue
            ctx = state.sessions.get(account.queue.popleft())
            if account.queue:
                self.ready.append(account)
            else:
                account.is_scheduled = False
            if ctx is not None and holds.take_back(
                ctx, RATE_LIMIT if ctx.holds & RATE_LIMIT.bit else FAIR_SHARE
            ):
                self.chosen = ctx
                return ctx
        return None

    def end_round(self) -> None:
        # Writing a round's own large replies must not count as other work, or rounds would keep growing.
        if not self.ready or self.has_large_output:
            self.round_ended_us = 0
        elif not self.has_yielded:
            self.round_ended_us = self.clock_us()
        self.chosen = None
        self.has_large_output = False
        self.used_us = 0
        self.round_us = HEAVY_US

    # Throttled accounts.

    def wake(self, now_ms: int) -> None:
        """Make the throttled accounts ready that have credit again."""
        throttled, self.throttled = self.throttled, []
        self.due_ms = 0
        for account in throttled:
            account.throttled_ms += now_ms - account.throttled_since_ms
            account.throttled_since_ms = 0
            wait_ms = account.wait_ms(now_ms)
            if wait_ms:
                self._throttle(account, now_ms + wait_ms)
            else:
                self.ready.append(account)

    def wake_all(self) -> str:
        """Check the throttled accounts at once, because their limits may have changed."""
        if self.throttled:
            self.due_ms = self.state.now_ms
        return ""

    def _throttle(self, account: Account, due_ms: int) -> None:
        account.throttled_since_ms = self.state.now_ms
        self.throttled.append(account)
        if not self.due_ms or due_ms < self.due_ms:
            self.due_ms = due_ms


def is_claiming_reserve(ctx: Session) -> bool:
    """Return whether a connection begins with the request that exempts it from its user's limits.

    Without a password, another server starts as `default`, whose rate limit would otherwise keep it out.
    """
    return (
        not ctx.commands_processed
        and ctx.parser.buffer.startswith(RESERVE_REQUEST)
        and may_use_reserve(ctx.user)
    )


def is_in_transaction(ctx: Session) -> bool:
    """Return whether a session is between MULTI and EXEC, where nothing delays it."""
    return ctx.transaction is not None and not ctx.transaction.is_broken
