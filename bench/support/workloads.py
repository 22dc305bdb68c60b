"""The commands that the benchmarks send, and the data that each command needs.

A command has two forms. `keys` spreads it over 100,000 random keys with small values. `one` follows
redis-benchmark's own tests: one hot string, or one large collection with random members. Before each
measurement of a pop, its keys are filled with enough elements that no reply is nil.

redis-benchmark replaces each `__rand_int__` with twelve random digits below the number of keys.
"""

from __future__ import annotations

import random
import socket
from collections.abc import Callable, Iterator
from itertools import islice, repeat
from math import sqrt
from typing import Final

KEYS: Final = 100_000
RANDOM: Final = "__rand_int__"
# redis-benchmark's default value (-d 3).
VALUE: Final = "VXK"
# Elements per command when a collection is filled.
CHUNK: Final = 100

Words = list[bytes]
# Takes the number of commands to be measured, and returns the commands that fill the server.
Filling = Callable[[int], Iterator[Words]]


class Workload:
    """One command under test."""

    def __init__(
        self, words: str, filling: Filling | None = None, pops_from: int = 0, share: float = 1
    ) -> None:
        self.words = words.split()
        self.filling = filling
        # The number of keys that a pop uses. If fewer remain afterwards, some replies were nil.
        self.pops_from = pops_from
        # The approximate speed relative to SET, which determines the number of requests.
        self.share = share


def per_key(count: int) -> int:
    """Return the elements that each random key needs so that `count` pops empty no key."""
    mean = count / KEYS
    return int(mean + 8 * sqrt(mean) + 10)


def lists(count: int) -> Iterator[Words]:
    """Fill every key with a list."""
    elements = [VALUE.encode()] * per_key(count)
    for number in range(KEYS):
        yield [b"RPUSH", b"key:%012d" % number, *elements]


def sets(count: int) -> Iterator[Words]:
    """Fill every key with a set."""
    members = [b"member:%d" % number for number in range(per_key(count))]
    for number in range(KEYS):
        yield [b"SADD", b"key:%012d" % number, *members]


def sorted_sets(count: int) -> Iterator[Words]:
    """Fill every key with a sorted set of random scores."""
    draw = random.Random(1)
    for number in range(KEYS):
        words = [b"ZADD", b"key:%012d" % number]
        for member in range(per_key(count)):
            words += [b"%d" % draw.randrange(KEYS), b"member:%d" % member]
        yield words


def chunks(words: Words, elements: Iterator[bytes], count: int, width: int) -> Iterator[Words]:
    """Split `count` elements of `width` words into commands of 100 elements that start with `words`."""
    for first in range(0, count, CHUNK):
        part = [next(elements) for _ in range(width * min(CHUNK, count - first))]
        yield [*words, *part]


def one_list(count: int) -> Iterator[Words]:
    """Fill one list."""
    return chunks([b"RPUSH", b"mylist"], repeat(VALUE.encode()), count + 1, 1)


def one_set(count: int) -> Iterator[Words]:
    """Fill one set."""
    return chunks(
        [b"SADD", b"myset"], (b"element:%012d" % number for number in range(count + 1)), count + 1, 1
    )


def one_sorted_set(count: int) -> Iterator[Words]:
    """Fill one sorted set with random scores."""
    draw = random.Random(1)
    words = (
        word
        for number in range(count + 1)
        for word in (b"%d" % draw.randrange(KEYS), b"element:%012d" % number)
    )
    return chunks([b"ZADD", b"myzset"], words, count + 1, 2)


def strings(count: int) -> Iterator[Words]:
    """Fill every key with a string."""
    for number in range(KEYS):
        yield [b"SET", b"key:%012d" % number, VALUE.encode()]


def one_string(count: int) -> Iterator[Words]:
    """Fill one key with a string."""
    yield [b"SET", b"mystring", VALUE.encode()]


