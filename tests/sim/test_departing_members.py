"""The clients of a forgotten member take part in Pub/Sub while its Pod is stopping."""

from tests.marks import SLOW_MODULE
from tests.sim.shards import Shards

pytestmark = SLOW_MODULE


def test_a_forgotten_member_exchanges_messages_until_its_blacklist_entry_ends():
    shards = Shards(0, 2, 1)
    world, addresses = shards.world, [*shards.members[0], *shards.members[1]]
    *staying, departing = addresses
    subscribers = [world.connect(one) for one in addresses]
    for one in subscribers:
        world.send(one, b"SUBSCRIBE news\r\n")
    publisher = world.connect(departing)
    world.run(100)
    for delay_ms in range(100):
        world.after(delay_ms, lambda: world.send(publisher, b"PUBLISH news meanwhile\r\n"))
    for one in staying:
        shards.must(one, "CLUSTER", "FORGET", shards.cluster(departing).topology.myself.node_id)

    def deliveries(text: str) -> list[int]:
        world.run(100)
        for one in addresses:
            shards.must(one, "PUBLISH", "news", text)
        world.run(400)
        return [one.inbox.count(text.encode()) for one in subscribers]

    assert [deliveries(f"early-{number};") for number in range(40)] == [[4, 4, 4, 4]] * 40
    assert [one.inbox.count(b"meanwhile") for one in subscribers] == [100] * 4
    world.run(50_000)
    assert deliveries("late") == [3, 3, 3, 1]
