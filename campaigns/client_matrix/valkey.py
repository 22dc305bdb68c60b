"""Valkey processes on loopback addresses, and the rolling update that a careful operator would give them.

One more address stands for the Service. The master of shard 0 listens there, and hands the address to its
successor. As with a Service, open connections stay with the former master.
"""

from __future__ import annotations

import time
from contextlib import ExitStack, closing
from itertools import chain
from pathlib import Path
from typing import Any, Final

from cryptography import x509

from redoubt.resp.replies import ErrorReply
from redoubt_operator.certificates.signing import make_ca, sign_member_certificate
from testbed.processes import WAIT_MS_MAX, Connection, ServerProcess, until
from testbed.reference_servers import reference_program

PASSWORD: Final = "matrix"
CLIENT_PORT: Final = 6379
ADMIN_PORT: Final = 6380  # With TLS, the campaign itself uses this plaintext port.
SLOTS: Final = 16384
# About as long as a terminating Redoubt Pod still serves its clients, and as a new Pod takes to start.
DRAIN_S: Final = 3.0
START_S: Final = 1.0


class Member(ServerProcess):
    """A Valkey process without a volume, whose successor has the same address."""

    def __init__(self, address: str, port: int, words: list[str]) -> None:
        self.address = address
        own = ("--bind", address, "--bind-source-addr", address, "--cluster-announce-ip", address)
        super().__init__([reference_program("valkey-9")], [*words, *own], port)

    def answers(self) -> bool:
        try:
            self.ask("PING")
        except OSError, RuntimeError:
            return False
        return True

    def ask(self, *words: str | int) -> Any:
        """Run a command. Raises RuntimeError for an error reply."""
        with closing(Connection(self.port, self.address)) as connection:
            connection.ask("AUTH", PASSWORD)
            reply = connection.ask(*words)
        if isinstance(reply, ErrorReply):
            raise RuntimeError(f"{self.address} answers {reply.text.decode()} to {words}")
        return reply

    def node_id(self) -> str:
        return str(self.ask("CLUSTER", "MYID").decode())

    def reports(self, text: str, *words: str) -> bool:
        return text.encode() in self.ask(*words)


