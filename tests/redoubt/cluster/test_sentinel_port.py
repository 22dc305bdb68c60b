"""The Sentinel port: replies, master name, addresses and authentication."""

from __future__ import annotations

import pytest

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.model.nodes import MASTER, ClusterNode
from redoubt.interfaces import LISTEN_SENTINEL
from redoubt.resp.replies import NULL_ARRAY, OK, PONG, ErrorReply, Reply
from tests.redoubt.cluster.peers import Stage
from tests.redoubt.harness import Client, Harness

WORDS = (
    "--cluster-enabled",
    "yes",
    "--sentinel-port",
    "26379",
    "--sentinel-master-name",
    "shop",
    "--cluster-announce-ip",
    "10.0.0.1",
    "--port",
    "7001",
)
UNKNOWN = ErrorReply(b"ERR No such master with that name")


def asking(*words: str, slots: int = 16384) -> Client:
    """Start a master and connect to its Sentinel port."""
    harness = Harness(*WORDS, *words)
    if slots:
        assert harness.connect().ask("CLUSTER", "ADDSLOTSRANGE", 0, slots - 1) == OK
    return harness.connect(kind=LISTEN_SENTINEL)


def fields(reply: Reply) -> dict[bytes, Reply]:
    assert isinstance(reply, list)
    return dict(zip(reply[::2], reply[1::2], strict=True))


def test_a_user_without_permissions_finds_the_master_but_reaches_no_data_and_no_client() -> None:
    harness = Harness(*WORDS)
    admin, client = harness.connect(), harness.connect(kind=LISTEN_SENTINEL)
    assert admin.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383) == OK
    assert admin.ask("ACL", "SETUSER", "nobody", "on", ">word", "resetchannels", "-@all") == OK
    assert client.ask("AUTH", "nobody", "word") == OK
    assert client.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "shop") == [b"10.0.0.1", b"7001"]
    assert not client.info("keyspace")
    for words, code in ((("CLIENT", "LIST"), b"NOPERM"), (("GET", "key"), b"ERR unknown command")):
        reply = client.ask(*words)
        assert isinstance(reply, ErrorReply) and reply.text.startswith(code)
    assert client.ask("PSUBSCRIBE", "*") == [b"psubscribe", b"*", 1]
    assert admin.ask("PUBLISH", "orders", "secret") == 0


def test_the_master_is_found_by_its_name() -> None:
    client = asking()
    assert client.ask("SENTINEL", "get-master-addr-by-name", "shop") == [b"10.0.0.1", b"7001"]
    assert client.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") == NULL_ARRAY
    for question in ("MASTER", "REPLICAS", "SLAVES", "SENTINELS", "CKQUORUM"):
        assert client.ask("SENTINEL", question, "mymaster") == UNKNOWN
    found = fields(client.ask("SENTINEL", "MASTER", "shop"))
    assert [found[name] for name in (b"name", b"ip", b"port", b"flags")] == [
        b"shop",
        b"10.0.0.1",
        b"7001",
        b"master",
    ]
    assert client.ask("SENTINEL", "MASTERS") == [client.ask("SENTINEL", "MASTER", "shop")]
    assert client.ask("ROLE") == [b"sentinel", [b"shop"]]
    assert (
        client.info("sentinel")["master0"] == "name=shop,status=ok,address=10.0.0.1:7001,slaves=0,sentinels=1"
    )


@pytest.mark.parametrize(("kind", "host"), [("hostname", b"shop-0.shop"), ("ip", b"10.0.0.1")])
def test_sentinel_returns_the_announced_endpoint(kind: str, host: bytes) -> None:
    client = asking(
        "--cluster-announce-hostname",
        "shop-0.shop",
        "--cluster-preferred-endpoint-type",
        kind,
        "--cluster-announce-port",
        "30001",
    )
    assert client.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "shop") == [host, b"30001"]


def test_sentinel_reports_no_master_while_no_slots_are_assigned() -> None:
    client = asking(slots=0)
    assert client.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "shop") == NULL_ARRAY
    assert client.ask("SENTINEL", "MASTERS") == []
    assert client.ask("SENTINEL", "MASTER", "shop") == UNKNOWN
    assert "master0" not in client.info("sentinel")


def test_the_sentinel_port_uses_the_password_of_the_data_port() -> None:
    client = asking("--requirepass", "secret", slots=0)
    refusal = ErrorReply(b"NOAUTH Authentication required.")
    assert client.ask("SENTINEL", "MASTERS") == client.ask("PING") == client.ask("SUBSCRIBE", "x") == refusal
    assert client.ask("AUTH", "secret") == OK
    assert client.ask("PING") == PONG


def test_data_clients_cannot_publish_to_sentinel_subscribers() -> None:
    client = asking()
    client.ask("SUBSCRIBE", "+switch-master")
    writer = client.harness.connect()
    assert writer.ask("PUBLISH", "+switch-master", "shop 10.0.0.1 7001 10.6.6.6 7001") == 0
    assert client.replies() == []
    client.close()
    assert writer.ask("PUBSUB", "CHANNELS") == []


def test_a_change_of_role_leaves_the_listeners_alone() -> None:
    client = asking("--cluster-protocol", "no")
    assert client.session.cluster_mode.is_cluster_aware


def test_a_larger_cluster_says_that_it_has_no_single_master() -> None:
    client = asking(slots=8192)
    assert client.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "shop") == [b"10.0.0.1", b"7001"]
    cluster = client.harness.node.state.cluster
    assert isinstance(cluster, Cluster)
    other = ClusterNode("f" * 40, MASTER, client.harness.now_ms)
    cluster.topology.add(other)
    cluster.topology.set_owners(1 << 16383, other)
    refusal = client.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "shop")
    assert isinstance(refusal, ErrorReply) and refusal.text.startswith(b"ERR this cluster has 2 shards")
    assert "master0" not in client.info("sentinel")


def test_a_protocol_error_closes_a_sentinel_connection() -> None:
    client = asking()
    assert client.send(b"*x\r\n").startswith(b"-ERR Protocol error: invalid multibulk length")
    assert client.is_closed


def test_a_replica_without_the_data_is_not_offered_to_clients() -> None:
    me, master, sibling = "a" * 40, "b" * 40, "c" * 40
    text = (
        f"{me} 10.0.0.1:7001@17001 myself,slave {master} 0 0 1 connected\n"
        f"{master} 10.0.0.2:7001@17001 master - 0 1 1 connected 0-16383\n"
        f"{sibling} 10.0.0.3:7001@17001 slave {master} 0 1 1 connected\n"
        "vars currentEpoch 1 lastVoteEpoch 0\n"
    )
    harness = Stage(text, *WORDS[2:])
    client = harness.connect(kind=LISTEN_SENTINEL)

    def links() -> dict[bytes, Reply]:
        replicas = client.ask("SENTINEL", "REPLICAS", "shop")
        assert isinstance(replicas, list)
        return {one[b"ip"]: one[b"master-link-status"] for one in map(fields, replicas)}  # type: ignore

    assert links() == {b"10.0.0.1": b"err", b"10.0.0.3": b"err"}
    harness.talk(300)  # the sibling reports that it is synced
    harness.cluster.state.replication.is_synced = True
    assert links() == {b"10.0.0.1": b"ok", b"10.0.0.3": b"ok"}
