"""redis-py's Sentinel support, unmodified: it finds the master by its name, in any database."""

from __future__ import annotations

import pytest
from redis.sentinel import MasterNotFoundError, Sentinel

from testbed.pods.profile import PASSWORD

pytestmark = pytest.mark.process


def test_the_master_is_found_by_its_name_and_has_several_databases(sentinel_port: int) -> None:
    known = Sentinel(
        [("127.0.0.1", sentinel_port)], sentinel_kwargs={"password": PASSWORD}, password=PASSWORD
    )
    clients = [known.master_for("mymaster", db=number, decode_responses=True) for number in (7, 8)]
    clients[0].mset({"one": 1, "another": 2})
    assert [one.mget("one", "another") for one in clients] == [["1", "2"], [None, None]]
    assert known.master_for("mymaster").role()[0] == b"master"
    with pytest.raises(MasterNotFoundError):
        known.discover_master("other")
    for one in clients:
        one.close()
