"""An unreachable replica of the target neither stops a migration nor stays in `import-mode` unnoticed."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from testbed.follow import Follow, following
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, HOST, address, ask
from testbed.processes import ServerProcess, redis_process

pytestmark = pytest.mark.process

Migration = tuple[Follow, ServerProcess]


def is_importing(server: ServerProcess) -> bool:
    return bool(ask(server, "CONFIG", "GET", "import-mode")[1] == b"yes")


@pytest.fixture
def migration() -> Iterator[Migration]:
    """A running migration, and the replica of its target."""
    with (
        redis_process(*AT_ONCE) as source,
        server_process(*AT_ONCE, "--repl-timeout", "3600") as target,
        server_process(*AT_ONCE) as replica,
        following(address(source), target) as follow,
    ):
        ask(replica, "REPLICAOF", HOST, target.port)
        follow.wait_until_following()
        follow.wait_for(lambda: is_importing(replica), "import-mode on the replica")
        yield follow, replica


def test_a_disconnected_replica_leaves_import_mode_at_the_cutover(migration: Migration) -> None:
    follow, replica = migration
    ask(replica, "CONFIG", "SET", "masteruser", "unknown", "masterauth", "wrong")
    ask(follow.target, "CLIENT", "KILL", "TYPE", "replica")
    follow.cut_over()
    assert not is_importing(replica)


def test_the_cutover_passes_a_frozen_replica_and_names_it(migration: Migration) -> None:
    follow, replica = migration
    replica.pause()
    try:
        assert follow.cut_over()["cutover"]["importingReplicas"] == [address(replica)]
    finally:
        replica.resume()
