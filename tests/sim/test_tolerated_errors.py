"""The operator recognizes some errors by their text, because Redis gives these errors no code."""

from __future__ import annotations

from typing import Any

from redoubt_operator.act.server_steps import command_of, tolerated_errors
from redoubt_operator.model import actions as do
from redoubt_operator.model.observation import SlotRange
from tests.sim.synchronous_shards import SynchronousShards
from tests.sim.test_synchronous_failover import error_of


def test_the_server_words_each_error_as_the_operator_expects() -> None:
    shards = SynchronousShards(0, 2, 1)
    master, other = shards.master_of(0), shards.master_of(1)
    anywhere: Any = None
    migrate = do.MigrateSlots(
        target=anywhere, slots=(SlotRange(1, 1),), to_node_id=shards.node_id(other), because="", shard=0
    )

    def is_tolerated(action: Any) -> bool:
        text = error_of(shards.client.ask(master, *command_of(action)))
        return any(words in text for words in tolerated_errors(action))

    assert is_tolerated(do.SetConfigEpoch(target=anywhere, config_epoch=9, because=""))
    assert is_tolerated(do.AcceptDataLoss(target=anywhere, because=""))
    assert is_tolerated(do.Forget(target=anywhere, node_id="f" * 40, because=""))
    assert is_tolerated(do.ForceFailover(target=anywhere, master_id="f" * 40, because=""))
    assert is_tolerated(do.CancelMoves(target=anywhere, because=""))
    shards.world.freeze(other)
    shards.must(master, *command_of(migrate))
    assert is_tolerated(migrate)
