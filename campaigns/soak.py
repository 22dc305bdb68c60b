"""Run a master under random commands and misbehaving clients, and check for crashes and leaks.

    python -m campaigns soak [--minutes 30] [--interpreted] [--seed 1] [--write docs/reference/benchmarks.md]
                             [--value-compression lz4] [--standalone]

- Command clients send pipelines of random commands in RESP2, RESP3 and MULTI. Half of the commands come from
  templates, and half from the server's own COMMAND DOCS. One pipeline in twenty ends with a connection reset.
- Malformed clients send truncated, mutated, oversized or random packets.
- Slow readers request megabytes or subscribe to a flooded channel, and never read.
- An observer sends PING every second. At intervals, it pauses the clients, flushes the server and samples
  memory.

The exit code is 1 if the server stops replying, exits, logs a traceback or sends invalid RESP. It is also 1
if RSS after FLUSHALL grows by more than 10% from the first third of the run to the last.

Objects that only Python's cyclic collector can free count as a leak too, because a server rarely collects the
oldest generation. They are counted before MEMORY PURGE frees them.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import random
import socket
import statistics
import struct
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from bench.support.report import WRITE_HELP, Report
from bench.support.servers import ROOT
from redoubt.resp.decoder import NEED_MORE, ReplyDecoder
from redoubt.resp.replies import OK, ProtocolError, encode_command
from testbed.pods.member import Member
from testbed.pods.profile import pod_profile
from testbed.pods.shard import running_shard
from testbed.processes import ServerProcess

COMMAND_CLIENTS: Final = 6
MALFORMED_CLIENTS: Final = 2
SLOW_READERS: Final = 2
REPLY_S_MAX: Final = 1.0
# MONITOR prints a command of up to 8 MB on one line, with up to four characters per byte.
MONITORED_BYTES_MAX: Final = 4 * 9_000_000
ANSWER_S_MAX: Final = 10.0
# The time allowed for all clients to pause, and the time that the server then gets to settle.
DRAIN_S_MAX: Final = 15.0
SETTLE_S: Final = 0.5
# An event-loop iteration that is this late means that the whole machine was stalled.
TICK_S: Final = 0.1
STALL_S_MIN: Final = 0.5
# Cyclic garbage allowed per interval. A leak of one object per command would be far above this.
CYCLIC_MAX: Final = 5_000
# The RSS comparison needs this many samples.
SAMPLES_MIN: Final = 6
GROWTH_MAX: Final = 1.10
# The operator derives a maxmemory of 256 MiB from this limit.
LIMIT_BYTES: Final = 388 << 20
STANDALONE_MEMORY: Final = (
    "--maxmemory",
    "256mb",
    "--maxmemory-policy",
    "allkeys-lru",
    "--maxmemory-clients",
    "25%",
)
# Limits that a soak reaches: strings of 1 MB and 8 MB of output for a subscriber.
DIRECTIVES: Final = (
    b"proto-max-bulk-len", b"1mb", b"slowlog-log-slower-than", b"100000",
    b"client-output-buffer-limit", b"pubsub 8mb 4mb 10", b"client-query-buffer-limit", b"8mb",
    b"timeout", b"60", b"notify-keyspace-events", b"KEA",
)  # fmt: skip
# Commands that would stop the server, replace its data, pause all clients or lock them out.
EXCLUDED: Final = {
    b"shutdown", b"debug", b"replicaof", b"slaveof", b"failover", b"migrate", b"config", b"cluster",
    b"redoubt", b"acl", b"sync", b"psync", b"replconf", b"module", b"auth", b"restore-asking", b"save",
    b"bgsave", b"bgrewriteaof", b"client|pause",
    b"memory|purge",  # Runs the collector, which would hide cyclic garbage.
}  # fmt: skip
TEMPLATES: Final = """
SET k v|GET k|INCR n|APPEND k v|SETRANGE k 10 v|GETRANGE k 0 5|MSET k v k v|GETEX k EX 5|SET k v PX 50
LPUSH l v v v|RPUSH l v|LPOP l|RPOP l 2|LRANGE l 0 -1|LINSERT l BEFORE v v|LREM l 0 v|LMOVE l l LEFT RIGHT
BLPOP l l 0.05|BLMOVE l l LEFT LEFT 0.05|LMPOP 2 l l LEFT COUNT 3|HSET h v v v v|HGETALL h|HDEL h v
HINCRBY h n 1|HEXPIRE h 1 FIELDS 1 v|HGETDEL h FIELDS 1 v|HRANDFIELD h 3 WITHVALUES|HSCAN h 0 COUNT 5
SADD s v v v|SPOP s|SREM s v|SINTER s s|SUNIONSTORE s s s|SRANDMEMBER s -5|SMOVE s s v|SSCAN s 0
ZADD z i v i v|ZADD z GT CH i v|ZINCRBY z i v|ZPOPMIN z|ZRANGE z 0 -1 WITHSCORES|ZUNIONSTORE z 2 z z
ZRANGEBYSCORE z -inf +inf LIMIT 0 5|ZRANK z v WITHSCORE|BZPOPMIN z 0.05|ZREMRANGEBYRANK z 0 1
XADD x * v v|XADD x MAXLEN ~ 50 * v v|XRANGE x - + COUNT 5|XREAD COUNT 2 STREAMS x 0|XLEN x
XGROUP CREATE x g $ MKSTREAM|XREADGROUP GROUP g c COUNT 2 STREAMS x >|XACK x g 1-1|XAUTOCLAIM x g c 0 0
PFADD p v v v|PFCOUNT p p|PFMERGE p p|SETBIT b 1000 1|BITCOUNT b|BITOP XOR b b b|BITFIELD b INCRBY u8 #2 10
GEOADD o 13.36 38.11 v|GEOSEARCH o FROMLONLAT 15 37 BYRADIUS 200 km|SORT l ALPHA LIMIT 0 5|COPY k k REPLACE
EXPIRE k 1|PEXPIRE l 20|PERSIST k|TTL k|DEL k l|UNLINK h s|RENAME k k|TYPE z|DUMP h|OBJECT ENCODING s|SCAN 0
MULTI|EXEC|DISCARD|WATCH k|UNWATCH|SUBSCRIBE ch|UNSUBSCRIBE|PSUBSCRIBE c*|PUBLISH ch v|SPUBLISH ch v
CLIENT TRACKING on|CLIENT TRACKING off|CLIENT ID|CLIENT LIST|HELLO 3|HELLO 2|SELECT 1|SELECT 0|RESET
EVAL return{redis.call('INCR',KEYS[1]),ARGV[1]} 1 n v|EVAL return{1,'x',{err='E'}} 0|SCRIPT FLUSH
INFO|MEMORY USAGE k|SLOWLOG GET 5|LATENCY HISTOGRAM|COMMAND COUNT|DBSIZE|RANDOMKEY|SWAPDB 0 1|WAIT 0 10
"""
NUMBERS: Final = b"0 1 -1 2 7 100 -100 1000 0.05 1.5 -inf 1099511627776".split()
CHANNEL: Final = b"flooded"
TITLE: Final = "Soak test"


def main() -> None:
    """Run the campaign, and exit with 1 if a check fails."""
    parser = argparse.ArgumentParser(
        description="Run a soak test with random commands and misbehaving clients."
    )
    parser.add_argument("--minutes", type=float, default=30, help="Duration of the run.")
    parser.add_argument("--seed", type=int, default=1, help="Random seed. The same seed repeats a run.")
    parser.add_argument("--interpreted", action="store_true", help="Run the interpreted server.")
    parser.add_argument("--value-compression", default="no", help="Value of the value-compression directive.")
    parser.add_argument("--standalone", action="store_true", help="Run one server without the Pod profile.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    report = Report(TITLE, options.write, "interpreted" if options.interpreted else "compiled")
    build = ".venv" if options.interpreted else ".venv-compiled"
    command = [str(ROOT / build / "bin/redoubt-server")]
    with running_servers(command, options.value_compression, options.standalone) as servers:
        soak = Soak(servers, CommandGenerator(options.seed), time.monotonic() + options.minutes * 60)
        asyncio.run(soak.run(options.minutes * 60 / 15))
        soak.check()
    report.say(f"{len(soak.generator.commands)} commands and subcommands in COMMAND DOCS")
    report.say(", ".join(f"{count:,} {name}" for name, count in soak.counts.items()))
    report.figure("Connect and PING, excluding CPU wait", "", f"{soak.longest_ping_s:.2f} s")
    report.say(
        "slowest commands shortly before: " + (", ".join(soak.slowest_commands) or "none above 100 ms")
    )
    report.figure("RSS with `maxmemory 256mb`", "", f"{soak.peak_mb:.0f} MB")
    report.say(f"most objects of one interval that only the collector freed: {soak.cyclic:,}")
    emptied = soak.emptied_mb or [0.0]
    report.figure(
        "RSS after FLUSHALL",
        f"{statistics.median(emptied):.0f} MB",
        f"{max(emptied):.0f} MB",
    )
    report.say("used_memory after FLUSHALL, MB: " + " ".join(f"{value:.1f}" for value in soak.used_mb))
    for failure in soak.failures:
        report.say(f"FAILED: {failure}")
    report.say(f"failures: {len(soak.failures)}")
    report.close()
    sys.exit(1 if soak.failures else 0)


@contextlib.contextmanager
def running_servers(
    command: list[str], compression: str = "no", is_standalone: bool = False
) -> Iterator[Sequence[ServerProcess]]:
    """Run a master and its replica with the Pod profile, or one standalone server."""
    if is_standalone:
        words = ("--bind", "127.0.0.1", *STANDALONE_MEMORY, "--value-compression", compression)
        with ServerProcess(command, words) as server:
            yield [server]
        return
    memory, config = {"evictionPolicy": "allkeys-lru"}, {"value-compression": compression}
    with running_shard(
        pod_profile("replicated", command, LIMIT_BYTES, memory=memory, config=config)
    ) as shard:
        yield shard.members


class CommandGenerator:
    """A seeded source of random commands and malformed packets."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        # Each command's name and subcommand, with the tokens from its documentation.
        self.commands: list[tuple[list[bytes], list[bytes]]] = []
        self.templates = [line.split() for line in TEMPLATES.replace("\n", "|").split("|") if line]

    def learn(self, docs: list[Any]) -> None:
        """Add the commands from a RESP2 reply to COMMAND DOCS, which alternates names and maps."""
        for name, entry in zip(docs[::2], docs[1::2], strict=True):
            words = name.split(b"|")
            if words[0] not in EXCLUDED and name not in EXCLUDED:
                self.commands.append((words, tokens_of(entry)))

    def value(self) -> bytes:
        """Return a random value, which is usually short."""
        kind = self.rng.randrange(20)
        if kind < 12:
            return b"v%d" % self.rng.randrange(200)
        if kind < 17:
            return self.rng.choice(NUMBERS)
        return self.rng.randbytes(self.rng.choice([0, 3, 70, 300, 20_000]))

    def key(self, kind: str) -> bytes:
        """Return a random key whose first letter stands for its type. One key in twenty has a random type."""
        letter = kind if self.rng.random() < 0.95 else self.rng.choice("klhszxpbon")
        return b"%b:%d" % (letter.encode(), self.rng.randrange(60))

    def call(self) -> list[bytes]:
        """Return a random command with its arguments."""
        if self.rng.random() < 0.5 or not self.commands:
            return [self.fill(word) for word in self.rng.choice(self.templates)]
        words, tokens = self.rng.choice(self.commands)
        call = list(words)
        for _ in range(self.rng.choice([0, 1, 1, 2, 2, 3, 4, 6])):
            kind = self.rng.randrange(10)
            if kind < 5:
                call.append(self.key(self.rng.choice("klhszxpbon")))
            elif kind < 7 and tokens:
                call.append(self.rng.choice(tokens))
            else:
                call.append(self.value())
        return call

    def fill(self, word: str) -> bytes:
        """Replace a template's placeholder with a random argument."""
        if word == "v":
            return self.value()
        if word == "i":
            return self.rng.choice(NUMBERS[:9])
        if word in "klhszxpbon":
            return self.key(word)
        return CHANNEL if word == "ch" else word.encode()

    def noise(self) -> bytes:
        """Return a malformed packet."""
        packet = bytearray(encode_command(self.call()))
        kind = self.rng.randrange(6)
        if kind == 0:
            return self.rng.randbytes(self.rng.randrange(1, 4000))
        if kind == 1:
            return bytes(packet[: self.rng.randrange(len(packet))])
        if kind == 2:
            for _ in range(self.rng.randrange(1, 5)):
                packet[self.rng.randrange(len(packet))] = self.rng.randrange(256)
            return bytes(packet)
        if kind == 3:
            return b"*%d\r\n$%d\r\n" % (
                self.rng.choice([-1, 0, 1 << 20, 1 << 40]),
                self.rng.randrange(1 << 33),
            )
        if kind == 4:
            return b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1048576\r\n" + bytes(self.rng.randrange(1 << 20))
        return b"x" * self.rng.randrange(1 << 17)


