"""A node without a process, for the server's unit tests.

`Harness` drives one Node as the runtime does, with a fake clock, a fake disk and in-memory clients. Nothing
sleeps or listens. For real processes, use `testbed.processes`.
"""

from __future__ import annotations

from random import Random

from redoubt.command_table.declare import all_rows
from redoubt.config.config import Config
from redoubt.interfaces import (
    LISTEN_CLIENT,
    AppendFile,
    Close,
    CloseFile,
    CloseListener,
    Dial,
    Effect,
    Exit,
    FindFiles,
    ForkSave,
    Link,
    LinkFile,
    OpenListener,
    ReadFile,
    RemoveFile,
    RunInThread,
    SaveFile,
    SyncFile,
    WriteFile,
)
from redoubt.node import Node
from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import Reply, encode_command
from redoubt.state.server import Session
from testbed.processes import as_bytes

START_MS = 1_700_000_000_000
# Files are read in pieces, as in the runtime; these end in the middle of whatever the files hold.
READ_BYTES = 1000


class Harness:
    """One node, its clock, its disk and its clients."""

    def __init__(
        self, *words: str, files: dict[str, bytes] | None = None, seed: int = 1, start_ms: int = 0
    ) -> None:
        """words: directives as on the command line, `--name value ...`."""
        self.now_ms = start_ms or START_MS
        self.files: dict[str, bytes] = {} if files is None else files
        self.pieces: dict[str, bytes] = {}
        self.listening: set[int] = set()
        self.dials: list[Dial] = []
        self.exit_code: int | None = None
        self.disk_error = ""  # when set, every write fails with this text
        config = Config()
        for name, *values in split_directives(["--dir", "/data", "--save", "", *words]):
            config.assign([(name, values)], is_start=True)
        for row in all_rows():  # The rows are global, so sampling would depend on the earlier tests.
            row.first_calls_left = 0
        self.node = Node(config, Random(seed), self.now_ms)
        self.node.start(self.files.get(config.cluster_config_file, b""), self.now_ms)
        self.turn()

    def connect(self, peer: str = "127.0.0.1:50000", kind: int = LISTEN_CLIENT) -> Client:
        """Open a client connection; kind: the listener that it comes to."""
        link = self.node.accepted(kind, peer, "127.0.0.1:6379", self.now_ms)
        client = Client(self, link)
        link.handle = client
        self.turn()
        return client

    def advance(self, duration_ms: int) -> None:
        """Let time pass, with every tick that the node asks for."""
        end_ms = self.now_ms + duration_ms
        while self.now_ms < end_ms and self.exit_code is None:
            self.now_ms = min(max(self.node.next_tick_ms(), self.now_ms + 1), end_ms)
            self.node.tick(self.now_ms)
            self.turn()

    def turn(self) -> None:
        """End loop turns as the runtime does, until nothing is left to do."""
        while True:
            while effects := self.node.take_effects():
                for effect in effects:
                    self.fulfil(effect)
            self.node.state.replication.before_flush(self.now_ms)
            self.flush_log()
            if self.node.state.cluster is not None:
                self.node.state.cluster.hold_late_replies(self.now_ms)
            for lane in self.node.state.dirty_lanes:
                links, lane[:] = list(lane), []
                for link in links:
                    self.flush(link)
            if not self.node.wants_turn():
                return

    def flush_log(self) -> None:
        """Write what the append-only file has for this turn, before any reply leaves."""
        state = self.node.state
        if state.log.is_dirty:
            state.log.flush(self.now_ms)
            while state.effects:
                effects, state.effects = state.effects, []
                for effect in effects:
                    self.fulfil(effect)

    def flush(self, link: Link) -> None:
        link.is_dirty = False
        client = link.handle
        data = b"".join(link.out)
        link.out.clear()
        if isinstance(client, Client):
            client.take(data)
            if link.closes_after_flush and not link.is_closed:
                self.end(client)

    def end(self, client: Client) -> None:
        client.is_closed = True
        self.node.closed(client.link, self.now_ms)

    def fulfil(self, effect: Effect) -> None:
        if isinstance(effect, SaveFile):
            if not self.disk_error:
                self.files[effect.path] = b"".join(effect.chunks)
            effect.job.done(self.disk_error, self.now_ms)
        elif isinstance(effect, WriteFile):
            self.pieces[effect.path] = self.pieces.get(effect.path, b"") + b"".join(effect.chunks)
            if self.disk_error:
                self.pieces.pop(effect.path)
                effect.job.done(self.disk_error, self.now_ms)
            elif effect.is_last:
                self.files[effect.path] = self.pieces.pop(effect.path)
                effect.job.done("", self.now_ms)
        elif isinstance(effect, ForkSave):
            if not self.disk_error:
                self.files[effect.path] = b"".join(effect.job.chunks())
            effect.job.done(self.disk_error, self.now_ms)
        elif isinstance(effect, AppendFile):
            if not self.disk_error:
                self.files[effect.path] = b"".join(
                    (self.files.get(effect.path, b"")[: effect.at], *effect.chunks)
                )
            effect.job.done(self.disk_error, self.now_ms)
        elif isinstance(effect, (SyncFile, CloseFile)):
            effect.job.done(self.disk_error, self.now_ms)
        elif isinstance(effect, ReadFile):
            data = self.files.get(effect.path)
            effect.job.began(len(data or b""))
            for at in range(0, len(data or b""), READ_BYTES):
                effect.job.chunk((data or b"")[at : at + READ_BYTES], self.now_ms)
            effect.job.done("" if data is not None else "No such file or directory", self.now_ms)
        elif isinstance(effect, LinkFile):
            if effect.path in self.files and not self.disk_error:
                self.files.setdefault(effect.link_path, self.files[effect.path])
            effect.job.done(self.disk_error, self.now_ms)
        elif isinstance(effect, FindFiles):
            start = f"{effect.directory}/{effect.prefix}"
            for path in sorted(path for path in self.files if path.startswith(start)):
                effect.job.chunk(path.rpartition("/")[2].encode(), self.now_ms)
            effect.job.done("", self.now_ms)
        elif isinstance(effect, RemoveFile):
            self.pieces.pop(effect.path, None)
            if not effect.is_temporary:
                self.files.pop(effect.path, None)
        elif isinstance(effect, Close):
            if isinstance(effect.link.handle, Client) and not effect.link.handle.is_closed:
                self.end(effect.link.handle)
        elif isinstance(effect, Dial):
            self.dials.append(effect)
        elif isinstance(effect, RunInThread):
            effect.job.run()
            effect.job.done("", self.now_ms)
        elif isinstance(effect, OpenListener):
            self.listening.add(effect.kind)
        elif isinstance(effect, CloseListener):
            self.listening.discard(effect.kind)
        else:
            assert isinstance(effect, Exit)
            self.exit_code = effect.code


