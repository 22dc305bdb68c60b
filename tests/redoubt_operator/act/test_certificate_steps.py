"""Certificates on their way between Secrets, and how the operator connects with them."""

from __future__ import annotations

import asyncio
import base64
import ssl
import time
from collections.abc import Awaitable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from redoubt_operator.act.certificate_steps import restore_certificate, sign_ca, store_certificate
from redoubt_operator.certificates.host_names import cluster_domain
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import Json
from redoubt_operator.model.actions import SignAuthority, StoreCertificate
from redoubt_operator.model.certificate import Certificate
from redoubt_operator.model.names import PORT_CLIENT, PORT_METRICS, Key
from redoubt_operator.model.observation import Certificates, ClusterMeta, Pod
from redoubt_operator.observe.certificates import CertificateReader, FoundCertificates
from redoubt_operator.observe.scrapes import Monitor, ScrapeTarget
from redoubt_operator.resource.tls import Tls, TlsMode
from redoubt_operator.servers.connections import Address, ConnectionFailed, ConnectionPool
from redoubt_operator.servers.tls import TlsSettings, client_context
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.certificate_secrets import members_secret
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.fake_server import PASSWORD, free_address, server

META = ClusterMeta("default", "demo", "uid-demo", 1)
SECRETS = "/api/v1/namespaces/default/secrets"
BECAUSE = "the test wants it"
ALLOWED = Tls(TlsMode.ALLOWED)
HOST = "demo-0-0.demo-members.default.svc"


async def answer(request: Awaitable[Json | None]) -> Json | None:
    return await request


async def look(kube: Kube, tls: Tls = ALLOWED) -> tuple[Certificate | None, Certificate | None]:
    """The source and what members mount, as the operator sees them."""
    found = (await CertificateReader(kube, answer).observe(META, tls, ())).certificates
    assert isinstance(found, Certificates)
    return found.source, found.mounted


def version(certificate: Certificate | None) -> str:
    return "" if certificate is None else certificate.resource_version


def test_the_operator_signs_with_its_own_ca_and_can_rotate_the_ca() -> None:
    async def scenario() -> None:
        async with serve(FakeApi()) as kube:

            async def store(**how: Any) -> Certificate:
                authority, mounted = await look(kube)
                seen = ("demo-ca", version(authority), version(mounted), BECAUSE)
                assert await store_certificate(kube, StoreCertificate(*seen, is_signed=True, **how), META)
                written = (await look(kube))[1]
                assert written is not None and written.fault(time.time()) == ""
                return written

            assert await sign_ca(kube, SignAuthority("", BECAUSE), META)
            old = (await look(kube))[0]
            assert old is not None
            first = await store()
            assert (first.signed_by, first.trusted_cas) == (old.digest, (old.digest,))
            assert time.time() - first.changed_at_s < 60
            await sign_ca(kube, SignAuthority(old.resource_version, BECAUSE), META)
            new = (await look(kube))[0]
            assert new is not None and new.digest != old.digest
            trusting = await store(is_replaced=False, keeps_trusted_cas=True)
            assert (trusting.digest, trusting.trusted_cas) == (first.digest, (new.digest, old.digest))
            shown = await store(keeps_trusted_cas=True)
            assert (shown.signed_by, len(shown.trusted_cas)) == (new.digest, 2)
            assert (await store(is_replaced=False)).trusted_cas == (new.digest,)

    run(scenario())


def test_peoples_certificate_is_copied_unless_it_has_changed_since() -> None:
    async def scenario() -> None:
        api = FakeApi()
        given = Tls(TlsMode.ALLOWED, "web")
        api.put(f"{SECRETS}/web", members_secret(time.time()))
        async with serve(api) as kube:
            source, _ = await look(kube, given)
            assert source is not None and source.problem == ""
            await store_certificate(kube, StoreCertificate("web", source.resource_version, "", BECAUSE), META)
            mounted = (await look(kube, given))[1]
            assert mounted is not None and mounted.digest == source.digest
            made = api.objects[f"{SECRETS}/demo-tls"]
            assert made["type"] == "kubernetes.io/tls"
            assert made["metadata"]["ownerReferences"][0]["uid"] == "uid-demo"
            with pytest.raises(ApiError, match="Secret web changed after the operator read it"):
                await store_certificate(kube, StoreCertificate("web", "0", "", BECAUSE), META)

    run(scenario())


def test_no_tls_needs_no_request_and_a_foreign_secret_is_reported() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            reader = CertificateReader(kube, answer)
            assert await reader.observe(META, Tls(), ()) == FoundCertificates()
            assert api.requests == []
            api.put(f"{SECRETS}/demo-tls", {"metadata": {}, "data": {}})
            found = await reader.observe(META, ALLOWED, ())
            assert found.certificates == Certificates(None, None)
            assert [one.name for one in found.foreign] == ["demo-tls"]

    run(scenario())


