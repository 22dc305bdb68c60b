"""A server's higher number is exceeded only after a renewal, and only in the server's own cluster."""

from redoubt_operator.runtime.fencing_token import FencingToken
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.fake_server import server, status_reply
from tests.redoubt_operator.runtime.test_reconciler import KEY, world


def test_a_higher_number_is_exceeded_once_after_the_next_renewal():
    renewals_s = [10.0]
    token = FencingToken(lambda: 1, lambda: renewals_s[-1])
    token.see(9, 11.0)
    token.see(9, 13.0)
    assert token.value() == 1, "the number may be that of a new leader"
    renewals_s.append(12.0)
    assert token.value() == 10
    token.see(10, 14.0)
    renewals_s.append(15.0)
    assert (token.value(), token.awaits_renewal) == (10, False)


def test_a_number_that_fits_in_no_lease_is_exceeded_on_the_server():
    async def scenario():
        async with world({"shards": 1, "replicasPerShard": 0}) as w, server() as master:
            await w.reconciler.reconcile(KEY)
            w.place(master, "cache-0-0", 0)
            master.replies["REDOUBT STATUS"] = status_reply(lease_transitions=2**40)
            for _ in range(2):
                await w.reconciler.reconcile(KEY)
            return master.asked("REDOUBT", "LEASE")

    assert run(scenario()) == [["REDOUBT", "LEASE", str(2**40 + 1)]]
