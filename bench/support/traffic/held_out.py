"""Workloads that show whether an optimization generalizes. Never profile, tune or train on them."""

from __future__ import annotations

from contextlib import closing
from typing import Final

from bench.support.traffic.workload import OK, VALUE, Client, Clients, Step, Workload, bulk, request

CLIENTS: Final = 50
SUBSCRIBERS: Final = 10
PATTERNS: Final = 100
# The script has no spaces, so that it is one word.
SCRIPT: Final = "redis.call('PEXPIRE',KEYS[1],ARGV[1]);return(redis.call('INCR',KEYS[1]))"


def many_clients(clients: Clients) -> Step:
    readers = [clients.connect() for _ in range(CLIENTS)]
    for user in range(CLIENTS):
        clients.main.call(f"HSET user:{user} name {VALUE}", b":1\r\n")

    def step(number: int) -> None:
        for user, reader in enumerate(readers):
            reader.send(f"HGET user:{user} name")
        for reader in readers:
            reader.expect(bulk(VALUE))

    return step


def notification(clients: Clients) -> Step:
    clients.configure("notify-keyspace-events", "KEA")
    subscriber = clients.connect()
    subscriber.ask("SUBSCRIBE __keyevent@0__:set")

    def step(number: int) -> None:
        clients.main.call(f"SET key:{number} {VALUE}")
        subscriber.expect(request(f"message __keyevent@0__:set key:{number}"))

    return step


def fan_out(clients: Clients) -> Step:
    subscribers = [clients.connect() for _ in range(SUBSCRIBERS)]
    for subscriber in subscribers:
        subscriber.ask("SUBSCRIBE news")

    def step(number: int) -> None:
        clients.main.call(f"PUBLISH news {VALUE}", b":%d\r\n" % SUBSCRIBERS)
        for subscriber in subscribers:
            subscriber.expect(request(f"message news {VALUE}"))

    return step


def patterns(clients: Clients) -> Step:
    subscriber = clients.connect()
    for room in range(PATTERNS):
        subscriber.ask(f"PSUBSCRIBE room:{room}:*")

    def step(number: int) -> None:
        room = f"room:{number % PATTERNS}"
        clients.main.call(f"PUBLISH {room}:{number} {VALUE}", b":1\r\n")
        subscriber.expect(request(f"pmessage {room}:* {room}:{number} {VALUE}"))

    return step


def tracking(clients: Clients) -> Step:
    clients.main.call("SET version 0")
    cache = clients.connect()
    cache.ask("HELLO 3")
    cache.call("CLIENT TRACKING ON")

    def step(number: int) -> None:
        cache.call("GET version", bulk(str(number)))
        clients.main.call(f"SET version {number + 1}")
        cache.expect(b">2\r\n" + bulk("invalidate") + request("version"))

    return step


def monitor(clients: Clients) -> Step:
    observer = clients.connect()
    observer.call("MONITOR")

    def step(number: int) -> None:
        clients.main.call(f"SET key:{number} {VALUE}")
        observer.expect_part(f'] "SET" "key:{number}" "{VALUE}"\r\n'.encode())

    return step


def stream_reader(clients: Clients) -> Step:
    reader = clients.connect()

    def step(number: int) -> None:
        reader.send(f"XREAD BLOCK 60000 STREAMS events {number}-1")
        entry_id = f"{number + 1}-1"
        clients.main.call(f"XADD events {entry_id} body {VALUE}", bulk(entry_id))
        one_pair = b"*1\r\n*2\r\n"
        reader.expect(one_pair + bulk("events") + one_pair + bulk(entry_id) + request(f"body {VALUE}"))

    return step


def transaction(clients: Clients) -> Step:
    clients.main.call("SET balance 0")

    def step(number: int) -> None:
        clients.main.call("WATCH balance")
        clients.main.call("GET balance", bulk(str(number)))
        clients.main.call("MULTI")
        clients.main.call(f"SET balance {number + 1}", b"+QUEUED\r\n")
        clients.main.call("EXEC", b"*1\r\n" + OK)

    return step


def script(clients: Clients) -> Step:
    digest = clients.main.ask(f"SCRIPT LOAD {SCRIPT}").decode()
    return lambda number: clients.main.call(f"EVALSHA {digest} 1 rate 3600000", b":%d\r\n" % (number + 1))


def hello_connection(clients: Clients) -> Step:
    def step(number: int) -> None:
        with closing(Client(clients.port)) as client:
            client.send(f"HELLO 3 SETNAME worker-{number}")
            client.expect_part(bulk("proto") + b":3\r\n")
            client.call("CLIENT SETINFO LIB-NAME benchmark")
            client.call("QUIT")

    return step


HELD_OUT: Final = (
    Workload(f"HGET from {CLIENTS} concurrent clients", many_clients, 12, CLIENTS),
    Workload("SET with a keyspace notification", notification, 200),
    Workload(f"PUBLISH to {SUBSCRIBERS} subscribers", fan_out, 100),
    Workload(f"PUBLISH that matches one of {PATTERNS} patterns", patterns, 200),
    Workload("Tracked GET, and a SET that invalidates the key", tracking, 200),
    Workload("SET under MONITOR", monitor, 200),
    Workload("XREAD BLOCK and XADD", stream_reader, 200),
    Workload("WATCH, GET, MULTI, SET and EXEC", transaction, 100),
    Workload("EVALSHA of a rate limiter", script, 300),
    Workload("Connect, HELLO, CLIENT SETINFO and QUIT", hello_connection, 60),
)
