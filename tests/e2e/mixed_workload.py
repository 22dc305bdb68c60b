"""An application with counters, a queue, a publisher and expiring keys, on redis-py with default options.

A failed command may or may not have run. The checks allow for both, and for nothing else.
"""

from __future__ import annotations

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

import redis
from redis.exceptions import RedisClusterException

from devcluster.deployment import CLIENT_PORT, TIMEOUT_S, Deployment
from devcluster.workloads.subscriber import CHANNEL, Message, Subscriber

TAGS = ("b", "c", "a")  # One in each third of the slots.
PAUSE_S = 0.05
BACKLOG = 20  # With jobs in the queue, a pop that runs twice loses a job.
FAILURES = (redis.RedisError, RedisClusterException)


class MixedWorkload:
    """The clients of one cluster during one phase, whose name keeps the keys apart."""

    def __init__(self, deployment: Deployment, phase: str) -> None:
        self.deployment = deployment
        self._phase = phase
        self._queue = f"{phase}:queue"
        self._is_replicated = deployment.resource()["spec"].get("topology") == "Replicated"
        self._subscriber = Subscriber(deployment.service_ip(), deployment.password)
        self._stopped = threading.Event()
        self._rounds = self._jobs = self._failed_pops = 0
        self._attempts: Counter[str] = Counter()
        self._counts: dict[str, list[int]] = {f"{{{tag}}}{phase}": [] for tag in TAGS}
        self._pushed: set[int] = set()
        self._popped: list[int] = []
        self._messages: list[Message] = []

    @contextmanager
    def running(self) -> Iterator[MixedWorkload]:
        steps = (self._write, self._publish)
        threads = [threading.Thread(target=self._repeat, args=(self._connect(), one)) for one in steps]
        with self._subscriber:
            for one in threads:
                one.start()
            try:
                self.wait_for_writes()
                yield self
                self.wait_for_writes()
            finally:
                self._stopped.set()
                for one in threads:
                    one.join()

    def wait_for_writes(self) -> None:
        """Wait until every shard has accepted further writes."""
        goal = self._rounds + BACKLOG
        self.deployment.wait_until(
            lambda: self._rounds >= goal, TIMEOUT_S, f"writes to {self.deployment.name}"
        )

    def damage(self) -> Counter[str]:
        """Count the lost and the repeated commands. The result is empty if there are none."""
        with closing(self._connect()) as client:
            finals = {key: int(client.get(key) or 0) for key in self._counts}
            jobs = self._popped + [int(one) for one in client.lrange(self._queue, 0, -1)]
        found: Counter[str] = Counter()
        for key, replies in self._counts.items():
            # After a loss, a counter returns the same value again.
            found["lost writes"] += len(replies) - len({one for one in replies if one <= finals[key]})
            found["repeated writes"] += max(0, finals[key] - self._attempts[key])
        found["lost writes"] += max(0, len(self._pushed - set(jobs)) - self._failed_pops)
        found["repeated jobs"] = len(jobs) - len(set(jobs))
        found["lost messages"] = self._subscriber.lost(self._messages)
        assert self._subscriber.due(self._messages), "no message was published during a subscription"
        return +found

    def _connect(self) -> Any:
        kind = redis.Redis if self._is_replicated else redis.RedisCluster
        return kind(self.deployment.service_ip(), CLIENT_PORT, password=self.deployment.password)

    def _repeat(self, client: Any, step: Callable[[Any], None]) -> None:
        with closing(client):
            while not self._stopped.wait(PAUSE_S):
                with suppress(*FAILURES):
                    step(client)

    def _write(self, client: Any) -> None:
        for key, replies in self._counts.items():
            self._attempts[key] += 1
            replies.append(client.incr(key))
        self._jobs += 1
        client.set(f"{self._phase}:session:{self._jobs}", "x", px=2_000)
        length = client.rpush(self._queue, self._jobs)
        self._pushed.add(self._jobs)
        if length > BACKLOG:
            self._failed_pops += 1
            self._popped += map(int, client.lpop(self._queue, 1) or ())
            self._failed_pops -= 1
        self._rounds += 1

    def _publish(self, client: Any) -> None:
        sent_s = time.monotonic()
        client.publish(CHANNEL, repr(sent_s))
        self._messages.append(Message(repr(sent_s), sent_s, time.monotonic()))