def long_list(count: int) -> Iterator[Words]:
    """Fill the list of LRANGE as redis-benchmark does."""
    return chunks([b"RPUSH", b"mylist"], repeat(VALUE.encode()), 1000, 1)


_KEY: Final = f"key:{RANDOM}"
_ELEMENT: Final = f"element:{RANDOM}"

KEYS_FORM: Final[dict[str, Workload]] = {
    "ping": Workload("PING"),
    "set": Workload(f"SET {_KEY} {VALUE}"),
    "get": Workload(f"GET {_KEY}", strings),
    "incr": Workload(f"INCR counter:{RANDOM}"),
    "lpush": Workload(f"LPUSH {_KEY} {VALUE}"),
    "rpush": Workload(f"RPUSH {_KEY} {VALUE}"),
    "lpop": Workload(f"LPOP {_KEY}", lists, KEYS),
    "rpop": Workload(f"RPOP {_KEY}", lists, KEYS),
    "sadd": Workload(f"SADD {_KEY} {_ELEMENT}"),
    "hset": Workload(f"HSET {_KEY} {_ELEMENT} {VALUE}"),
    "spop": Workload(f"SPOP {_KEY}", sets, KEYS),
    "zadd": Workload(f"ZADD {_KEY} {RANDOM} {_ELEMENT}"),
    "zpopmin": Workload(f"ZPOPMIN {_KEY}", sorted_sets, KEYS),
    "mset": Workload("MSET" + f" {_KEY} {VALUE}" * 10, share=0.25),
    "lrange_100": Workload("LRANGE mylist 0 99", long_list, share=0.3),
    "lrange_300": Workload("LRANGE mylist 0 299", long_list, share=0.12),
    "lrange_600": Workload("LRANGE mylist 0 599", long_list, share=0.06),
}
ONE_FORM: Final[dict[str, Workload]] = {
    "set": Workload(f"SET mystring {VALUE}"),
    "get": Workload("GET mystring", one_string),
    "incr": Workload("INCR mycounter"),
    "lpush": Workload(f"LPUSH mylist {VALUE}"),
    "rpush": Workload(f"RPUSH mylist {VALUE}"),
    "lpop": Workload("LPOP mylist", one_list, 1),
    "rpop": Workload("RPOP mylist", one_list, 1),
    "sadd": Workload(f"SADD myset {_ELEMENT}"),
    "hset": Workload(f"HSET myhash {_ELEMENT} {VALUE}"),
    "spop": Workload("SPOP myset", one_set, 1),
    "zadd": Workload(f"ZADD myzset {RANDOM} {_ELEMENT}"),
    "zpopmin": Workload("ZPOPMIN myzset", one_sorted_set, 1),
}
FORMS: Final = {"keys": KEYS_FORM, "one": ONE_FORM}


class Batch:
    """An encoded pipeline and its number of commands."""

    def __init__(self, commands: list[Words]) -> None:
        self.data = b"".join(encoded(words) for words in commands)
        self.count = len(commands)


def batches(commands: Iterator[Words]) -> list[Batch]:
    """Encode commands as reusable pipelines of 100."""
    found: list[Batch] = []
    while part := list(islice(commands, CHUNK)):
        found.append(Batch(part))
    return found


def fill(port: int, filling: list[Batch]) -> None:
    """Flush the server and send the batches."""
    send_batches(port, [Batch([[b"FLUSHALL"]]), *filling])


def send_batches(port: int, filling: list[Batch]) -> None:
    """Send the batches over a new connection. Every reply must be a status or an integer."""
    with socket.create_connection(("127.0.0.1", port)) as connection:
        replies = connection.makefile("rb")
        for batch in filling:
            connection.sendall(batch.data)
            for _ in range(batch.count):
                reply = replies.readline()
                if reply[:1] not in (b"+", b":"):
                    raise SystemExit(f"filling failed: {reply!r}")


def encoded(words: Words) -> bytes:
    """Encode one command."""
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
