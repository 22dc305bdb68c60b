"""Clients with default options follow a site switchover: by name, through Sentinel, or by redirection."""

from __future__ import annotations

import pytest

from redoubt.interfaces import LISTEN_CLIENT, LISTEN_EXTERNAL, LISTEN_SENTINEL
from redoubt.sites.clients import HOLD_MS, SUCCESSION_MS
from testbed.simulator.hosts import End
from tests.marks import SLOW_MODULE
from tests.sim.plain_writer import PlainWriter
from tests.sim.sites import Group, SiteCluster
from tests.sim.test_sentinel_events import heard, listen

pytestmark = SLOW_MODULE

ADDRESS_QUERY = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"


class Name:
    """A DNS name of the primary site's master."""

    def __init__(self, site: SiteCluster) -> None:
        self.stage, self.address = site, site.master_of(0)


@pytest.fixture
def group() -> Group:
    return Group(1, shards=1, cluster_protocol="no", sentinel_port="26379").join()


def sent(site: SiteCluster, *lines: str, kind: int = LISTEN_CLIENT, end: End | None = None) -> End:
    """Send commands to a site's first master, by default on a new connection, and let it answer."""
    end = end or site.world.connect(site.master_of(0), kind)
    end.inbox = b""
    site.world.send(end, "".join(f"{line}\r\n" for line in lines).encode())
    site.world.run(20)
    return end


def stop_writes(group: Group) -> None:
    for site in group.sites:
        site.configure(site_primary="us")
    group.world.run_until(lambda: not group.eu.accepts_writes(), 10_000, "the switchover begins")


@pytest.mark.parametrize("ttl_ms", [0, 2_000])
def test_a_writer_follows_its_name_without_an_error_or_a_lost_write(group, ttl_ms):
    name = Name(group.eu)
    writer = PlainWriter(name, 0)
    stop_writes(group)
    group.world.run_until(group.us.accepts_writes, 5_000, "the switchover ends")
    group.world.run(ttl_ms)
    name.address, count = group.us.master_of(0), len(writer.acknowledged)
    group.world.run_until(lambda: len(writer.acknowledged) > count + 5, 1_500, "the writer has moved")
    assert writer.errors == []
    written = dict(writer.acknowledged)
    assert group.us.client.ask(name.address, "MGET", *written) == list(written.values())


@pytest.mark.parametrize("is_forced", [False, True])
def test_a_former_primary_disconnects_each_kind_of_writer_and_no_reader(group, is_forced):
    eu = group.eu
    idle, reader, blocked = sent(eu, "SET a 1"), sent(eu, "GET a"), sent(eu, "BLPOP queue 0")
    mixed = sent(eu, "SET a 1", "GET a")
    transaction, tool = sent(eu, "MULTI", "SET a 2", "GET a"), sent(eu, "REDOUBT NOWAIT")
    group.wait_equal()
    (group.force if is_forced else group.switch_over)(group.us)
    group.wait_settled(group.us)
    assert idle.is_closed
    group.world.run(SUCCESSION_MS)
    unanswered = [blocked, sent(eu, "SET a 3", end=mixed), sent(eu, "EXEC", end=transaction)]
    scripts = [f"""EVAL "{head}redis.call('SET', 'a', 4)" 0""" for head in ("", r"#!lua\n")]
    refused = [sent(eu, line) for line in ("SET a 5", *scripts)]
    assert [(one.inbox, one.is_closed) for one in unanswered] == [(b"", True)] * 3
    assert [(one.inbox[:9], one.is_closed) for one in refused] == [(b"-READONLY", True)] * 3
    assert sent(eu, "SET a 6", end=tool).inbox.startswith(b"-READONLY") and not tool.is_closed
    assert sent(eu, "GET a", end=reader).inbox == b"$1\r\n1\r\n"


def test_before_any_switchover_a_standby_only_refuses_a_write(group):
    end = sent(group.us, "SET a 1")
    assert end.inbox.startswith(b"-READONLY") and not end.is_closed


def test_a_waiting_write_runs_if_the_switchover_backs_out(group):
    stop_writes(group)
    group.isolate(group.us)
    end = sent(group.eu, "INCR a")
    assert end.inbox == b""
    group.world.run(HOLD_MS)
    assert (end.inbox, end.is_closed) == (b":1\r\n", False)


def test_only_the_sentinels_of_the_primary_site_name_a_master(group):
    for primary, standby in ((group.us, group.eu), (group.eu, group.us)):
        promoted, demoted = (listen(site, site.replicas_of(0)[0]) for site in (primary, standby))
        group.switch_over(primary)
        group.world.run(200)
        master = primary.master_of(0).encode()
        assert master in sent(primary, ADDRESS_QUERY, kind=LISTEN_SENTINEL).inbox
        assert sent(standby, ADDRESS_QUERY, kind=LISTEN_SENTINEL).inbox == b"*-1\r\n"
        assert b"master,s_down" in sent(standby, "SENTINEL MASTERS", kind=LISTEN_SENTINEL).inbox
        assert b"s_down" not in sent(standby, "SENTINEL REPLICAS mymaster", kind=LISTEN_SENTINEL).inbox
        assert [(event, text.split()[3]) for event, text in heard(promoted)] == [(b"+switch-master", master)]
        assert (heard(demoted), demoted.is_closed) == ([], True)


def test_a_failover_within_a_standby_attracts_no_sentinel_client(group):
    before = group.us.master_of(0)
    subscriber = listen(group.us, before)
    group.us.must(before, "REDOUBT", "HANDOVER")
    group.world.run(500)
    assert group.us.master_of(0) != before and heard(subscriber) == []


def test_a_standby_redirects_only_external_applications_and_only_on_request():
    group = Group(1, shards=2).join()
    eu, entry = group.eu, group.us.addresses()[0].encode()
    moved = b"-MOVED 3300 %b:6379\r\n" % entry
    assert sent(group.us, "GET b", kind=LISTEN_EXTERNAL).inbox == b"$-1\r\n"
    eu.configure(site_redirect="yes")
    stop_writes(group)
    waiting = sent(eu, "SET b 1", kind=LISTEN_EXTERNAL)
    group.wait_settled(group.us)
    assert waiting.inbox == sent(eu, "GET b", kind=LISTEN_EXTERNAL).inbox == moved
    for subcommand in ("SLOTS", "SHARDS", "NODES"):
        reply = sent(eu, f"CLUSTER {subcommand}", kind=LISTEN_EXTERNAL).inbox
        assert entry in reply and not any(one.encode() in reply for one in eu.addresses())
    assert sent(eu, "GET b").inbox == b"$-1\r\n"
    assert sent(eu, "REDOUBT RESERVE", "GET b", kind=LISTEN_EXTERNAL).inbox == b"+OK\r\n$-1\r\n"