class Client:
    """A client of a Harness; `reads` says whether it takes what is sent, or lets it pile up."""

    def __init__(self, harness: Harness, link: Link) -> None:
        self.harness = harness
        self.link = link
        self.received = b""
        self.decoder = ReplyDecoder()
        self.reads = True
        self.is_closed = False

    @property
    def session(self) -> Session:
        """The server's side of this client."""
        assert isinstance(self.link, Session)
        return self.link

    def take(self, data: bytes) -> None:
        if self.reads:
            self.received += data
            self.decoder.feed(data)
        else:
            self.link.unsent_bytes += len(data)
            self.harness.node.output_stalled(self.link, self.harness.now_ms)

    def read_again(self) -> None:
        """Take everything that has piled up (its content is lost) and go on reading."""
        self.reads = True
        self.link.unsent_bytes = 0
        self.harness.node.drained(self.link, self.harness.now_ms)
        self.harness.turn()

    def send(self, data: bytes) -> bytes:
        """Send bytes; return what came back in the same loop turn."""
        before = len(self.received)
        self.harness.node.received(self.link, data, self.harness.now_ms)
        self.harness.turn()
        return self.received[before:]

    def close(self) -> None:
        """End the connection from the client's side."""
        self.harness.end(self)
        self.harness.turn()

    def ask(self, *words: bytes | str | int) -> Reply:
        """Run one command and return its reply; asserts that there is exactly one."""
        self.replies()
        self.send(encode_command([as_bytes(word) for word in words]))
        replies = self.replies()
        assert len(replies) == 1, replies
        return replies[0]

    def pipeline(self, *lines: str) -> list[Reply]:
        """Send commands in one piece, each a line of words; return the replies that have come back."""
        self.replies()
        self.send(b"".join([encode_command(line.encode().split()) for line in lines]))
        return self.replies()

    def info(self, section: str) -> dict[str, str]:
        """Return the fields of a section of INFO."""
        text = self.ask("INFO", section)
        assert isinstance(text, bytes)
        return dict(line.split(":", 1) for line in text.decode().splitlines() if ":" in line)

    def replies(self) -> list[Reply]:
        """Return the replies that have arrived and were not yet taken."""
        replies: list[Reply] = []
        while not isinstance(reply := self.decoder.next(), NeedMore):
            replies.append(reply)
        return replies


def split_directives(words: list[str]) -> list[list[str]]:
    """Group `--name value ...` words by directive."""
    groups: list[list[str]] = []
    for word in words:
        if word.startswith("--"):
            groups.append([word[2:]])
        else:
            groups[-1].append(word)
    return groups
