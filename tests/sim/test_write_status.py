"""The Writable condition agrees with what a client's write gets from the real server."""

import pytest

from redoubt.resp.replies import OK
from tests.marks import SLOW_MODULE
from tests.sim.managed_sites import Pair

pytestmark = SLOW_MODULE


@pytest.mark.parametrize(
    ("cause", "remedy", "reason", "text"),
    [
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0", "OutOfMemory", "fail with OOM"),
        (
            "CONFIG SET min-replicas-to-write 2",
            "CONFIG SET min-replicas-to-write 0",
            "TooFewReplicas",
            "fail with NOREPLICAS",
        ),
        ("CLIENT PAUSE 600000 WRITE", "CLIENT UNPAUSE", "ClientsPaused", "wait in CLIENT PAUSE"),
    ],
)
def test_a_refusing_master_is_reported_and_keeps_its_role_and_its_reads(cause, remedy, reason, text):
    pair = Pair(shards=1)
    site = pair.add("eu", primary="")
    pair.wait(site.is_idle, "the cluster runs")
    [master], ask = site.masters(), pair.client.ask
    assert ask(master, "SET", "key", "value") == ask(master, *cause.split()) == OK
    assert ask(master, "SET", "other", "value", limit_ms=100) != OK
    pair.wait(lambda: site.condition("Writable") == ("False", reason), "the condition")
    pair.run(5_000)
    assert site.kubernetes.status["message"].startswith(f"Writes {text} on Pod demo-0-0.")
    assert (ask(master, "ROLE")[0], site.kubernetes.find(master).pod.is_ready) == (b"master", True)
    assert (site.condition("Ready")[0], ask(master, "GET", "key")) == ("True", b"value")
    assert ask(master, *remedy.split()) == OK
    pair.wait(lambda: site.condition("Writable")[0] == "True", "the recovery")
    events = [one.reason for one in site.kubernetes.events if one.reason.startswith("Writes")]
    assert events == ["WritesRefused", "WritesAccepted"]
