"""With required mTLS and without `default`, a tenant needs only a certificate, and `connect` still works."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
import redis
import yaml

from devcluster.deployment import TIMEOUT_S, Deployment
from redoubt_operator.model.names import API_VERSION, OPERATOR_USER, USER_KIND
from tests.e2e.conftest import RESOURCES
from tests.redoubt.authority import Authority

pytestmark = pytest.mark.cluster


def test_certificates_replace_passwords(deployment: Deployment, tmp_path: Path) -> None:
    platform = deployment.platform
    deployment.write_secret("certificates-admin", password="sesame")
    deployment.apply(
        shards=1,
        replicasPerShard=0,
        resources=RESOURCES,
        tls={"mode": "Required", "clientAuthentication": "Required"},
        auth={"defaultUser": "Disabled"},
        users=[
            {"name": "reports", "acl": ["cert=spiffe://test/reports", "+acl|whoami"]},
            {"name": "admin", "passwordSecretName": "certificates-admin", "acl": ["~*", "+@all"]},
        ],
        userPolicy={"certificateUri": "spiffe://test/ns/$(NAMESPACE)/sa/$(NAME)"},
        config={"audit-log": "yes", "audit-log-events": "denial login admin"},
    )
    spec = {"clusterName": deployment.name, "acl": ["~shop:*", "+@all"]}
    user = {"apiVersion": API_VERSION, "kind": USER_KIND, "metadata": {"name": "cart"}, "spec": spec}
    platform.kubectl("apply", "-f", "-", input=yaml.safe_dump(user))
    platform.kubectl("wait", "redoubtuser/cart", "--for=condition=Ready", "--timeout=240s", timeout_s=300)
    deployment.wait_ready()
    for kind in ("UsersApplied", "ConfigApplied"):
        deployment.wait_until(lambda kind=kind: deployment.condition(kind) == "True", TIMEOUT_S, kind)

    made, ca = Authority(tmp_path), deployment.read_secret(f"{deployment.name}-ca")
    (tmp_path / "ca.crt").write_bytes(ca["tls.crt"])
    (tmp_path / "ca.key").write_bytes(ca["tls.key"])
    [(host, port)] = deployment.addresses()

    def client(name: str, uri: str) -> redis.Redis:
        made.sign(name, extensions=f"subjectAltName=URI:{uri}")
        return redis.Redis(host, port, ssl_check_hostname=False, **made.redis_py_options(name))

    cart = client("cart", "spiffe://test/ns/default/sa/cart")
    assert (cart.acl_whoami(), cart.set("shop:1", "apples")) == ("redoubtuser.default.cart", True)
    with pytest.raises(redis.exceptions.NoPermissionError):
        cart.script_flush()
    assert client("reports", "spiffe://test/reports").acl_whoami() == "reports"
    for name in (OPERATOR_USER, "admin", "default"):
        with pytest.raises(redis.AuthenticationError):
            client(name, name).acl_whoami()

    connect = [sys.executable, "-m", "redoubt_operator.kubectl.plugin", "connect", deployment.name]
    shown = subprocess.check_output(connect, input="GET shop:1\n", env=platform.environment, text=True)
    assert shown.strip() == "apples"

    def denied_commands() -> list[str]:
        lines = platform.kubectl("logs", deployment.running_pods()[0], "-c", "server").splitlines()
        records = [json.loads(line) for line in lines if line.startswith('{"audit":"denial"')]
        return [one["command"] for one in records if one["user"] == "redoubtuser.default.cart"]

    deployment.wait_until(lambda: denied_commands() == ["script|flush"], TIMEOUT_S, "the denial is logged")
    platform.kubectl("delete", "redoubtuser/cart", "secret/certificates-admin")
