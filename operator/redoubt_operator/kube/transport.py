"""HTTP requests to the Kubernetes API server, with timeouts and bounded retries.

A 429, a 5xx and a broken connection are retried a few times, honouring Retry-After. Any other failure raises
`ApiError` immediately, because a retry would get the same response.
"""

from __future__ import annotations

import asyncio
import base64
import json
import logging
import random
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import aiohttp
import orjson
from kubernetes.aio.client import Configuration

from redoubt_operator.kube.connections import ApiConnections
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import (
    LEASES,
    PODS,
    SECRETS,
    Json,
    Resource,
)
from redoubt_operator.kube.scope import check_scope
from redoubt_operator.kube.tls import ReloadingContext
from redoubt_operator.model.keyring import redacted
from redoubt_operator.model.observation import Manifest

log = logging.getLogger(__name__)

READ_TIMEOUT_S: Final = 5.0
# Admission webhooks time out after 10 s by default and 30 s at most. Mutating webhooks run in sequence.
WRITE_TIMEOUT_S: Final = 35.0
# Pauses of 0.1, 0.4 and 1.6 s cover the restart of one of several API servers, but not an outage.
ATTEMPTS: Final = 4
PAUSE_FIRST_S: Final = 0.1
PAUSE_GROWTH: Final = 4.0
# Retry-After may ask for minutes. The work queue's backoff is the better place for such a wait.
RETRY_AFTER_MAX_S: Final = 5.0


@dataclass(frozen=True, slots=True)
class Credentials:
    """The API server's address and credentials for kopf, which makes its own connections."""

    server: str
    token: str | None
    tls: ssl.SSLContext  # Includes the client certificate, if any.
    proxy: str | None


# Called for every request with the verb, the plural, the HTTP status (0 for no response) and the seconds.
RequestObserver = Callable[[str, str, int, float], None]


