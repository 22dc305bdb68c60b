"""A target that restarts leaves `import-mode`, and may drop data that later writes of the source build on."""

from __future__ import annotations

from contextlib import closing

import pytest

from testbed.follow import everything, following
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, save
from testbed.processes import ServerProcess, redis_process

pytestmark = pytest.mark.process


def restart(server: ServerProcess) -> None:
    save(server)
    server.kill()
    server.start()


def catch_up(source: ServerProcess, target: ServerProcess) -> str:
    """Follow until the target has every write, and return the log."""
    number = ask(source, "INCR", "probe")
    with following(address(source), target) as follow:
        follow.wait_until_following()
        follow.wait_for(lambda: ask(target, "GET", "probe") == b"%d" % number, "the last write")
    return follow.stderr


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_a_key_that_expired_on_the_restarted_target_is_copied_again(is_interrupted: bool) -> None:
    with redis_process(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        ask(source, "HSET", "session", "user", 1)
        ask(source, "EXPIRE", "session", 1000)
        catch_up(source, target)
        with closing(target.connect()) as importer:
            importer.ask("CLIENT", "IMPORT-SOURCE", "ON")
            importer.ask("PEXPIREAT", "session", 1)  # The TTL ends while the target is down.
        restart(target)
        ask(source, "HSET", "session", "cart", 2)
        ask(source, "EXPIRE", "session", 5000)
        if is_interrupted:  # This process turns `import-mode` on, and ends before it can copy anything.
            with following(address(source), target, "--master-name", "unknown") as follow:
                follow.wait_for(lambda: follow.status().get("trouble"), "the failure")
        catch_up(source, target)
        assert everything([target]) == everything([source])
        assert "resuming" in catch_up(source, target)


def test_a_restarted_target_without_ttls_resumes() -> None:
    with redis_process(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        catch_up(source, target)
        restart(target)
        assert "resuming" in catch_up(source, target)


def test_a_takeover_before_the_full_sync_reports_the_early_expiry() -> None:
    with redis_process(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        ask(source, "SET", "session", 1, "EX", 1000)
        catch_up(source, target)
        source.kill()
        restart(target)
        with following(address(source), target) as follow:
            follow.wait_for(lambda: follow.status().get("trouble"), "the failure")
            assert follow.cut_over("--source-lost")["cutover"]["earlyExpiry"]
        assert ask(target, "GET", "session") == b"1"
