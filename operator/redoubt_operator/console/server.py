"""The console's HTTP server: static files, cluster data and operations.

The server listens only on `localhost`, so using the console requires permission to port-forward in the
operator's namespace. An operation is sent to the API server with the user's bearer token and none of the
operator's credentials, so Kubernetes RBAC decides. The token is not stored.

    GET  /api/clusters                           a row for each cluster, and the leader if it is another Pod
    GET  /api/clusters/NAMESPACE/NAME/stream     server-sent events with the cluster after every change
    GET  /api/clusters/NAMESPACE/NAME/hour       the last hour of metrics
    GET  /api/clusters/NAMESPACE/NAME/close-up   details queried from the members
    POST /api/clusters/NAMESPACE/NAME/orders     {"order": "switchover", "where": "0"}, with a bearer token

A standby operator also runs the server, and its page names the leader.
"""

from __future__ import annotations

import asyncio
import ipaddress
import json
import logging
import socket
import time
from collections.abc import Awaitable, Callable, Sequence
from importlib.resources import files
from typing import Any, Final

from aiohttp import web

from redoubt_operator.console.member_details import MemberDetails
from redoubt_operator.console.state import ConsoleState
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.events import list_events
from redoubt_operator.kube.resources import CLUSTERS
from redoubt_operator.kubectl import operations
from redoubt_operator.kubectl.backup import begin_backup
from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.kubectl.overview.related import ALL_NAMESPACES, read_related
from redoubt_operator.model.names import ANNOTATION_APPROVED_TEMPLATE, ANNOTATION_PAUSED, Key
from redoubt_operator.plan.manifests.pods import TEMPLATE

log = logging.getLogger(__name__)

TYPES: Final = {
    "html": "text/html",
    "css": "text/css",
    "js": "text/javascript",
    "svg": "image/svg+xml",
}
SECURITY_HEADERS: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    ),
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cache-Control": "no-store",
}
# Changes come in bursts. At this rate, the page animates smoothly.
PACE_S: Final = 0.1
HEARTBEAT_S: Final = 15.0
EVENTS_EVERY_S: Final = 10.0
RELATED_EVERY_S: Final = 10.0
Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class ConsoleServer:
    """Handles the console's HTTP requests."""

    def __init__(self, state: ConsoleState, kube: Kube, leader: Callable[[], str]) -> None:
        """`leader` returns the Lease holder, or an empty string while this operator is the leader."""
        self.state = state
        self._kube = kube
        self._leader = leader
        self.details: MemberDetails | None = None  # Set while this operator is the leader.
        # The namespaces that the operator serves. A RedoubtUser can be in any of them.
        self.namespaces: Callable[[], Sequence[str]] = lambda: ALL_NAMESPACES

    async def start(self, address: str, port: int) -> web.AppRunner:
        """Start the server, and return its runner for `cleanup()`. Raises OSError if the port is in use."""
        application = web.Application(middlewares=[_check_host])
        application.on_response_prepare.append(_add_security_headers)
        pages = files("redoubt_operator.console") / "page"
        for page in pages.iterdir():
            application.router.add_get(f"/{page.name}", _page(page.read_bytes(), page.name))
            if page.name == "index.html":
                application.router.add_get("/", _page(page.read_bytes(), page.name))
        place = "/api/clusters/{namespace}/{name}"
        application.add_routes(
            [
                web.get("/api/clusters", self._fleet),
                web.get(f"{place}/stream", self._stream),
                web.get(f"{place}/hour", self._history),
                web.get(f"{place}/close-up", self._details),
                web.post(f"{place}/orders", self._operate),
            ]
        )
        # Cancel a stream's handler when its connection closes, instead of at the next change.
        runner = web.AppRunner(application, access_log=None, shutdown_timeout=0.5, handler_cancellation=True)
        await runner.setup()
        # Bind one address family. localhost may resolve to IPv6 on a kernel without IPv6.
        await web.SockSite(runner, socket.create_server((address, port))).start()
        return runner

    async def _fleet(self, _: web.Request) -> web.Response:
        return web.json_response({"leader": self._leader(), "clusters": self.state.fleet()})

    async def _history(self, request: web.Request) -> web.Response:
        return web.json_response(self.state.history(self._key(request)))

    async def _details(self, request: web.Request) -> web.Response:
        key = self._key(request)
        return web.json_response({} if self.details is None else await self.details.collect(key))

    async def _stream(self, request: web.Request) -> web.StreamResponse:
        """Send the cluster's document after every change, until the browser disconnects."""
        key = self._key(request)
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        polls = [asyncio.create_task(poll(key)) for poll in (self._read_events, self._read_related)]
        try:
            while key in self.state:
                changed = self.state.change_event(key)
                await _send(response, "cluster", self.state.document(key))
                await asyncio.sleep(PACE_S)
                while not await _is_set(changed, HEARTBEAT_S):
                    await response.write(b": still here\n\n")
            await _send(response, "gone", {})
        except ConnectionError:
            pass  # The browser has disconnected.
        finally:
            for task in polls:
                task.cancel()
        return response

    async def _read_events(self, key: Key) -> None:
        """Poll the cluster's Events while a stream is open."""
        while True:
            try:
                self.state.set_events(key, await list_events(self._kube, key.namespace, key.name))
            except ApiError as error:
                log.warning("events not read", extra={"cluster": str(key), "error": str(error)})
            await asyncio.sleep(EVENTS_EVERY_S)

    async def _read_related(self, key: Key) -> None:
        """Poll the cluster's users and backups while a stream is open."""
        while True:
            self.state.set_related(key, await read_related(self._kube, key, self.namespaces()))
            await asyncio.sleep(RELATED_EVERY_S)

    async def _operate(self, request: web.Request) -> web.Response:
        """Perform an operation with the permissions of the user's token."""
        key = self._key(request)
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        if scheme != "Bearer" or not token.strip():
            raise web.HTTPUnauthorized(text="A bearer token is required: kubectl create token SERVICEACCOUNT")
        try:
            asked = await request.json()
            name, where = str(asked["order"]), str(asked.get("where", ""))
        except ValueError, KeyError, TypeError, AttributeError:
            raise web.HTTPBadRequest(
                text='Expected a JSON body such as {"order": "switchover", "where": "0"}'
            ) from None
        if name not in OPERATIONS:
            raise web.HTTPBadRequest(text=f"Unknown action {name}. Expected one of: {', '.join(OPERATIONS)}")
        user_client = self._kube.with_token(token.strip())
        try:
            outcome = await OPERATIONS[name](user_client, key, where)
        except ApiError as error:
            status = error.status if 400 <= error.status < 500 else 502
            return web.json_response({"isGood": False, "text": error.message}, status=status)
        finally:
            await user_client.close()
        return web.json_response({"isGood": outcome.is_success, "text": outcome.text})

    def _key(self, request: web.Request) -> Key:
        key = Key(request.match_info["namespace"], request.match_info["name"])
        if key not in self.state:
            raise web.HTTPNotFound(text=f"Cluster {key} not found")
        return key