class Valkey:
    """Three shards, or one standalone master, with a replica each. The addresses begin with `network`."""

    def __init__(self, network: str, topology: str, has_tls: bool, directory: Path, ends: ExitStack) -> None:
        self.service, self._is_cluster = f"{network}.100", topology == "Cluster"
        self._uses_failover = False  # A standalone master is replaced in turn with FAILOVER and REPLICAOF.
        pairs = [[f"{network}.{2 * shard + one}" for one in (1, 2)] for shard in range(3)]
        words = ["--requirepass", PASSWORD, "--masterauth", PASSWORD, "--maxmemory", "64mb"]
        words += ["--repl-diskless-sync-delay", "0", "--cluster-enabled", "yes" if self._is_cluster else "no"]
        self.settings: tuple[str, ...] = (self.service, PASSWORD)
        if has_tls:
            words += _tls_directives(directory / network, (self.service, *chain(*pairs)))
            self.settings += (words[words.index("--tls-ca-cert-file") + 1],)
        port = ADMIN_PORT if has_tls else CLIENT_PORT
        self._shards = [
            [ends.enter_context(Member(one, port, words)) for one in pair]
            for pair in (pairs if self._is_cluster else pairs[:1])
        ]
        if self._is_cluster:
            self._form_cluster()
        for master, replica in self._shards:
            self._attach(replica, master)
        self._offer_service(self._shards[0][0])

    def update(self) -> None:
        """Replace each replica, switch over to it, and replace the former master."""
        self._uses_failover = not self._uses_failover
        for shard in self._shards:
            master, replica = shard
            self._replace(replica, master)
            self._promote(master, replica)
            if shard is self._shards[0]:
                master.ask("CONFIG", "SET", "bind", master.address)
                self._offer_service(replica)
            if not self._is_cluster:  # As with Sentinel, the former master disconnects its clients.
                master.ask("CLIENT", "KILL", "TYPE", "normal")
                master.ask("REPLICAOF", replica.address, CLIENT_PORT)
                master.ask("CLIENT", "UNPAUSE")
            self._replace(master, replica)
            shard.reverse()

    def _members(self) -> list[Member]:
        return list(chain(*self._shards))

    def _offer_service(self, member: Member) -> None:
        member.ask("CONFIG", "SET", "bind", f"{member.address} {self.service}")

    def _form_cluster(self) -> None:
        masters = [master for master, _ in self._shards]
        for index, master in enumerate(masters):
            first, end = (SLOTS * one // len(masters) for one in (index, index + 1))
            master.ask("CLUSTER", "ADDSLOTSRANGE", first, end - 1)
            master.ask("CLUSTER", "MEET", masters[0].address, CLIENT_PORT)
        until(lambda: all(one.reports("cluster_state:ok", "CLUSTER", "INFO") for one in masters))

    def _attach(self, replica: Member, master: Member) -> None:
        if self._is_cluster:
            master_id = master.node_id()
            replica.ask("CLUSTER", "MEET", master.address, CLIENT_PORT)
            until(lambda: replica.reports(master_id, "CLUSTER", "NODES"), "the replica knows its master")
            replica.ask("CLUSTER", "REPLICATE", master_id)
            replica_id, masters = replica.node_id(), [one for one, _ in self._shards if one is not replica]
            until(lambda: all(replica_id.encode() in _replicas_of(master_id, one) for one in masters))
        else:
            replica.ask("REPLICAOF", master.address, CLIENT_PORT)
        until(lambda: replica.reports("master_link_status:up", "INFO"), "the replica has synced")

    def _promote(self, master: Member, replica: Member) -> None:
        if self._is_cluster:
            until(lambda: _has_taken_over(replica), "the replica has won its election")
            until(lambda: master.reports("role:slave", "INFO"), "the master has stepped down")
        elif self._uses_failover:
            until(lambda: master.reports("state=online", "INFO"), "the replica is online")
            master.ask("FAILOVER")
            until(lambda: master.reports("master_failover_state:no-failover", "INFO"), "the failover ends")
        else:
            master.ask("CLIENT", "PAUSE", WAIT_MS_MAX, "WRITE")
            until(lambda: replica.ask("ROLE")[-1] == master.ask("ROLE")[1], "the replica has every write")
            replica.ask("REPLICAOF", "NO", "ONE")

    def _replace(self, member: Member, master: Member) -> None:
        if self._is_cluster:
            node_id = member.node_id()
            for other in self._members():
                if other is not member:
                    _forget(other, node_id)
        time.sleep(DRAIN_S)
        member.terminate()
        for name in ("nodes.conf", "dump.rdb"):
            Path(member.directory, name).unlink(missing_ok=True)
        time.sleep(START_S)
        member.start()
        self._attach(member, master)


def _has_taken_over(replica: Member) -> bool:
    """Request a failover. Valkey does not repeat an election that has failed."""
    if replica.reports("role:slave", "INFO"):
        replica.ask("CLUSTER", "FAILOVER")
        time.sleep(START_S)
    return replica.reports("role:master", "INFO")


def _replicas_of(master_id: str, member: Member) -> bytes:
    return b" ".join(member.ask("CLUSTER", "REPLICAS", master_id))


def _forget(member: Member, node_id: str) -> None:
    try:
        member.ask("CLUSTER", "FORGET", node_id)
    except RuntimeError as error:
        if "Unknown node" not in str(error):  # Gossip spreads the removal.
            raise


def _tls_directives(directory: Path, addresses: tuple[str, ...]) -> list[str]:
    ca, ca_key = make_ca("matrix", time.time())
    issuer = x509.load_pem_x509_certificate(ca)
    certificate, key = sign_member_certificate(issuer, ca_key, "matrix", [], time.time(), addresses)
    words = ["--tls-port", str(CLIENT_PORT), "--tls-auth-clients", "no"]
    words += ["--tls-cluster", "yes", "--tls-replication", "yes"]
    directory.mkdir()
    for name, content in (("cert", certificate), ("key", key), ("ca-cert", ca)):
        (directory / name).write_bytes(content)
        words += [f"--tls-{name}-file", str(directory / name)]
    return words
