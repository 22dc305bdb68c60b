"""LangGraph's checkpointers and stores. `langgraph_suite` runs this file in its own environment."""

import operator
import os
from importlib import import_module
from typing import Annotated, TypedDict

import pytest
import redis
import redis.asyncio
from langgraph.checkpoint.redis import AsyncRedisSaver, AsyncShallowRedisSaver, RedisSaver, ShallowRedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import AsyncRedisStore, RedisStore
from langgraph.types import Command, interrupt
from sentence_transformers import embedding_of

URL = os.environ["SUITE_URL"]
CLIENT_CLASS = "RedisCluster" if os.environ["SUITE_TOPOLOGY"] == "sharded" else "Redis"
# The library implements neither copy_thread nor delete_for_runs.
CAPABILITIES = ("put", "put_writes", "get_tuple", "list", "delete_thread", "prune")
CONFORMANCE = [
    check
    for name in CAPABILITIES
    for check in vars(import_module(f"langgraph.checkpoint.conformance.spec.test_{name}"))[
        f"ALL_{name.upper()}_TESTS"
    ]
]
THREAD = {"configurable": {"thread_id": "order-1"}}
MEMORIES = {"food": "I love pizza", "work": "I repair bicycles", "pet": "My dog is called Rex"}
EMBEDDINGS = {
    "dims": 384,
    "fields": ["text"],
    "embed": lambda texts: [embedding_of(text).tolist() for text in texts],
}


@pytest.fixture
def client():
    with getattr(redis, CLIENT_CLASS).from_url(URL) as connected:
        connected.flushall()
        yield connected


@pytest.fixture
async def async_client(client):
    async with getattr(redis.asyncio, CLIENT_CLASS).from_url(URL) as connected:
        yield connected


@pytest.fixture
async def saver(async_client):
    made = AsyncRedisSaver(redis_client=async_client)
    await made.asetup()
    return made


# Each check is a coroutine named test_..., which takes the fixture `saver`.
globals().update({check.__name__: check for check in CONFORMANCE})


class State(TypedDict):
    steps: Annotated[list[str], operator.add]


def approval_graph(checkpointer):
    graph = StateGraph(State)
    graph.add_node("draft", lambda state: {"steps": ["draft"]})
    graph.add_node("approve", lambda state: {"steps": [interrupt("Approve?")]})
    return graph.add_edge(START, "draft").add_edge("draft", "approve").compile(checkpointer)


def set_up(component):
    component.setup()
    return component


@pytest.mark.parametrize("kind", [RedisSaver, ShallowRedisSaver])
def test_a_new_process_resumes_an_interrupted_graph(client, kind):
    approval_graph(set_up(kind(redis_client=client))).invoke({"steps": []}, THREAD)
    graph = approval_graph(set_up(kind(redis_client=client)))
    assert graph.get_state(THREAD).next == ("approve",)
    assert graph.invoke(Command(resume="yes"), THREAD) == {"steps": ["draft", "yes"]}


@pytest.mark.parametrize("kind", [AsyncRedisSaver, AsyncShallowRedisSaver])
async def test_an_async_graph_resumes(async_client, kind):
    checkpointer = kind(redis_client=async_client)
    await checkpointer.asetup()
    graph = approval_graph(checkpointer)
    await graph.ainvoke({"steps": []}, THREAD)
    assert await graph.ainvoke(Command(resume="yes"), THREAD) == {"steps": ["draft", "yes"]}


def test_the_history_is_ordered_filtered_and_deleted(client):
    checkpointer = set_up(RedisSaver(redis_client=client))
    graph = approval_graph(checkpointer)
    graph.invoke({"steps": []}, THREAD)
    graph.invoke(Command(resume="yes"), THREAD)
    assert [state.metadata["step"] for state in graph.get_state_history(THREAD)] == [2, 1, 0, -1]
    assert [one.metadata["step"] for one in checkpointer.list(THREAD, filter={"source": "input"})] == [-1]
    checkpointer.delete_thread("order-1")
    assert list(graph.get_state_history(THREAD)) == []


def test_checkpoints_expire(client):
    checkpointer = set_up(RedisSaver(redis_client=client, ttl={"default_ttl": 60}))
    approval_graph(checkpointer).invoke({"steps": []}, THREAD)
    keys = list(client.scan_iter("checkpoint:*"))
    assert [0 < client.ttl(key) <= 3600 for key in keys] == [True] * 3
    for key in keys:
        client.pexpireat(key, 1)
    assert list(checkpointer.list(THREAD)) == []


def test_the_store_updates_filters_lists_and_deletes(client):
    store = set_up(RedisStore(client))
    for user, key, rank in [("ann", "a-1", 0), ("ann", "a-1", 1), ("ann", "b", 2), ("bob", "a-1", 3)]:
        store.put(("users", user), key, {"rank": rank})
    assert store.get(("users", "ann"), "a-1").value == {"rank": 1}
    assert [item.key for item in store.search(("users",), filter={"rank": 2})] == ["b"]
    assert store.list_namespaces(prefix=("users",)) == [("users", "ann"), ("users", "bob")]
    store.delete(("users", "ann"), "b")
    assert sorted(item.value["rank"] for item in store.search(("users",))) == [1, 3]


@pytest.mark.parametrize("distance", ["cosine", "l2", "inner_product"])
def test_the_store_finds_memories_by_meaning(client, distance):
    store = set_up(
        RedisStore(client, index=EMBEDDINGS | {"distance_type": distance}, ttl={"default_ttl": 60})
    )
    for key, text in MEMORIES.items():
        store.put(("users", "ann"), key, {"text": text})
    store.put(("users", "bob"), "meal", {"text": "I am hungry"})
    assert [item.key for item in store.search(("users", "ann"), query="I am hungry", limit=1)] == ["food"]


async def test_the_async_store_finds_memories_by_meaning(async_client):
    store = AsyncRedisStore(redis_client=async_client, index=EMBEDDINGS)
    await store.setup()
    for key, text in MEMORIES.items():
        await store.aput(("users", "ann"), key, {"text": text})
    assert [item.key for item in await store.asearch(("users",), query="a puppy", limit=1)] == ["pet"]
