"""The seeded workload: random atomic writes, applied to the servers and to the model.

A write consists of steps on distinct keys with one hash tag. It is sent as a plain command, a transaction,
a script or a function call. The model never guesses whether a short TTL passed before the server ran a write:
the write begins with probes (EXISTS, HEXISTS), and the model only checks that their replies are possible.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from redoubt.resp.replies import ErrorReply
from tests.recovery import indexes
from tests.recovery.data_types import DATA_TYPES, Command
from tests.recovery.deployment import EMPTIED_TAGS, TAGS, Deployment, slot_of
from tests.recovery.draw import Draw
from tests.recovery.model import LIBRARIES, Entry, Key, Model, Violation, Write

SHORT_TTL_MS = (150, 4000)
LONG_TTL_MS = 86_400_000
# A server reads its clock once in an event-loop iteration, possibly before a request was sent.
CLOCK_SLACK_MS = 2000
PAUSE_MS_MAX = 60
NAMES_PER_TYPE = 2
# These commands replace their destination, which removes its TTL.
STORE_COMMANDS = ("BITOP", "ZUNIONSTORE", "GEOSEARCHSTORE")

# Runs the commands in ARGV, each preceded by its number of words.
RUNNER = """
local replies, at = {}, 1
while at <= #ARGV do
  local last = at + tonumber(ARGV[at])
  replies[#replies + 1] = redis.call(unpack(ARGV, at + 1, last))
  at = last + 1
end
return replies
"""
RUNNER_LIBRARY = f"#!lua name=runner\nredis.register_function('run', function(KEYS, ARGV) {RUNNER} end)"

View = dict[Key, Entry | None]


@dataclass(frozen=True, slots=True)
class Step:
    """Commands in the database of the first key, and their effect on a view of the keys."""

    keys: list[Key]
    commands: list[Command]
    apply: Callable[[View, list[Any]], None]


class Workload:
    """One client that writes synchronously, so the order of its writes is known."""

    def __init__(self, random: Random, deployment: Deployment, model: Model) -> None:
        self.random = random
        self.deployment = deployment
        self.machine = deployment.machine
        self.model = model
        self.database = 0
        self.is_staying = False
        # A library is loaded shard by shard, so a scenario turns this off if a shard may refuse writes.
        self.changes_libraries = True

    def populate(self) -> None:
        """Load the runner library and write bulk keys, one large value of every type and random keys."""
        self._change_library(b"runner", RUNNER_LIBRARY.encode())
        self._toggle_index(indexes.NAMES[0])
        for tag in TAGS:
            keys = [(0, b"{%s}bulk:%d" % (tag, n)) for n in range(self.machine.bulk_keys // len(TAGS))]
            size = self.machine.bulk_value_bytes
            self._send([self._assign(key, self.random.choice([0, self._ttl_ms(0)]), size) for key in keys])
        for family in self.random.sample(sorted(DATA_TYPES), 3):
            self._send([self._mutate(self._key(self.random.choice(TAGS), family), is_large=True)])
        for _ in range(80):
            self.write()

    def step(self) -> None:
        """Write once and pause."""
        self.write()
        self.machine.sleep(self.random.randrange(PAUSE_MS_MAX))

    def run(self, duration_ms: int) -> None:
        end_ms = self.machine.now_ms() + duration_ms
        while self.machine.now_ms() < end_ms:
            self.step()

    def until(self, condition: Callable[[], object], what: str) -> None:
        """Keep writing until the condition holds."""
        self.machine.until(condition, what, self.step)

    def write(self) -> None:
        """Send one random write. The database changes rarely, so the replication stream has few SELECTs."""
        random = self.random
        if random.random() < 0.04 and not self.is_staying:
            self.database = random.randrange(self.deployment.databases)
        chance = random.random()
        if chance < 0.01 and self.changes_libraries:
            name = random.choice([b"first", b"second"])
            code = b"#!lua name=%s\nredis.register_function('%s', function() return %d end)"
            is_deleted = (LIBRARIES, name) in self.model.data and random.random() < 0.3
            self._change_library(name, None if is_deleted else code % (name, name, random.getrandbits(30)))
        elif chance > 0.99 and self.changes_libraries and not self.is_staying:
            self._toggle_index(indexes.NAMES[1])
        elif 0.01 <= chance < 0.015 and self.deployment.is_cluster_mode and not self.is_staying:
            self.flush_slot(random.choice(EMPTIED_TAGS))
        elif chance < 0.015 and not self.deployment.is_cluster_mode and not self.is_staying:
            self._change_databases()
        else:
            tag = random.choice(TAGS)
            steps: list[Step] = []
            for _ in range(random.choice([1, 1, 1, 2, 4])):
                step = self._step(tag)
                if not any(key in other.keys for other in steps for key in step.keys):
                    steps.append(step)
            self._send(steps)

    @contextmanager
    def staying_in(self, database: int) -> Iterator[None]:
        """Select one database for all writes of the block."""
        self.database, self.is_staying = database, True
        yield
        self.is_staying = False

    def open_sessions(self, ttl_ms: int) -> list[Key]:
        """Write keys and hash fields with a short TTL, which `extend_sessions` extends."""
        keys = []
        for tag in TAGS[::2]:
            string, fields = (self.database, b"{%s}session" % tag), self._key(tag, "hash")
            self._send([self._assign(string, self.machine.now_ms() + ttl_ms), self._mutate(fields)])
            self._send([self._expire_fields(fields, self.machine.now_ms() + ttl_ms)])
            keys += [string, fields]
        return keys

    def extend_sessions(self, keys: list[Key]) -> None:
        for string, fields in zip(keys[::2], keys[1::2], strict=True):
            ttl_ms = self.random.choice([0, self._ttl_ms(0)])
            self._send([self._expire(string, ttl_ms), self._expire_fields(fields, ttl_ms)])

    def lengthen_log(self) -> None:
        """Log many commands on a few keys: the AOF then loads slowly, but a comparison stays quick."""
        count = self.machine.bulk_commands // len(TAGS[::2])
        for tag in TAGS[::2]:
            key = (self.database, b"{%s}hits" % tag)
            script = "for i = 1, ARGV[1] do redis.call('INCR', KEYS[1]) end"

            def apply(view: View, _: list[Any], key: Key = key) -> None:
                old = view[key] or Entry("string", b"0")
                view[key] = replace(old, value=b"%d" % (int(old.value) + count))

            self._send([Step([key], [("EVAL", script, 1, key[1], count)], apply)], may_script=False)

    def flush_slot(self, tag: bytes) -> None:
        """Run CLUSTER FLUSHSLOT, which may happen during a slot migration."""
        way = self.random.choice([(), ("SYNC",), ("ASYNC",)])
        # CLUSTER FLUSHSLOT has no key. EXISTS redirects the transaction to the slot's owner.
        self._empty_slot(tag, [("EXISTS", b"{%s}" % tag), ("CLUSTER", "FLUSHSLOT", slot_of(tag), *way)])

    def trim_slot(self, tag: bytes) -> None:
        """Run TRIMSLOTS, which accepts only slots that the master does not serve."""
        slot = slot_of(tag)
        trim = ("TRIMSLOTS", "RANGES", 1, slot, slot)
        commands: list[Command] = [("CLUSTER", "DELSLOTS", slot), trim, ("CLUSTER", "ADDSLOTS", slot)]
        # A master protects an imported slot until a majority has heard its claim.
        refusal = b"ERR the slot %d is served by this node" % slot
        self.machine.until(lambda: self._empty_slot(tag, commands, refusal), f"slot {slot} is trimmed")

    # Steps.

    def _key(self, tag: bytes, family: str) -> Key:
        return self.database, b"{%s}%s:%d" % (tag, family.encode(), self.random.randrange(NAMES_PER_TYPE))

    def _ttl_ms(self, short_share: float = 0.6) -> int:
        is_short = self.random.random() < short_share
        span_ms = self.random.randint(*SHORT_TTL_MS)
        return self.machine.now_ms() + span_ms + (0 if is_short else LONG_TTL_MS)

    def _step(self, tag: bytes) -> Step:
        random = self.random
        chance = random.random()
        prefix = b"{%s}" % tag
        existing = [
            key
            for key in self.model.data
            if key[0] == self.database and key[1].startswith(prefix) and _family(key) in DATA_TYPES
        ]
        if chance < 0.35 or not existing:
            return self._mutate(self._key(tag, random.choice([*DATA_TYPES, "hash", "stream"])))
        key = random.choice(existing)
        volatile = [one for one in existing if self._may_expire(one)]
        if chance < 0.5 and volatile:
            key = random.choice(volatile)
        elif chance < 0.72:
            return self._mutate(key, is_large=random.random() < 0.01)
        if chance < 0.88:
            ttl_ms = 0 if random.random() < 0.2 else self._ttl_ms()
            is_for_fields = _family(key) == "hash" and random.random() < 0.7
            return self._expire_fields(key, ttl_ms) if is_for_fields else self._expire(key, ttl_ms)
        if chance < 0.93:
            return self._assign(self._key(tag, "string"), random.choice([0, self._ttl_ms()]))
        if chance < 0.96:
            return Step(
                [key], [(random.choice(["DEL", "UNLINK"]), key[1])], lambda view, _: view.update({key: None})
            )
        return self._copy(key, self._key(tag, _family(key))[1])

    def _mutate(self, key: Key, is_large: bool = False) -> Step:
        data_type = DATA_TYPES[_family(key)]
        known = self._known(key)
        operation = self.random.choice(data_type.operations[: 1 if is_large or known is None else None])
        value = None if known is None or self._may_expire(key) else known.value
        commands, compute = operation(Draw(self.random, key[1], value, is_large))

        def apply(view: View, replies: list[Any]) -> None:
            old = view[key] or Entry(data_type.type, data_type.empty)
            new = compute(old.value, replies)
            # HSET and HDEL both remove the TTL of a field that they name. HSETEX has KEEPTTL.
            named = () if commands[0][0] == "HSETEX" else commands[0][2::2]
            ttls = tuple(pair for pair in old.field_expires_ms if pair[0] not in named)
            view[key] = None if new is None else replace(old, value=new, field_expires_ms=ttls)

        def apply_store(view: View, replies: list[Any]) -> None:
            apply(view, replies)
            stored = view[key]
            view[key] = None if stored is None else replace(stored, expires_ms=0)

        return Step([key], commands, apply_store if commands[0][0] in STORE_COMMANDS else apply)

    def _assign(self, key: Key, ttl_ms: int, size_max: int = 60) -> Step:
        entry = Entry("string", self.random.randbytes(self.random.randrange(size_max)), ttl_ms)
        command = ("SET", key[1], entry.value, *(("PXAT", ttl_ms) if ttl_ms else ()))
        return Step([key], [command], lambda view, _: view.update({key: entry}))

    def _expire(self, key: Key, ttl_ms: int) -> Step:
        """Set or remove a TTL. The server turns a relative TTL into an absolute one, so read that back."""
        commands: list[Command] = [("PEXPIREAT", key[1], ttl_ms) if ttl_ms else ("PERSIST", key[1])]
        if ttl_ms and self.random.random() < 0.4:
            span_ms = max(ttl_ms - self.machine.now_ms(), SHORT_TTL_MS[0])
            commands = [("PEXPIRE", key[1], span_ms), ("PEXPIRETIME", key[1])]

        def apply(view: View, replies: list[Any]) -> None:
            if (old := view[key]) is not None:
                view[key] = replace(old, expires_ms=replies[1] if len(replies) == 2 else ttl_ms)

        return Step([key], commands, apply)

    def _expire_fields(self, key: Key, ttl_ms: int) -> Step:
        known = self.model.data.get(key)
        candidates = [*dict(known.field_expires_ms), *known.value] if known else [b"0"]
        fields = list(dict.fromkeys(candidates))[: self.random.randint(1, 3)]
        head = ("HPEXPIREAT", key[1], ttl_ms) if ttl_ms else ("HPERSIST", key[1])

        def apply(view: View, _: list[Any]) -> None:
            if (old := view[key]) is not None:
                ttls = dict(old.field_expires_ms) | {field: ttl_ms for field in fields if field in old.value}
                view[key] = replace(old, field_expires_ms=tuple(sorted(p for p in ttls.items() if p[1])))

        return Step([key], [(*head, "FIELDS", len(fields), *fields)], apply)

    def _copy(self, source: Key, name: bytes) -> Step:
        """Rename a key, or copy it to another name or database."""
        target = (self.random.randrange(self.deployment.databases), name)
        if target == source:
            return self._mutate(source)
        is_renamed = target[0] == source[0] and self._known(source) and not self._may_expire(source)
        elsewhere = ("DB", target[0]) if target[0] != source[0] or name.endswith(b"1") else ()

        def apply(view: View, _: list[Any]) -> None:
            if view[source] is not None:
                view[target] = view[source]
                if is_renamed:
                    view[source] = None

        command = (
            ("RENAME", source[1], name) if is_renamed else ("COPY", source[1], name, *elsewhere, "REPLACE")
        )
        return Step([source, target], [command], apply)

    # Writes that are not about single keys.

    def _change_library(self, name: bytes, code: bytes | None) -> None:
        sent_ms = self.machine.now_ms()
        command = ("FUNCTION", "LOAD", "REPLACE", code) if code else ("FUNCTION", "DELETE", name)
        for master in self.deployment.masters():
            master.ask(*command)
        entry = Entry("library", code) if code else None
        self.model.record(Write(sent_ms, self.machine.now_ms(), {(LIBRARIES, name): entry}))

    def _toggle_index(self, name: bytes) -> None:
        """Drop an index if it exists, and create it otherwise."""
        field = self.random.choice(indexes.FIELDS)
        entry = None if (LIBRARIES, name) in self.model.data else Entry("index", field)
        command = indexes.creation(name, field) if entry else ("FT.DROPINDEX", name)
        sent_ms = self.machine.now_ms()
        self.deployment.execute(self.random.choice(TAGS), [("SELECT", 0), command])
        self.model.record(Write(sent_ms, self.machine.now_ms(), {(LIBRARIES, name): entry}))

    def _change_databases(self) -> None:
        """Swap two databases or flush one. Database 0 keeps the bulk keys."""
        one, other = self.random.sample(range(1, self.deployment.databases), 2)
        is_swap = self.random.random() < 0.7
        moved = {one: other, other: one} if is_swap else {one: one}
        old = {key: entry for key, entry in self.model.data.items() if key[0] in moved}
        changes: View = dict.fromkeys(old)
        if is_swap:
            changes |= {(moved[database], name): entry for (database, name), entry in old.items()}
        sent_ms = self.machine.now_ms()
        self.deployment.execute(
            TAGS[0], [("SELECT", one), ("SWAPDB", one, other) if is_swap else ("FLUSHDB",)]
        )
        self.model.record(Write(sent_ms, self.machine.now_ms(), changes))

    def _empty_slot(self, tag: bytes, commands: list[Command], refusal: bytes = b"TRYAGAIN") -> bool:
        """Send a transaction that deletes the keys of a tag in all databases. Return False if refused."""
        sent_ms = self.machine.now_ms()
        replies = self.deployment.execute(tag, [("MULTI",), *commands, ("EXEC",)])
        errors = [one.text for one in replies if isinstance(one, ErrorReply)]
        if not errors:
            changes: View = {key: None for key in self.model.data if key[1].startswith(b"{%s}" % tag)}
            self.model.record(Write(sent_ms, self.machine.now_ms(), changes))
        elif not errors[0].startswith(refusal):  # A slot that is changing its owner keeps its keys.
            raise Violation(f"The transaction {commands} failed with {errors}")
        return not errors

    # Sending.

    def _known(self, key: Key) -> Entry | None:
        """Return the entry without the parts that have certainly expired."""
        entry = self.model.data.get(key)
        return entry and entry.at(self.machine.now_ms() - CLOCK_SLACK_MS)

    def _may_expire(self, key: Key) -> bool:
        entry = self._known(key)
        return entry is not None and entry.at(self.machine.now_ms() + LONG_TTL_MS // 2) != entry

    def _probes(self, key: Key, entry: Entry) -> list[Step]:
        """Return the steps that find out which parts of an entry with a short TTL still exist."""
        horizon_ms = self.machine.now_ms() + LONG_TTL_MS // 2

        def probe(command: Command, remove: Callable[[Entry], Entry | None]) -> Step:
            def apply(view: View, replies: list[Any]) -> None:
                if (old := view[key]) is not None and not replies[0]:
                    view[key] = remove(old)
                    now_ms = self.machine.now_ms()
                    if (new := view[key]) != old and (new and new.at(now_ms)) != old.at(now_ms):
                        raise Violation(f"{command} answers 0 at {now_ms}, before the TTL of {old} passed")

            return Step([key], [command], apply)

        steps = [
            probe(("HEXISTS", key[1], field), lambda old, field=field: old.without_fields([field]))
            for field, ttl_ms in entry.field_expires_ms
            if ttl_ms < horizon_ms
        ]
        if 0 < entry.expires_ms < horizon_ms:
            steps.append(probe(("EXISTS", key[1]), lambda old: None))
        return steps

    def _send(self, steps: list[Step], may_script: bool = True) -> None:
        view = {key: self._known(key) for step in steps for key in step.keys}
        first_keys = [step.keys[0] for step in steps]
        steps = [
            one for key in first_keys if (entry := view[key]) for one in self._probes(key, entry)
        ] + steps
        commands = [command for step in steps for command in step.commands]
        database, name = first_keys[0]
        form = self.random.choice(["plain", "plain", "MULTI", "EVAL", "FCALL"] if may_script else ["plain"])
        if form in ("EVAL", "FCALL"):
            names = [key[1] for key in view]
            words = [word for command in commands for word in (len(command), *command)]
            request = [(form, RUNNER if form == "EVAL" else "run", len(names), *names, *words)]
        elif form == "MULTI" or len(commands) > 1:
            request = [("MULTI",), *commands, ("EXEC",)]
        else:
            request = commands
        sent_ms = self.machine.now_ms()
        reply = self.deployment.execute(name[1 : name.index(b"}")], [("SELECT", database), *request])
        acknowledged_ms = self.machine.now_ms()
        replies = [reply] if request is commands else reply
        if errors := [one for one in replies if isinstance(one, ErrorReply)]:
            raise Violation(f"The transaction {str(commands)[:500]} failed with {errors}")
        remaining = iter(replies)
        for step in steps:
            step.apply(view, [next(remaining) for _ in step.commands])
        self.model.record(Write(sent_ms, acknowledged_ms, view))


def _family(key: Key) -> str:
    """Return the row of the registry that a key's name stands for."""
    return key[1].partition(b"}")[2].partition(b":")[0].decode()
