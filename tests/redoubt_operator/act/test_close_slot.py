"""Closing an open slot returns the keys of every database."""

from __future__ import annotations

from redoubt.resp.replies import OK, ErrorReply, Reply
from redoubt_operator.act.server_steps import close_slot
from redoubt_operator.model.actions import ActionTarget, CloseSlot
from redoubt_operator.model.keyring import Keyring
from redoubt_operator.model.names import PORT_CLIENT
from redoubt_operator.observe.members import Queries, query_member
from redoubt_operator.servers.connections import Address, ConnectionPool
from tests.redoubt_operator.event_loops import run_with_real_servers
from tests.redoubt_operator.fake_server import PASSWORD, FakeServer, free_address, status_reply


class ImportingServer(FakeServer):
    """Has three databases, with one key of the slot in database 0 and one in database 2."""

    def __init__(self) -> None:
        super().__init__(free_address())
        self.replies |= {
            "CLUSTER SETSLOT": OK,
            "REDOUBT STATUS": status_reply(databases=3, highest_database=2),
        }
        self.keys = {"0": [b"first"], "1": [], "2": [b"second"]}
        self.selected = "0"

    def _reply(self, argv: list[str]) -> Reply:
        if argv[0] == "SELECT":
            if argv[1] not in self.keys:
                return ErrorReply(b"ERR DB index is out of range")
            self.selected = argv[1]
            return OK
        if argv[0] == "MIGRATE":
            self.keys[self.selected] = []
            return OK
        return self.keys[self.selected] if argv[1:2] == ["GETKEYSINSLOT"] else super()._reply(argv)


def test_the_keys_of_every_database_return_to_the_owner() -> None:
    async def scenario() -> None:
        fake, pool = ImportingServer(), ConnectionPool(lambda _: None)
        await fake.start(None)
        try:
            address = Address("uid", fake.ip, PORT_CLIENT)
            member = await query_member(pool, address, Keyring([PASSWORD]), Queries(()))
            assert (member.status.databases, member.status.highest_database) == (3, 2)
            target = ActionTarget("pod", "uid", fake.ip)
            await close_slot(pool, CloseSlot(target, 1, target, ""))
        finally:
            pool.close()
            fake.die()
        assert [(argv[4], argv[-1]) for argv in fake.asked("MIGRATE")] == [("0", "first"), ("2", "second")]
        assert fake.selected == "0"

    run_with_real_servers(scenario())
