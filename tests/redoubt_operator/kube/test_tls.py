"""The operator goes on when the cluster gets another CA: nobody restarts it for that."""

from __future__ import annotations

import datetime
import shutil
import socket
import ssl
import subprocess
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp
import pytest
from aiohttp import web
from kopf._cogs.clients.auth import APIContext
from kubernetes.aio.config import incluster_config

from redoubt_operator.kube.client import Kube, connect
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import PODS
from redoubt_operator.runtime import watches
from redoubt_operator.runtime.workqueue import Workqueue
from redoubt_operator.servers.tls import client_context
from tests.redoubt.authority import Authority
from tests.redoubt_operator.fake_api import FakeApi, run


def certificate(directory: Path, name: str) -> Path:
    """Make a certificate for 127.0.0.1 that is its own CA, with the key beside it."""
    made = directory / f"{name}.crt"
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    command += ["-keyout", str(made.with_suffix(".key")), "-out", str(made), "-subj", f"/CN={name}"]
    subprocess.run([*command, "-addext", "subjectAltName=IP:127.0.0.1"], check=True, capture_output=True)
    return made


@pytest.fixture
def account(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The files of a pod's service account, with the API server at a free port of loopback."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(free.getsockname()[1]))
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setattr(incluster_config, "SERVICE_TOKEN_FILENAME", str(tmp_path / "token"))
    monkeypatch.setattr(incluster_config, "SERVICE_CERT_FILENAME", str(tmp_path / "ca.crt"))
    (tmp_path / "token").write_text("first")
    return tmp_path


@asynccontextmanager
async def serving(api: FakeApi, kube: Kube, shown: Path) -> AsyncIterator[None]:
    """Serve `api` under a certificate; at the end all connections are closed, as by a restart."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(shown, shown.with_suffix(".key"))
    application = web.Application()
    application.router.add_route("*", "/{tail:.*}", api.handle)
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    port = int(kube.configuration.host.rpartition(":")[2])
    await web.TCPSite(runner, "127.0.0.1", port, ssl_context=context).start()
    try:
        yield
    finally:
        await runner.cleanup()


async def ask(kube: Kube) -> None:
    await kube.request("GET", PODS, "ns", attempts=1)


def test_the_ca_file_is_read_again_for_new_connections(account: Path) -> None:
    old, new = certificate(account, "old"), certificate(account, "new")
    shutil.copy(old, account / "ca.crt")

    async def scenario() -> None:
        api, kube = FakeApi(), await connect(None)
        watches = APIContext(await logged_in(kube))
        url = f"{watches.server}{PODS.path('ns')}"
        try:
            async with serving(api, kube, old):
                await ask(kube)
                await (await watches.session.get(url)).read()
            async with serving(api, kube, new):
                with pytest.raises(ApiError, match="certificate verify failed"):
                    await ask(kube)
                (account / "ca.crt").write_text("half a fi")
                with pytest.raises(ApiError, match="certificate verify failed"):
                    await ask(kube)
                shutil.copy(new, account / "ca.crt")
                await ask(kube)
                await (await watches.session.get(url)).read()
            async with serving(api, kube, old):
                with pytest.raises(ApiError, match="certificate verify failed"):
                    await ask(kube)
                with pytest.raises(aiohttp.ClientConnectorCertificateError):
                    await watches.session.get(url)
        finally:
            await watches.close()
            await kube.close()

    run(scenario())


def test_a_ca_without_key_usage_is_accepted_as_by_kubectl(account, monkeypatch):
    authority = Authority(account)
    certificate(account, "ca")  # Replaces the CA with one that lacks the extension.
    authority.sign("api", extensions="subjectAltName=IP:127.0.0.1")
    create = ssl.create_default_context

    def as_in_python_3_13(*arguments, **named):
        context = create(*arguments, **named)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", as_in_python_3_13)
    files = {"ca.crt": "ca.crt", "tls.crt": "api.crt", "tls.key": "api.key"}
    secret = {"data": {key: b64encode((account / name).read_bytes()) for key, name in files.items()}}

    async def scenario() -> None:
        api, kube = FakeApi(), await connect(None)
        try:
            async with serving(api, kube, account / "api.crt"), aiohttp.ClientSession() as session:
                await ask(kube)
                url = kube.configuration.host + PODS.path("ns")
                await (await session.get(url, ssl=client_context(secret))).read()  # As for a member.
        finally:
            await kube.close()
        assert len(api.requests) == 2

    run(scenario())


async def logged_in(kube: Kube) -> Any:
    """Return what kopf gets from our login handler."""
    waker = watches.Waker(Workqueue(lambda _: ask(kube), 1), lambda _: [])
    registry = watches.registry(waker, kube, watch_nodes=False)
    [login] = registry._activities.get_all_handlers()
    return await login.fn()


def test_a_token_that_the_kubelet_renewed_is_sent_within_a_minute(
    account: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.copy(certificate(account, "only"), account / "ca.crt")
    now = datetime.datetime(2026, 1, 1)  # noqa: DTZ001  the library counts in local time
    clock = SimpleNamespace(now=lambda: now)
    monkeypatch.setattr(
        incluster_config, "datetime", SimpleNamespace(datetime=clock, timedelta=datetime.timedelta)
    )

    async def scenario() -> None:
        nonlocal now
        api, kube = FakeApi(), await connect(None)
        try:
            async with serving(api, kube, account / "only.crt"):
                await ask(kube)
                (account / "token").write_text("second")
                now += datetime.timedelta(minutes=1)
                await ask(kube)
            assert api.tokens == ["bearer first", "bearer second"]
            assert (await kube.credentials()).token == "second"
        finally:
            await kube.close()

    run(scenario())