async def _switch_over(kube: Kube, key: Key, where: str) -> operations.Outcome:
    operation = operations.switchover(where, str(time.time_ns()))
    return await operations.submit(kube, key.namespace, key.name, operation)


async def _rebalance(kube: Kube, key: Key, _: str) -> operations.Outcome:
    return await operations.submit(kube, key.namespace, key.name, operations.rebalance(str(time.time_ns())))


async def _pause(kube: Kube, key: Key, _: str) -> operations.Outcome:
    text = "Paused reconciliation. The operator makes no changes until you resume."
    return await _annotate(kube, key, ANNOTATION_PAUSED, "true", text)


async def _resume(kube: Kube, key: Key, _: str) -> operations.Outcome:
    return await _annotate(kube, key, ANNOTATION_PAUSED, None, "Resumed reconciliation.")


async def _annotate(kube: Kube, key: Key, name: str, value: str | None, text: str) -> operations.Outcome:
    patch = {"metadata": {"annotations": {name: value}}}
    await kube.merge_patch(CLUSTERS, key.namespace, key.name, patch)
    return operations.Outcome(text, is_success=True)


async def _back_up(kube: Kube, key: Key, _: str) -> operations.Outcome:
    try:
        name = await begin_backup(kube, key.namespace, key.name)
    except Refused as error:
        return operations.Outcome(str(error), is_success=False)
    return operations.Outcome(f"Started backup {name}.", is_success=True)


async def _approve(kube: Kube, key: Key, _: str) -> operations.Outcome:
    text = "Approved a rolling update to the operator's current Pod template."
    return await _annotate(kube, key, ANNOTATION_APPROVED_TEMPLATE, str(TEMPLATE), text)


OPERATIONS: Final[dict[str, Callable[[Kube, Key, str], Awaitable[operations.Outcome]]]] = {
    "switchover": _switch_over,
    "rebalance": _rebalance,
    "pause": _pause,
    "resume": _resume,
    "backup": _back_up,
    "approve": _approve,
}


def _page(body: bytes, name: str) -> Handler:
    kind = TYPES[name.rpartition(".")[2]]

    async def send(_: web.Request) -> web.Response:
        return web.Response(body=body, content_type=kind, charset="utf-8")

    return send


@web.middleware
async def _check_host(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Reject hostnames other than localhost, to prevent DNS rebinding."""
    host = request.url.host or ""
    if host != "localhost" and not _is_address(host):
        raise web.HTTPForbidden(text=f"Host {host} is not allowed. Use localhost or an IP address.")
    return await handler(request)


async def _add_security_headers(_: web.Request, response: web.StreamResponse) -> None:
    """Add the headers that restrict the page to its own origin."""
    response.headers.update(SECURITY_HEADERS)


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        return False
    return True


async def _send(response: web.StreamResponse, event: str, document: dict[str, Any]) -> None:
    await response.write(f"event: {event}\ndata: {json.dumps(document)}\n\n".encode())


async def _is_set(changed: asyncio.Event, limit_s: float) -> bool:
    """Wait for a change. Return False on timeout."""
    try:
        async with asyncio.timeout(limit_s):
            await changed.wait()
    except TimeoutError:
        return False
    return True