def tokens_of(entry: Any) -> list[bytes]:
    """Collect all tokens in the documentation of a command."""
    found: list[bytes] = []
    if isinstance(entry, list):
        for place, item in enumerate(entry):
            if item == b"token" and place + 1 < len(entry) and isinstance(entry[place + 1], bytes):
                found.append(entry[place + 1])
            found += tokens_of(item)
    return found


class Soak:
    """One run: the clients, the observer and their results."""

    def __init__(self, servers: Sequence[ServerProcess], generator: CommandGenerator, until_s: float) -> None:
        self.servers = servers
        self.process = servers[0].process
        self.port = servers[0].port
        self.login = [b"AUTH", servers[0].profile.password.encode()] if isinstance(servers[0], Member) else []
        self.generator = generator
        self.rng = random.Random(generator.rng.random())
        self.until_s = until_s
        self.counts = {"commands": 0, "errors": 0, "vanished": 0, "malformed": 0, "hoards": 0, "closed": 0}
        self.longest_ping_s = 0.0
        self.slowest_commands: list[str] = []
        self.peak_mb = 0.0
        self.stalled_s = 0.0
        self.cyclic = 0
        # Clients pause during a memory sample, so that the buffers of slow readers do not count as a leak.
        self.is_paused = False
        self.active_clients = 0
        self.emptied_mb: list[float] = []
        self.used_mb: list[float] = []
        self.failures: list[str] = []

    def is_running(self) -> bool:
        """Return whether time remains and no check has failed."""
        return time.monotonic() < self.until_s and not self.failures

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, limit=1 << 20)
        if self.login:
            writer.write(encode_command(self.login))
            if (replies := await self.read(reader, ReplyDecoder(), 1, ANSWER_S_MAX)) != [OK]:
                writer.close()
                raise ConnectionError(f"AUTH failed: {replies}")
        return reader, writer

    async def ask(self, *words: bytes) -> Any:
        """Run one command on a new connection."""
        reader, writer = await self.connect()
        writer.write(encode_command(list(words)))
        replies = await self.read(reader, ReplyDecoder(), 1, ANSWER_S_MAX)
        writer.close()
        if not replies:
            raise ConnectionError(f"no reply to {words[0].decode()}")
        return replies[0]

    async def read(
        self, reader: asyncio.StreamReader, decoder: ReplyDecoder, count: int, seconds: float
    ) -> list[Any]:
        """Read until `count` replies have arrived, the timeout expires, or the server closes."""
        found: list[Any] = []
        deadline_s = time.monotonic() + seconds - self.descheduled_s()
        while len(found) < count and (left_s := deadline_s + self.descheduled_s() - time.monotonic()) > 0:
            try:
                data = await asyncio.wait_for(reader.read(1 << 16), left_s)
            except TimeoutError:
                continue  # The loop extends the deadline if this process was stalled.
            except OSError:
                break
            if not data:
                self.counts["closed"] += 1
                break
            decoder.feed(data)
            while (reply := decoder.next()) is not NEED_MORE:
                found.append(reply)
        return found

    async def repeat(self, work: Any) -> None:
        """Repeat one client behavior until the run ends. Disconnects are expected."""
        while self.is_running():
            if self.is_paused:
                await asyncio.sleep(0.05)
                continue
            self.active_clients += 1
            try:
                await work()
            except OSError:
                await asyncio.sleep(0.01)
            except ProtocolError as error:
                self.failures.append(f"invalid RESP in a reply: {error.text!r}")
            finally:
                self.active_clients -= 1

    async def send_commands(self) -> None:
        """Send pipelines of random commands on one connection, and sometimes reset the connection."""
        reader, writer = await self.connect()
        decoder = ReplyDecoder()
        decoder.line_bytes_max = MONITORED_BYTES_MAX
        for _ in range(self.rng.randrange(1, 40)):
            calls = [self.generator.call() for _ in range(self.rng.choice([1, 1, 5, 16, 50]))]
            # RESET ends the authentication.
            for at in reversed(range(len(calls))):
                if self.login and calls[at][0].upper() == b"RESET":
                    calls.insert(at + 1, self.login)
            writer.write(b"".join(encode_command(call) for call in calls))
            self.counts["commands"] += len(calls)
            if self.rng.random() < 0.05:
                self.reset_connection(writer)
                return
            replies = await self.read(reader, decoder, len(calls), REPLY_S_MAX)
            self.counts["errors"] += sum(type(reply).__name__ == "ErrorReply" for reply in replies)
            if len(replies) < len(calls) or not self.is_running() or self.is_paused:
                break
        writer.close()

    def reset_connection(self, writer: asyncio.StreamWriter) -> None:
        """Close the connection with a TCP reset, as the kernel does for a killed client."""
        self.counts["vanished"] += 1
        raw = writer.get_extra_info("socket")
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        writer.transport.abort()

    async def send_malformed(self) -> None:
        """Send malformed packets, and read any reply."""
        reader, writer = await self.connect()
        for _ in range(self.rng.randrange(1, 4)):
            writer.write(self.generator.noise())
            self.counts["malformed"] += 1
        # A mutated packet can be a command whose reply is not plain RESP.
        with contextlib.suppress(ProtocolError):
            await self.read(reader, ReplyDecoder(), 1, 0.05)
        self.reset_connection(writer)

    async def stop_reading(self) -> None:
        """Request a lot of output and never read it."""
        reader, writer = await self.connect()
        self.counts["hoards"] += 1
        if self.rng.random() < 0.5:
            big = bytes(200_000)
            writer.write(encode_command([b"SET", b"k:big", big]) + encode_command([b"GET", b"k:big"]) * 2000)
        else:
            writer.write(encode_command([b"SUBSCRIBE", CHANNEL]))
            _, flood = await self.connect()
            flood.write(encode_command([b"PUBLISH", CHANNEL, bytes(500_000)]) * 100)
            await asyncio.sleep(self.rng.random())
            flood.close()
        reader._transport.pause_reading()  # type: ignore[attr-defined]
        await asyncio.sleep(2 * self.rng.random())
        self.reset_connection(writer)

    def descheduled_s(self) -> float:
        """Return how long this process and the server were kept off the CPU. Timeouts exclude this time."""
        waited_ns = sum(
            int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) for pid in ("self", self.process.pid)
        )
        return self.stalled_s + waited_ns / 1e9

    async def track_stalls(self) -> None:
        """Add up the time during which this process was stopped, which schedstat does not count."""
        while self.is_running():
            began_s = time.monotonic() - self.descheduled_s()
            await asyncio.sleep(TICK_S)
            self.peak_mb = max(self.peak_mb, self.rss_mb())
            late_s = time.monotonic() - self.descheduled_s() - began_s - TICK_S
            self.stalled_s += late_s if late_s > STALL_S_MIN else 0.0

    async def observe(self, interval_s: float) -> None:
        """Send PING every second, and sample memory at each interval."""
        emptied_s = time.monotonic()
        while self.is_running():
            began_s = time.monotonic() - self.descheduled_s()
            try:
                await self.ask(b"PING")
                ping_s = time.monotonic() - self.descheduled_s() - began_s
                if ping_s > self.longest_ping_s:
                    self.longest_ping_s = ping_s
                    self.slowest_commands = await self.slow_commands()
                if time.monotonic() - emptied_s > interval_s:
                    await self.sample_memory()
                    emptied_s = time.monotonic()
            except OSError as error:
                self.failures.append(f"the server does not answer: {error!r}")
            if self.process.poll() is not None:
                self.failures.append(f"the server exited with code {self.process.returncode}")
            await asyncio.sleep(1)

    async def slow_commands(self) -> list[str]:
        """Return the slowest recent commands that took at least 0.1 s, with their durations."""
        entries = await self.ask(b"SLOWLOG", b"GET", b"20")
        entries.sort(key=lambda entry: entry[2], reverse=True)
        return [f"{entry[2] // 1000} ms {b' '.join(entry[3])[:60]!r}" for entry in entries[:5]]

    async def sample_memory(self) -> None:
        """Pause the clients, flush the server, and record its memory usage."""
        self.is_paused = True
        until_s = time.monotonic() + DRAIN_S_MAX
        while self.active_clients and time.monotonic() < until_s:
            await asyncio.sleep(0.05)
        for words in (
            [b"FLUSHALL", b"SYNC"],
            [b"SCRIPT", b"FLUSH", b"SYNC"],
            [b"FUNCTION", b"FLUSH", b"SYNC"],
        ):
            await self.ask(*words)
        await asyncio.sleep(SETTLE_S)
        blocks = await self.allocated_blocks()
        await self.ask(b"MEMORY", b"PURGE")
        self.cyclic = max(self.cyclic, blocks - await self.allocated_blocks())
        self.emptied_mb.append(self.rss_mb())
        self.used_mb.append(await self.used_memory_mb())
        self.is_paused = False

    async def run(self, interval_s: float) -> None:
        """Run all clients until the time is over."""
        configured = await self.ask(b"CONFIG", b"SET", *DIRECTIVES)
        assert configured == OK, configured
        self.generator.learn(await self.ask(b"COMMAND", b"DOCS"))
        work = (
            [self.send_commands] * COMMAND_CLIENTS
            + [self.send_malformed] * MALFORMED_CLIENTS
            + [self.stop_reading] * SLOW_READERS
        )
        await asyncio.gather(
            self.observe(interval_s), self.track_stalls(), *(self.repeat(one) for one in work)
        )
        if not self.failures:
            await self.sample_memory()
            if self.cyclic > CYCLIC_MAX:
                self.failures.append(
                    f"{self.cyclic:,} objects of one interval were freed by the collector only"
                )

    def rss_mb(self) -> float:
        """Return the server's RSS."""
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.partition("VmRSS:")[2].split()[0]) * 1024 / 1e6

    async def used_memory_mb(self) -> float:
        """Return used_memory from INFO."""
        return int((await self.ask(b"INFO", b"memory")).split(b"used_memory:")[1].split()[0]) / 1e6

    async def allocated_blocks(self) -> int:
        """Return the number of blocks that the server's Python allocator holds."""
        return int((await self.ask(b"MEMORY", b"MALLOC-STATS")).split(b"allocated blocks: ")[1].split()[0])

    def check(self) -> None:
        """Check the servers, their logs and the memory samples, and add to `failures`."""
        self.failures += filter(None, (one.fault() for one in self.servers if isinstance(one, Member)))
        log = "".join(server.log() for server in self.servers)
        for mark in ("Traceback", "Internal error"):
            if mark in log:
                place = log.index(mark)
                self.failures.append(f"in the log: {log[max(0, place - 200) : place + 1500]}")
                break
        if len(self.emptied_mb) >= SAMPLES_MIN:
            third = len(self.emptied_mb) // 3
            first = statistics.median(self.emptied_mb[:third])
            last = statistics.median(self.emptied_mb[-third:])
            if last > first * GROWTH_MAX:
                self.failures.append(f"RSS after FLUSHALL grew from {first:.0f} MB to {last:.0f} MB")