def test_a_cached_certificate_is_used_while_its_secret_is_missing() -> None:
    async def scenario() -> None:
        api = FakeApi()
        secret = members_secret(time.time(), "demo-tls")
        secret["metadata"]["ownerReferences"] = [{"uid": "uid-demo"}]
        api.put(f"{SECRETS}/demo-tls", secret)
        pod = Pod("demo-0-0", "uid-1", "1", 0, 0, has_certificate=True)
        async with serve(api) as kube:
            reader = CertificateReader(kube, answer)
            assert reader.encryption(META, pod) is None
            await reader.observe(META, None, (pod,))
            known = reader.encryption(META, pod)
            assert known is not None and known.host == HOST
            del api.objects[f"{SECRETS}/demo-tls"]
            await reader.observe(META, None, (pod,))
            assert reader.encryption(META, pod) == known
            assert reader.encryption(META, Pod("demo-0-1", "uid-2", "1", 0, 1)) is None

    run(scenario())


def test_a_deleted_certificate_secret_is_restored_from_the_cache() -> None:
    async def scenario() -> None:
        api = FakeApi()
        secret = members_secret(time.time(), "demo-tls")
        secret["metadata"]["ownerReferences"] = [{"uid": "uid-demo"}]
        api.put(f"{SECRETS}/demo-tls", secret)
        async with serve(api) as kube:
            reader = CertificateReader(kube, answer)
            await reader.observe(META, ALLOWED, ())
            del api.objects[f"{SECRETS}/demo-tls"]
            found = (await reader.observe(META, ALLOWED, ())).certificates
            assert isinstance(found, Certificates) and found.lost is not None
            assert (found.mounted, found.lost.problem) == (None, "")
            assert await restore_certificate(kube, reader.last_mounted(Key("default", "demo")), META)
            assert api.objects[f"{SECRETS}/demo-tls"]["data"] == secret["data"]
            del api.objects[f"{SECRETS}/demo-tls"]
            another = (await reader.observe(replace(META, uid="uid-new"), ALLOWED, ())).certificates
            assert isinstance(another, Certificates) and another.lost is None

    run(scenario())


def test_the_domain_of_the_cluster_is_that_of_the_resolver(tmp_path: Path) -> None:
    resolver = tmp_path / "resolv.conf"
    assert cluster_domain(resolver) == "cluster.local"
    resolver.write_text("search ops.svc.k8s.example svc.k8s.example k8s.example\nnameserver 10.96.0.10\n")
    assert cluster_domain(resolver) == "k8s.example"


def serving_context(secret: dict[str, Any], directory: Path) -> ssl.SSLContext:
    """What a member shows; it asks for a certificate of the same authority."""
    shown = directory / "shown.pem"
    data = {key: base64.b64decode(value) for key, value in secret["data"].items()}
    shown.write_bytes(data["tls.crt"] + data["tls.key"])
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=data["ca.crt"].decode())
    context.load_cert_chain(shown)
    context.verify_mode = ssl.CERT_REQUIRED
    return context


def test_members_are_connected_to_with_tls_and_never_without(tmp_path: Path) -> None:
    async def scenario() -> None:
        secret, other = members_secret(time.time()), members_secret(time.time())
        known = client_context(secret)
        links = ConnectionPool(lambda _: None)
        async with server(encryption=serving_context(secret, tmp_path)) as fake, server() as plain:

            async def connect(ip: str, context: ssl.SSLContext, host: str = HOST) -> None:
                links.drop("uid-1")
                await links.get(Address("uid-1", ip, PORT_CLIENT, TlsSettings(context, host)), [PASSWORD])

            await connect(fake.ip, known)
            assert fake.commands == [["AUTH", PASSWORD]]
            with pytest.raises(ConnectionFailed, match="certificate verify failed"):
                await connect(fake.ip, client_context(other))
            with pytest.raises(ConnectionFailed, match="Hostname mismatch"):
                await connect(fake.ip, known, "shop-0-0.shop-members.default.svc")
            with pytest.raises(ConnectionFailed):
                await connect(plain.ip, known)
            assert plain.commands == []
        links.close()

    run(scenario())


def test_metrics_are_scraped_with_tls(tmp_path: Path) -> None:
    async def metrics(request: web.Request) -> web.Response:
        return web.Response(text="redis_db_keys 7\n")

    async def scenario() -> None:
        secret, ip, woken = members_secret(time.time()), free_address(), asyncio.Event()
        application = web.Application()
        application.router.add_get("/metrics", metrics)
        runner = web.AppRunner(application)
        await runner.setup()
        await web.TCPSite(runner, ip, PORT_METRICS, ssl_context=serving_context(secret, tmp_path)).start()
        monitor, key = Monitor(Metrics(), lambda _: woken.set()), Key("default", "demo")
        how = TlsSettings(client_context(secret), HOST)
        monitor.watch(
            key,
            [
                ScrapeTarget("seen", "demo-0-0", ip, 0, True, has_certificate=True, encryption=how),
                ScrapeTarget("not known", "demo-0-1", ip, 0, False, has_certificate=True),
            ],
            60.0,
        )
        running = asyncio.create_task(monitor.run())
        await woken.wait()
        running.cancel()
        samples = monitor.samples(key)
        assert getattr(samples["seen"], "keys", None) == 7, samples
        assert (
            getattr(samples["not known"], "reason", "")
            == "the operator has no client certificate for this cluster"
        )
        await runner.cleanup()

    run(scenario())