class ApiTransport:
    """Sends requests to one API server."""

    def __init__(self, configuration: Configuration, observe: RequestObserver | None = None) -> None:
        self.configuration = configuration
        self._tls = ReloadingContext(configuration)
        self._connections = ApiConnections(configuration.host, configuration.proxy, self._tls)
        self._observe = observe
        self._random = random.Random()
        self._newest: dict[Resource, str] = {}

    async def close(self) -> None:
        """Close the connections."""
        await self._connections.close()

    async def credentials(self) -> Credentials:
        """Return this client's credentials, with the current token."""
        configuration = self.configuration
        header = await configuration.get_api_key_with_prefix("BearerToken", alias="authorization") or ""
        token = header.partition(" ")[2] or None
        return Credentials(configuration.host, token, self._tls, self._connections.proxy)

    async def request(
        self,
        verb: str,
        resource: Resource,
        namespace: str = "",
        name: str | None = None,
        subresource: str = "",
        *,
        query: list[tuple[str, str]] | None = None,
        body: Manifest | None = None,
        content_type: str = "application/json",
        attempts: int = ATTEMPTS,
        timeout_s: float | None = None,
    ) -> Json:
        """Send a request up to `attempts` times, each with `timeout_s`, and return the response body.

        A write that timed out is not retried. The next reconcile sees whether the write took effect.
        """
        check_scope(verb, resource, namespace)
        path = resource.path(namespace, name, subresource)
        is_write = verb != "GET"
        if timeout_s is None:
            timeout_s = WRITE_TIMEOUT_S if is_write else READ_TIMEOUT_S
        attempt = 1
        while True:
            try:
                data = await self._send(verb, resource, path, query or [], body, content_type, timeout_s)
            except ApiError as error:
                is_unanswered = is_write and error.reason == TimeoutError.__name__
                is_final = not error.is_transient or error.is_version_unknown
                if attempt >= attempts or is_final or is_unanswered:
                    raise
                pause_s = self._pause_s(attempt, error.retry_after_s)
                log.debug("Retrying %s %s in %.1f s: %s", verb, path, pause_s, error)
                await asyncio.sleep(pause_s)
                attempt += 1
            else:
                answer = _decode(data)
                if is_write:
                    self._remember_version(resource, answer)
                return answer

    async def proxy_get(
        self, namespace: str, pod: str, port: int, path: str, query: list[tuple[str, str]], timeout_s: float
    ) -> str:
        """GET from a Pod's HTTP port through the API server's proxy, for callers outside the Pod network.

        For a TLS-only port, pass `pod` as `https:<name>`.
        """
        check_scope("GET", PODS, namespace)
        proxied = PODS.path(namespace, f"{pod}:{port}", "proxy") + path
        return (await self._send("GET", PODS, proxied, query, None, "*/*", timeout_s)).decode(
            errors="replace"
        )

    async def read_log(
        self, namespace: str, pod: str, lines: int, *, is_previous: bool = False, container: str = ""
    ) -> str:
        """Return the last log lines of a Pod's container, or of its previous instance."""
        query = [("tailLines", str(lines)), ("previous", str(is_previous).lower())]
        query += [("container", container)] if container else []
        check_scope("GET", PODS, namespace)
        path = PODS.path(namespace, pod, "log")
        return (await self._send("GET", PODS, path, query, None, "*/*", READ_TIMEOUT_S)).decode(
            errors="replace"
        )

    async def _send(
        self,
        verb: str,
        resource: Resource,
        path: str,
        query: list[tuple[str, str]],
        body: Manifest | None,
        content_type: str,
        timeout_s: float,
    ) -> bytes:
        begun = asyncio.get_running_loop().time()
        status = 0
        try:
            configuration = self.configuration
            login = await configuration.get_api_key_with_prefix("BearerToken", alias="authorization")
            session = self._connections.lease if resource is LEASES else self._connections.common
            async with session.request(
                verb,
                configuration.host + path,
                params=query,
                data=None if body is None else json.dumps(body),
                headers={"Content-Type": content_type} | ({"Authorization": login} if login else {}),
                timeout=aiohttp.ClientTimeout(total=timeout_s),
                allow_redirects=False,  # The Pod proxy relays the redirects of a tenant's server.
                proxy=self._connections.proxy,
                proxy_headers=configuration.proxy_headers,
                server_hostname=configuration.tls_server_name,
            ) as response:
                status = response.status
                data = await response.read()
                retry_after = response.headers.get("Retry-After", "")
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            text = str(error) or f"timed out after {timeout_s} s"
            raise ApiError(0, type(error).__name__, f"{verb} {path}: {text}") from error
        finally:
            if self._observe is not None:
                elapsed_s = asyncio.get_running_loop().time() - begun
                self._observe(verb, resource.plural, status, elapsed_s)
        if 200 <= status < 300:
            return data
        answer = _decode(data)
        api_message = str(answer.get("message") or data[:200].decode(errors="replace"))
        if resource is SECRETS:
            api_message = redacted(api_message, _contents(body))
        raise ApiError(
            status,
            str(answer.get("reason", "")),
            f"{verb} {path}: {api_message}",
            float(retry_after) if retry_after.isdigit() else None,
            api_message,
            _causes(answer),
        )

    def _pause_s(self, attempt: int, retry_after_s: float | None) -> float:
        pause_s = PAUSE_FIRST_S * PAUSE_GROWTH ** (attempt - 1) * self._random.uniform(0.8, 1.2)
        return min(max(pause_s, retry_after_s or 0.0), RETRY_AFTER_MAX_S)

    def _remember_version(self, resource: Resource, answer: Json) -> None:
        """Record the newest resourceVersion written for a kind, so that later reads are not older."""
        if answer.get("kind") != resource.kind:
            return
        version = str(answer["metadata"].get("resourceVersion", ""))
        if version.isdigit() and int(version) > int(self._newest.get(resource, "0")):
            self._newest[resource] = version


def _contents(secret: Manifest | None) -> list[str]:
    """Return a Secret's values, encoded and decoded, for redaction. A webhook's refusal may quote them."""
    encoded = [str(one) for one in ((secret or {}).get("data") or {}).values() if one]
    return encoded + [base64.b64decode(one).decode(errors="replace") for one in encoded]


def _causes(status: Json) -> frozenset[str]:
    match status:
        case {"details": {"causes": list(causes)}}:
            return frozenset(str(one.get("reason")) for one in causes if isinstance(one, dict))
    return frozenset()


def _decode(data: bytes) -> Json:
    try:
        answer = orjson.loads(data) if data else {}
    except ValueError:
        return {}
    return answer if isinstance(answer, dict) else {}
