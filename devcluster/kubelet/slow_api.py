"""Delay the API server's writes for Pods, for the fault `slow-api`.

A validating admission webhook holds each write of a ServiceAccount, and then allows it. Reads and watches
stay fast. So do the controllers, the kubelet and kubectl, which are administrators. See "Dynamic Admission
Control" in the Kubernetes documentation.
"""

from __future__ import annotations

import asyncio
import ssl
from base64 import b64encode
from typing import Final

from aiohttp import web

from devcluster.ipv6 import bracketed
from devcluster.kubelet.api import ApiError, Object
from devcluster.kubelet.context import Context

CONFIGURATIONS: Final = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
NAME: Final = "slow-api.devcluster.redoubt.dev"
DELAY_MAX_S: Final = 30  # The longest timeout that a webhook may have.
IS_SERVICE_ACCOUNT: Final = "request.userInfo.username.startsWith('system:serviceaccount:')"


class SlowApi:
    """The webhook and its registration, which exists only during the fault."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._url = ""
        self._delay_s = 0.0

    async def begin(self, delay_s: float) -> None:
        """Delay each write by `delay_s`. The API server notices the webhook within milliseconds."""
        self._delay_s = delay_s
        self._url = self._url or await self._listen()
        await self._unregister()  # An earlier kubelet may have left a registration with another port.
        await self._context.client.create(CONFIGURATIONS, self._configuration())

    async def end(self) -> None:
        """Stop delaying new writes."""
        self._delay_s = 0.0
        await self._unregister()

    async def _listen(self) -> str:
        pki, address = self._context.state.pki, self._context.settings.node_address(0)
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        tls.load_cert_chain(pki / "kubelet.crt", pki / "kubelet.key")
        application = web.Application(client_max_size=8 << 20)  # A review has two objects of up to 3 MiB.
        application.add_routes([web.post("/", self._review)])
        runner = web.AppRunner(application, access_log=None)
        await runner.setup()
        await web.TCPSite(runner, address, 0, ssl_context=tls).start()
        return f"https://{bracketed(address)}:{runner.addresses[0][1]}/"

    async def _review(self, request: web.Request) -> web.Response:
        review = await request.json()
        await asyncio.sleep(self._delay_s)
        response = {"uid": review["request"]["uid"], "allowed": True}
        return web.json_response(
            {"apiVersion": review["apiVersion"], "kind": review["kind"], "response": response}
        )

    async def _unregister(self) -> None:
        try:
            await self._context.client.delete(f"{CONFIGURATIONS}/{NAME}")
        except ApiError as refused:
            if refused.status != 404:
                raise

    def _configuration(self) -> Object:
        ca_bundle = b64encode((self._context.state.pki / "ca.crt").read_bytes()).decode()
        writes = ["CREATE", "UPDATE", "DELETE"]
        webhook = {
            "name": NAME,
            "clientConfig": {"url": self._url, "caBundle": ca_bundle},
            "rules": [{"operations": writes, "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"]}],
            "matchConditions": [{"name": "service-accounts", "expression": IS_SERVICE_ACCOUNT}],
            "failurePolicy": "Ignore",
            "timeoutSeconds": DELAY_MAX_S,
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        return {"metadata": {"name": NAME}, "webhooks": [webhook]}
