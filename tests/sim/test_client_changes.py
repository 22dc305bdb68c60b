"""The operator warns about a directive for as long as an application's CONFIG SET differs from the spec."""

from redoubt.resp.replies import OK
from tests.marks import SLOW_MODULE
from tests.sim.managed_sites import Pair

pytestmark = SLOW_MODULE


def test_a_warning_and_one_event_last_until_the_value_returns():
    pair = Pair(shards=1)
    site = pair.add("eu", primary="")
    pair.wait(site.is_idle, "the cluster runs")
    [master], ask = site.masters(), pair.client.ask

    def warnings():
        return site.kubernetes.status.get("warnings")

    # The operator manages the second directive itself, so `spec.config` would be the wrong advice.
    assert ask(master, "CONFIG", "SET", "notify-keyspace-events", "Egx", "repl-backlog-ttl", 1) == OK
    pair.wait(warnings, "the warning")
    [warning] = warnings()
    assert warning.endswith("set spec.config.notify-keyspace-events.")
    assert ask(master, "CONFIG", "SET", "notify-keyspace-events", "") == OK
    pair.wait(lambda: not warnings(), "the end of the warning")
    assert [one.because for one in site.kubernetes.events if one.reason == "SpecWarning"] == [warning]
