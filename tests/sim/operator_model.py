"""The operator in the simulation: the real planner, observing and acting over the simulated network.

The real `plan` decides, and the real `command_of` builds the commands, so planner and servers are tested
together. Only the surrounding runtime is modelled:

- An observation is one round of REDOUBT STATUS and CLUSTER NODES with a deadline of one second.
- Actions run lane by lane, and a failed action ends its lane.
- A closed connection, a member's notification or a change in Kubernetes wakes the operator.
- The status is written by compare-and-set.

`stop` kills the operator at any point, even between two commands of a plan. A new leader with more Lease
transitions then takes over. The old leader may also keep running, to prove that its commands are refused.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from dataclasses import replace
from typing import Any, Final

from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import ErrorReply, Push, Reply, encode_command
from redoubt_operator.act.server_steps import close_slot, command_of, finish_slot, tolerated_errors
from redoubt_operator.model import actions as do
from redoubt_operator.model.actions import Action
from redoubt_operator.model.lanes import Lane, lane_of
from redoubt_operator.model.names import restore_pod_name
from redoubt_operator.model.observation import NOT_QUERIED, ClusterMeta, Member, Observation, Pod, Unknown
from redoubt_operator.model.sites import SiteSecrets
from redoubt_operator.observe import members, projection
from redoubt_operator.plan.planner import plan
from redoubt_operator.resource import directives
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.servers.connections import CommandRefused
from testbed.simulator.hosts import CLIENTS, End, Stream
from testbed.simulator.world import World
from tests.sim.kubernetes import Kubernetes
from tests.sim.server_steps import Pool

META: Final = ClusterMeta("default", "demo", "uid-demo", 1)
LOOK_DEADLINE_MS: Final = 1_000
OVERDUE_WAIT_MS: Final = 100
ORDER_DEADLINE_MS: Final = 3_000
HANDOVER_DEADLINE_MS: Final = 20_000
LOOK_AGAIN_MS_MAX: Final = 5_000
POLL_MS: Final = 5
QUERIED: Final[tuple[str, ...]] = ("synchronous-*", "append*", "site-*")

# A simulated coroutine, which yields the milliseconds to sleep.
Process = Generator[int, None, Any]


class Question:
    """One command from the operator, and its reply."""

    def __init__(self) -> None:
        self.reply: Reply | None = None
        self.has_reply = False


class Connection:
    """The operator's idle connection to one pod."""

    def __init__(self, world: World, end: End) -> None:
        self.world = world
        self.end = end
        self.decoder = ReplyDecoder()
        self.waiting: list[Question] = []

    def ask(self, words: list[str]) -> Question:
        question = Question()
        self.waiting.append(question)
        self.world.send(self.end, encode_command([word.encode() for word in words]))
        return question

    def introduce(self) -> None:
        """Claim the exemption from `user-limits`, and subscribe to notices."""
        self.waiting += [Question(), Question()]
        commands = [[b"REDOUBT", b"RESERVE"], [b"REDOUBT", b"NOTIFY"]]
        self.world.send(self.end, b"".join(map(encode_command, commands)))

    def read(self) -> int:
        """Match the replies to their commands, and return the number of push messages."""
        data, self.end.inbox = self.end.inbox, b""
        self.decoder.feed(data)
        pushes = 0
        while not isinstance(reply := self.decoder.next(), NeedMore):
            if isinstance(reply, Push):
                pushes += 1
                continue
            question = self.waiting.pop(0)
            question.reply, question.has_reply = reply, True
        return pushes


