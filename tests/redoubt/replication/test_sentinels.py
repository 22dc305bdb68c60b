"""Real Sentinels replace a killed master of ours by its replica, and make it one when it comes back.

Two groups of three at the same time: Redis's with one password for all, and Valkey's with the ACL users of
docs/standalone/sentinel.md. SENTINEL DEBUG shortens their periods. A redis-py client keeps writing.
"""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from redis.exceptions import RedisError
from redis.sentinel import Sentinel

from testbed.ports import free_port
from testbed.processes import PROCESS_TIMEOUT_S, WAIT_MS_MAX, ServerProcess, server_process, until
from testbed.reference_servers import reference_program

pytestmark = [
    pytest.mark.process,
    pytest.mark.slow,
]

Login = tuple[tuple[str, str], tuple[str, str]]
SERVER = ["bind 127.0.0.1", "repl-diskless-sync-delay 0"]
PAGE = Path(__file__).parents[3] / "docs" / "standalone/sentinel.md"
PERIODS = ("INFO-PERIOD", "PUBLISH-PERIOD", "ASK-PERIOD", "PING-PERIOD")


def users_of_the_page() -> list[str]:
    """Return the lines that the documentation gives for users of their own."""
    lines = [line.strip() for line in PAGE.read_text(encoding="utf-8").splitlines()]
    return [line for line in lines if line.startswith(("user ", "masteruser ", "masterauth "))]


class Shop:
    """A master, its replica, three Sentinels that watch them, and a client that asks these where to write."""

    def __init__(self, stack: ExitStack, place: Path, program: str, words: list[str], login: Login) -> None:
        """words: lines of the servers' files; login: the Sentinels' and the client's, user and password."""
        place.mkdir()
        (user, password), client_login = login
        self.servers: list[ServerProcess] = []
        for number in range(2):
            following = [f"replicaof 127.0.0.1 {self.servers[0].port}"] if number else []
            config = written_file(place / f"server{number}.conf", [*SERVER, *words, *following])
            self.servers.append(stack.enter_context(server_process(config=config)))
        lines = [
            "bind 127.0.0.1",
            f"sentinel monitor shop 127.0.0.1 {self.servers[0].port} 2",
            f"sentinel down-after-milliseconds shop {WAIT_MS_MAX}",
            "sentinel failover-timeout shop 5000",
            f"sentinel auth-pass shop {password}",
            *([f"sentinel auth-user shop {user}"] if user else []),
        ]
        ports = []
        for number in range(3):
            config = written_file(place / f"sentinel{number}.conf", lines)
            sentinel = ServerProcess([program, config], ("--sentinel",), free_port())
            stack.callback(sentinel.clean)
            sentinel.connect().ask("SENTINEL", "DEBUG", *[word for name in PERIODS for word in (name, "200")])
            ports.append(sentinel.port)
        self.watch = Sentinel([("127.0.0.1", port) for port in ports], socket_timeout=PROCESS_TIMEOUT_S)
        self.login = {
            "username": client_login[0] or None,
            "password": client_login[1],
            "socket_timeout": PROCESS_TIMEOUT_S,
        }
        self.client: Any = self.watch.master_for("shop", **self.login)

    def is_watched(self) -> bool:
        """Say whether the Sentinels know each other, the replica, and no fault."""
        views: list[Any] = [sentinel.sentinel_master("shop") for sentinel in self.watch.sentinels]
        return all(
            (view["num-slaves"], view["num-other-sentinels"], view["is_sdown"]) == (1, 2, False)
            for view in views
        )

    def set_down_after(self, timeout_ms: int) -> None:
        """Set the failure timeout. It is short only while the master is dead, so load causes no failover."""
        for sentinel in self.watch.sentinels:
            sentinel.sentinel_set("shop", "down-after-milliseconds", timeout_ms)

    def is_replaced(self) -> bool:
        """Say whether all Sentinels name the second server as the master."""
        ports = {sentinel.sentinel_master("shop")["port"] for sentinel in self.watch.sentinels}
        return ports == {self.servers[1].port}

    def takes_an_order(self) -> bool:
        """Write once, as an application that tries again later."""
        try:
            self.client.incr("orders")
        except RedisError:
            return False
        return True

    def has_replica_with(self, orders: bytes) -> bool:
        """Say whether the master has a replica that the Sentinels know, and which has these data."""
        try:
            replica: Any = self.watch.slave_for("shop", **self.login)
            return bool(replica.role()[0] == b"slave" and replica.get("orders") == orders)
        except RedisError:
            return False


def written_file(path: Path, lines: list[str]) -> str:
    path.write_text("\n".join([*lines, ""]), encoding="utf-8")
    return str(path)


def test_a_killed_master_is_replaced_and_comes_back_as_a_replica(tmp_path: Path) -> None:
    own_users = users_of_the_page()
    with ExitStack() as stack:
        one_password = Shop(
            stack,
            tmp_path / "redis",
            "redis-server",
            ["requirepass open", "masterauth open"],
            (("", "open"), ("", "open")),
        )
        users = Shop(
            stack,
            tmp_path / "valkey",
            reference_program("valkey-8.1"),
            own_users,
            (("sentinel", "sentinel-secret"), ("default", "secret")),
        )
        shops = [one_password, users]
        for shop in shops:
            until(shop.is_watched, "the Sentinels know each other and the replica")
            assert shop.takes_an_order()
            until(lambda shop=shop: shop.client.wait(1, 1000) == 1, "the replica has the order")
        for shop in shops:
            shop.servers[0].kill()
            shop.set_down_after(2000)
        for shop in shops:
            until(shop.takes_an_order, "there is a new master")
            shop.set_down_after(WAIT_MS_MAX)
            until(shop.is_replaced, "every Sentinel names the former replica as the master")
            assert shop.client.get("orders") == b"2"
            shop.servers[0].start()
        for shop in shops:
            until(lambda shop=shop: shop.has_replica_with(b"2"), "the old master follows the new one")
            assert shop.client.role()[0] == b"master"
