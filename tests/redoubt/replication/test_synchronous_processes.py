"""Synchronous replication between real processes."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from redoubt.resp.replies import OK, encode_command
from testbed.process_cluster import CLUSTER, ask, is_formed
from testbed.processes import ServerProcess, redis_process, server_process, until

pytestmark = pytest.mark.process

SYNCHRONOUS = (*CLUSTER, "--synchronous-replicas", "1", "--synchronous-timeout", "100000")


def attach(replica: ServerProcess, master: ServerProcess) -> None:
    ask(master, "CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    ask(replica, "CLUSTER", "MEET", "127.0.0.1", master.port)
    until(lambda: ask(replica, "CLUSTER", "REPLICATE", ask(master, "CLUSTER", "MYID")) == OK)
    until(lambda: is_formed(master, 2) and is_formed(replica, 2))


def test_freezing_the_replica_and_killing_the_master_loses_no_acknowledged_write() -> None:
    with server_process(*SYNCHRONOUS) as master, server_process(*SYNCHRONOUS) as replica:
        attach(replica, master)
        until(lambda: b"synchronous_state:member" in ask(replica, "INFO", "replication"))
        with closing(master.connect()) as writer:
            until(lambda: writer.ask("INCR", "acknowledged") == 20)
            replica.pause()
            writer.send(encode_command([b"INCR", b"unconfirmed"]) * 100)
            until(lambda: b"synchronous_state:blocked" in ask(master, "INFO", "replication"))
            master.kill()
            assert b"\r\n:" not in b"\r\n" + writer.read_to_end()
        replica.resume()
        assert ask(replica, "CLUSTER", "FAILOVER", "TAKEOVER") == OK
        until(lambda: ask(replica, "GET", "acknowledged") == b"20")


def test_a_replica_that_receives_writes_during_its_final_save_can_replace_a_killed_master() -> None:
    with server_process(*SYNCHRONOUS) as master, server_process(*SYNCHRONOUS, "--save", "3600 1") as replica:
        attach(replica, master)
        until(lambda: b"synchronous_state:member" in ask(replica, "INFO", "replication"))
        until(lambda: ask(master, "SET", "acknowledged", 1) == OK)
        replica.pause()
        with closing(master.connect()) as writer:
            for _ in range(100):  # more than the replica reads before it handles the signal
                writer.send(encode_command([b"SETRANGE", b"late", b"0", b"x" * 10_000]))
                ask(master, "PING")
            master.pause()
            replica.process.terminate()
            replica.resume()
            assert replica.process.wait() == 0
            master.kill()
        replica.start()
        master.start()
        until(lambda: ask(replica, "GET", "acknowledged") == b"1", "the replica has taken over")


def test_a_replica_confirms_writes_again_after_a_failed_shutdown() -> None:
    with server_process(*SYNCHRONOUS) as master, server_process(*SYNCHRONOUS) as replica:
        attach(replica, master)
        until(lambda: ask(master, "SET", "key", 1) == OK)
        Path(replica.directory, "dump.rdb").mkdir()
        assert ask(replica, "SHUTDOWN", "SAVE").text.startswith(b"ERR Errors trying to SHUTDOWN")
        until(lambda: ask(master, "SET", "key", 2) == OK)


@pytest.mark.differential
def test_a_redis_replica_blocks_its_master_unless_it_cannot_be_elected() -> None:
    with server_process(*SYNCHRONOUS) as master, redis_process(*CLUSTER) as replica:
        attach(replica, master)
        until(lambda: b"does not support synchronous-replicas" in ask(master, "INFO", "replication"))
        assert ask(master, "DBSIZE").text.startswith(b"NOREPLICAS")
        ask(replica, "CONFIG", "SET", "cluster-replica-no-failover", "yes")
        until(lambda: ask(master, "DBSIZE") == 0)


def test_the_writes_of_a_busy_script_stay_hidden_while_other_clients_are_served() -> None:
    script = (
        "redis.call('SET', 'key', 1) "
        "while not redis.call('INFO', 'errorstats'):find('BUSY') do end return 'done'"
    )
    directives = (*SYNCHRONOUS, "--busy-reply-threshold", "1", "--notify-keyspace-events", "KA")
    with server_process(*directives) as master, server_process(*directives) as replica:
        attach(replica, master)
        with closing(master.connect()) as caller, closing(master.connect()) as listener:
            listener.ask("SUBSCRIBE", "__keyspace@0__:key")
            until(lambda: caller.ask("SET", "other", 1) == OK)
            replica.pause()
            caller.send(encode_command([b"EVAL", script.encode(), b"1", b"key"]))
            until(lambda: "synchronous_state:blocked" in repr(ask(master, "INFO", "replication")))
            master.kill()
            assert b"done" not in caller.read_to_end()
            assert listener.read_to_end() == b""
