"""Programs that try several credentials log in to a real server that has just started."""

from __future__ import annotations

from contextlib import closing

import pytest

from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import TransferClient
from redoubt_operator.servers.connections import Address, connect
from testbed.processes import server_process
from tests.redoubt_operator.fake_api import run

pytestmark = pytest.mark.process

MANAGED = ("--cluster-enabled", "yes", "--await-role", "yes", "--requirepass", "old", "--bind", "127.0.0.1")


def test_the_operator_and_backups_reach_their_second_credentials(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redoubt_operator.servers.connections.DEADLINE_S", 30.0)

    async def log_in(port: int) -> None:
        link = await connect(Address("uid", "127.0.0.1", port), ["new", "old"], lambda: None)
        link.close()
        assert link.password == "old"

    with server_process(*MANAGED) as server:
        run(log_in(server.port))
        options = ConnectionOptions(user="backup,default", password="old")
        with closing(TransferClient(options, "127.0.0.1", server.port)) as client:
            client.connect()
            assert client.exchange([b"ACL", b"WHOAMI"]) == b"default"
