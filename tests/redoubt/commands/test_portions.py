"""A write that runs in portions has the same effects as the whole write, and frees its arguments."""

import pytest

from redoubt.command_table.declare import TABLE
from redoubt.dispatch.request_memory import MANY_ARGUMENTS, peak_bytes
from redoubt.resp.replies import ErrorReply
from tests.redoubt.harness import Harness
from tests.redoubt.maintenance.test_governor import LEVELS, server
from tests.redoubt.replication.network import digests, pair
from tests.redoubt.traced_memory import peak_of

LIMITED = ("--memory-limit", "1gb")
COUNT = MANY_ARGUMENTS + 1


def command(head, element, tail="", count=COUNT):
    """Return a command whose last elements repeat the names of its first elements."""
    elements = [element.format(name=f"{n % (count - 9):036}", value=10 + n % 70) for n in range(count)]
    return " ".join([head, *elements, tail]).encode().split()


@pytest.mark.parametrize(
    ("head", "element", "tail"),
    [
        ("ZADD k GT CH", "{value} {name}", ""),
        ("ZADD k XX", "{value} {name}", ""),
        ("ZADD k", "{value} {name}", "nan last"),
        ("GEOADD k NX", "{value} {value} {name}", ""),
        ("GEOADD k", "{value} {value} {name}", "0 90 pole"),
        ("SADD k", "{name}", ""),
        ("MSET", "{name} {value}", ""),
        ("MSETNX", "{name} {value}", ""),
        (f"MSETEX {COUNT}", "{name} {value}", "NX EXAT 4000000000"),
        ("SADD text", "{name}", ""),
        ("HMSET k", "{name} {value}", ""),
        (f"HSETEX k FNX FIELDS {COUNT}", "{name} {value}", "EXAT 4000000000"),
        (f"HSETEX k EXAT 1 FIELDS {COUNT}", "{name} {value}", ""),
    ],
)
def test_a_write_in_portions_gives_the_same_reply_and_data_as_a_whole_write(head, element, tail):
    network, master, replica = pair(*LIMITED)
    whole, results = Harness(), []
    for client in (master.connect(), whole.connect()):
        client.ask("SET", "text", 1)
        results.append(client.ask(*command(head, element, tail)))
        client.ask("SET", "after", 1)
    network.run(100)
    assert results[0] == results[1]
    assert digests(master) == digests(replica) == digests(whole)


REMOVALS = [
    ("HSET k", "{name} 1", "HDEL k"),
    ("SADD k", "{name}", "SREM k"),
    ("ZADD k", "1 {name}", "ZREM k"),
    ("MSET", "{name} 1", "DEL"),
    ("MSET", "{name} 1", "UNLINK"),
]


@pytest.mark.parametrize("surplus", [-2000, 2000])
@pytest.mark.parametrize(("head", "element", "removal"), REMOVALS)
def test_a_removal_in_portions_gives_the_same_reply_and_data(head, element, removal, surplus):
    network, master, replica = pair(*LIMITED)
    whole, results = Harness(), []
    for client in (master.connect(), whole.connect()):
        client.ask(*command(head, element, count=COUNT + surplus))
        results.append(client.ask(*command(removal, "{name}")))
    network.run(100)
    assert results[0] == results[1] == COUNT - 9 + min(surplus, 0)
    assert digests(master) == digests(replica) == digests(whole)


@pytest.mark.parametrize("events", ["", "KEg"])
def test_a_deletion_needs_no_room_beside_its_arguments_but_a_write_does(events):
    harness = Harness(*LIMITED, "--notify-keyspace-events", events)
    session = harness.connect().link
    words = command("DEL", "{name}")
    assert peak_bytes(session, TABLE[b"del"], words) == 0 < peak_bytes(session, TABLE[b"mset"], words)


@pytest.mark.parametrize("listen", ["MONITOR", "SUBSCRIBE __keyspace@0__:k"])
def test_observers_see_one_whole_write(listen):
    harness = Harness(*LIMITED, "--notify-keyspace-events", "" if listen == "MONITOR" else "Ks")
    listener, words = harness.connect(), command("SADD k", "{name}")
    listener.ask(*listen.split())
    harness.connect().ask(*words)
    [seen] = listener.replies()
    assert listen != "MONITOR" or seen.text.endswith(b'"%b"' % b'" "'.join(words))


def test_the_arguments_make_room_for_the_value():
    def run(client):
        words = [word for n in range(10_000) for word in (b"1.%d" % n, b"2.%d" % n, b"%036d" % n)]
        words[:0] = [b"GEOADD", b"k"]
        assert not isinstance(client.session.execute(words), ErrorReply)

    whole, portioned = (peak_of(run, Harness(*words).connect()) for words in ((), LIMITED))
    assert portioned < 0.75 * whole


@pytest.mark.parametrize(
    ("head", "element", "removal"),
    [
        ("HSET k", "{name} 1", "HDEL k"),
        ("SADD k", "{name}", "SREM k"),
        ("ZADD k", "1 {name}", "ZREM k"),
        ("ZADD k", "1 {name}", "ZREMRANGEBYRANK k 1 -1"),
        ("MSET", "{name} 1", "DEL"),
    ],
)
def test_a_long_removal_reclaims_gaps_while_it_runs(head, element, removal):
    _, process, client = server()
    count, is_range = COUNT + 100, "RANGE" in removal
    added = command(head, element, count=count)
    client.ask(*added)
    process.gaps = LEVELS.writes
    removed = client.session.execute(command(removal, "" if is_range else "{name}", count=count))
    assert removed == count - 9 - is_range and process.gaps == 0


def test_a_long_result_of_sort_reaches_the_replica():
    network, master, replica = pair()
    client = master.connect()
    client.ask(*command("RPUSH k", "{name}"))
    assert client.ask("SORT", "k", "ALPHA", "GET", "#", "GET", "#", "STORE", "k") == 2 * COUNT
    network.run(100)
    assert digests(master) == digests(replica)