class OperatorModel:
    """One operator process, from its election to its end."""

    def __init__(self, world: World, kubernetes: Kubernetes, spec: ClusterSpec, lease: int) -> None:
        self.world = world
        self.kubernetes = kubernetes
        self.spec = spec
        self.lease = lease
        self.meta = META
        self.address = CLIENTS
        self.has_api = True
        self.can_write_status = True
        self.is_stopped = False
        self.reads_migrations = False
        self.queried = QUERIED  # The other directives count as applied.
        self.resync_ms = LOOK_AGAIN_MS_MAX
        self._pause_ms = 0
        self.is_late = False  # It performs a plan from before its pause.
        self.paused_ms = 0  # When it made that plan.
        self.reconciles = 0
        # The shortest time between two reconciles, and how often an idle operator looks for changes.
        self.queue_ms, self.idle_poll_ms = 10, POLL_MS
        self._silent_since_s: dict[str, float] = {}
        self.refusals: list[tuple[Action, bytes]] = []
        self.done: list[Action] = []
        # Called before each command is sent.
        self.ordered: Callable[[Action], None] = lambda action: None
        self._connections: dict[str, Connection] = {}
        self._ended_links = 0
        self._notices = 0
        self._overdue: set[str] = set()  # The uids of the Pods that missed their last deadline.
        self._spawn(self._run())

    def stop(self) -> None:
        """Stop immediately, as on SIGKILL."""
        self.is_stopped = True

    def pause_before_next_write(self, duration_ms: int) -> None:
        """Freeze between planning and acting. The operator then acts on the outdated plan, and exits."""
        self._pause_ms = duration_ms

    # Processes.

    def _spawn(self, process: Process) -> list[bool]:
        """Run a coroutine in the world. The returned list stays empty until the coroutine ends."""
        over: list[bool] = []

        def go_on() -> None:
            if self.is_stopped:
                return
            try:
                pause_ms = next(process)
            except StopIteration:
                over.append(True)
                return
            self.world.after(pause_ms, go_on)

        self.world.after(0, go_on)
        return over

    def _run(self) -> Process:
        while self.has_api:
            changes, notices = self.kubernetes.changes, self._notices
            seen = yield from self._look()
            wanted = self._plan(seen)
            self.reconciles += 1
            is_paused = self._pause_ms and (wanted.actions or wanted.status is not None)
            if is_paused:
                self.paused_ms = self.world.now_ms
                yield self._pause_ms
                self.is_late = True
            may_write = self.has_api and self.can_write_status and self.kubernetes.status is seen.status
            if wanted.status is not None and may_write:
                self.kubernetes.status = wanted.status
                self.kubernetes.on_status_write()
            lanes: dict[Lane, list[Action]] = {}
            for action in wanted.actions:
                lanes.setdefault(lane_of(action), []).append(action)
            running = [self._spawn(self._run_lane(lane)) for lane in lanes.values()]
            while not all(running):
                yield POLL_MS
            if is_paused:
                self.is_late = False
                return
            links = self._ended_links
            end_ms = self.world.now_ms + min(int(wanted.requeue_after_s * 1000), self.resync_ms)
            while self.world.now_ms < end_ms:
                self._watch_links()
                if (self.kubernetes.changes, self._ended_links, self._notices) != (changes, links, notices):
                    break
                yield self.idle_poll_ms
            yield self.queue_ms

    def _plan(self, seen: Observation) -> do.Plan:
        return plan(self.spec, seen, self.world.now_ms / 1000)

    # Observing.

    def _look(self) -> Generator[int, None, Observation]:
        kubernetes, status = self.kubernetes, self.kubernetes.status
        pods = tuple(placed.pod for _, placed in sorted(kubernetes.pods.items()))
        asked: list[tuple[Pod, list[Question]]] = []
        for pod in pods:
            if not pod.ip:
                continue
            connection = self._connect(pod)
            questions = []
            if connection is not None:
                questions = [connection.ask(["REDOUBT", "STATUS"]), connection.ask(["CLUSTER", "NODES"])]
                if self.reads_migrations or self.spec.durability.is_synchronous or self.spec.sites:
                    questions.append(connection.ask(["CONFIG", "GET", *self.queried]))
                    questions.append(connection.ask(["CLUSTER", "GETSLOTMIGRATIONS"]))
            asked.append((pod, questions))
        yield from self._await_replies(asked)
        now_s = self.world.now_ms / 1000
        restore = kubernetes.jobs.get(restore_pod_name(self.meta.name))
        return Observation(
            meta=self.meta,
            lease_transitions=self.lease,
            pods=pods,
            claims=tuple(claim for claim, _ in kubernetes.volumes.values()),
            services=self._objects("Service"),
            config_maps=self._objects("ConfigMap"),
            budgets=kubernetes.budgets(),
            auth=kubernetes.auth,
            passwords=kubernetes.passwords,
            nodes=tuple(node for _, node in sorted(kubernetes.nodes.items())),
            members=tuple(self._member(pod, questions, now_s) for pod, questions in asked),
            status=status,
            restore=None if restore is None else projection.job_pod(restore),
            stranded=kubernetes.stranded(),
            site_secrets=SiteSecrets(),
            user_secrets={one.password_secret_name: NOT_QUERIED for one in self.spec.users},
        )

    def _await_replies(self, asked: list[tuple[Pod, list[Question]]]) -> Process:
        began_ms = self.world.now_ms
        punctual = [one for one in asked if one[0].uid not in self._overdue]
        for awaited, limit_ms in ((asked, OVERDUE_WAIT_MS), (punctual, LOOK_DEADLINE_MS)):
            while not self._has_all(awaited) and self.world.now_ms < began_ms + limit_ms:
                yield POLL_MS
        self._overdue = {pod.uid for pod, questions in asked if not all(one.has_reply for one in questions)}
        for uid in self._overdue:
            self._drop(uid)  # a late reply must not be mistaken for the next reply

    def _objects(self, kind: str) -> tuple[Any, ...]:
        return tuple(one for (what, _), one in sorted(self.kubernetes.objects.items()) if what == kind)

    def _has_all(self, asked: list[tuple[Pod, list[Question]]]) -> bool:
        self._watch_links()
        for pod, questions in asked:
            if pod.uid in self._connections and any(not question.has_reply for question in questions):
                return False
        return True

    def _member(self, pod: Pod, questions: list[Question], now_s: float) -> Member:
        unknown = Unknown("no answer", now_s)
        config = dict(directives.live_directives(self.spec))
        if len(questions) < 2 or not all(question.has_reply for question in questions):
            unknown = Unknown("no answer", self._silent_since_s.setdefault(pod.uid, now_s))
            return Member(pod.uid, unknown, unknown, unknown, unknown)
        self._silent_since_s.pop(pod.uid, None)
        status, nodes, *extras = (question.reply for question in questions)
        if extras:
            config |= members.directives_of(extras[0])
        migrations = members.slot_migrations(extras[1]) if extras and isinstance(extras[1], list) else unknown
        known = unknown if isinstance(nodes, ErrorReply) else members.known_nodes(nodes)  # while it loads
        parsed = members.status_of(status)
        if pod.ip in self.kubernetes.released:
            parsed = replace(parsed, witnesses_version=-1, unanswered="", refusing="")
        return Member(pod.uid, parsed, known, config, unknown, migrations)

    # Links.

    def _connect(self, pod: Pod) -> Connection | None:
        """Return the connection to a Pod's server, dialling if needed. Never connect to a different Pod."""
        known = self._connections.get(pod.uid)
        if known is not None:
            return known
        placed = self.kubernetes.find(pod.ip)
        if placed is None or placed.pod.uid != pod.uid or pod.ip not in self.world.hosts:
            return None
        host = self.world.hosts[pod.ip]
        if host.is_off or not self.world.are_linked(self.address, pod.ip):
            end: End | None = Stream(End(None, None), End(None, None)).ends[0]  # The dial times out.
        else:
            end = self.world.connect(pod.ip, origin=self.address)
        if end is None:
            return None
        self._connections[pod.uid] = Connection(self.world, end)
        self._connections[pod.uid].introduce()
        return self._connections[pod.uid]

    def _watch_links(self) -> None:
        for uid, connection in list(self._connections.items()):
            if connection.end.inbox:
                self._notices += connection.read()
            if connection.end.is_closed:
                self._drop(uid)

    def _drop(self, uid: str) -> None:
        if self._connections.pop(uid, None) is not None:
            self._ended_links += 1

    # Acting.

    def _run_lane(self, lane: list[Action]) -> Process:
        for action in lane:
            target = getattr(action, "target", None)
            if target is None:
                self.kubernetes.act(action)
                continue
            if target.uid not in self._connections:
                return
            self.ordered(action)
            if isinstance(action, do.CloseSlot | do.FinishSlot):
                if not (yield from self._close_slot(action)):
                    return
                continue
            words, done = words_of(action)
            deadline_ms = HANDOVER_DEADLINE_MS if isinstance(action, do.Handover) else ORDER_DEADLINE_MS
            question = yield from self._send_command(target.uid, words, deadline_ms)
            if not question.has_reply:
                return
            if isinstance(question.reply, ErrorReply):
                text = question.reply.text
                if not any(part.encode() in text for part in done):
                    self.refusals.append((action, text))
                    return
            self.done.append(action)

    def _send_command(self, uid: str, words: list[str], deadline_ms: int) -> Process:
        """Send a command, and return its Question. Drop the connection if no reply arrives."""
        connection = self._connections.get(uid)
        if connection is None:
            return Question()
        question = connection.ask(words)
        end_ms = self.world.now_ms + deadline_ms
        while not question.has_reply and self.world.now_ms < end_ms:
            yield POLL_MS
            self._watch_links()
            if self._connections.get(uid) is not connection:
                break
        if not question.has_reply:
            self._drop(uid)
        return question

    def _close_slot(self, action: do.CloseSlot | do.FinishSlot) -> Process:
        """Run the operator's own step, and return whether it succeeded."""
        run = close_slot if isinstance(action, do.CloseSlot) else finish_slot
        step, reply = run(Pool(), action), None
        try:
            while True:
                call = step.send(reply)
                question = yield from self._send_command(call.uid, call.words, ORDER_DEADLINE_MS)
                reply = question.reply if question.has_reply else ErrorReply(b"no reply")
        except CommandRefused as refusal:
            self.refusals.append((action, refusal.text.encode()))
            return False
        except StopIteration:
            self.done.append(action)
            return True


def words_of(action: Action) -> tuple[list[str], tuple[str, ...]]:
    """Return an action's command, and the error fragments that mean that the action is already done."""
    if isinstance(action, do.Handover):
        return ["REDOUBT", "HANDOVER", action.to_node_id], ()
    if isinstance(action, do.JoinSite):
        return ["CONFIG", "SET", *(text for pair in action.directives for text in pair)], ()
    words = command_of(action)  # type: ignore[arg-type]
    return [str(word) for word in words], tolerated_errors(action)  # type: ignore[arg-type]
