"""Pub/Sub on the cluster bus stays within the hard memory limit."""

import pytest

from redoubt.cluster.wire import messages
from tests.redoubt.harness import Harness
from tests.redoubt.traced_memory import budget_of

MIB = 1 << 20
READ_BYTES = 100_000


def bus_with_link():
    harness = Harness("--cluster-enabled", "yes")
    bus = harness.node.state.cluster.bus
    link = bus.accepted("127.0.0.2:1", "127.0.0.1:16379", harness.now_ms)
    link.reader.may_publish = True
    return harness.connect(), bus, link


def packet(payload):
    message = messages.Message(messages.PUBLISH, "a" * 40)
    message.channel, message.payload = b"news", payload
    return messages.encode(message)


@pytest.mark.parametrize(("budget_bytes", "dropped"), [(24 * MIB, 0), (4 * MIB, 1)])
def test_a_message_is_dropped_only_if_it_does_not_fit_and_the_link_continues(budget_bytes, dropped, caplog):
    client, bus, link = bus_with_link()
    data = packet(b"before") + packet(bytes(8 * MIB)) + packet(b"after")
    with budget_of(client, budget_bytes):
        for first in range(0, len(data), READ_BYTES):
            bus.received(link, data[first : first + READ_BYTES], client.harness.now_ms)
    assert bus.received_count[messages.PUBLISH] == 3 - dropped and not link.is_closed
    assert caplog.text.count("Dropped a Pub/Sub message") == dropped


@pytest.mark.parametrize(("unsent_bytes", "is_closed"), [(10_000, False), (8 * MIB, True)])
def test_a_link_with_a_long_queue_gives_up_its_memory(unsent_bytes, is_closed):
    client, _, link = bus_with_link()
    link.unsent_bytes = unsent_bytes
    client.session.state.memory.shed(MIB, 0)
    assert link.is_closed == is_closed
