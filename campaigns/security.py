"""Enable TLS and rotate certificates and passwords under load.

    python -m campaigns security [--rounds 10] [--kills]

The steps set `tls.mode` to Allowed and then Required, rotate the certificate, the CA, the password of
`default` and a user's password, and remove that user.

redis-py cluster clients write as `default` and as the user, and reconnect often. TLS clients verify the CA
and the Pod names. Their CA file is updated as a mounted Secret is. No acknowledged write may be lost. Only
two clients may see errors: a plaintext client after TLS is required, and the removed user.

With `random`, each step also kills a master. Shards then need two replicas or volumes, because the first step
is a rolling update.

A CA rotation normally takes ten minutes, because the operator cannot see when the files reach the members.
This scenario can. It makes the members reload the files at once, and backdates the operator's timer.

Each round uses a new cluster. The exit code is 1 if an acknowledged key was lost, a client saw an error, or a
step did not finish. The run starts its own devcluster, or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import secrets
import ssl
import time
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any, Final

import redis
from redis.backoff import NoBackoff
from redis.cluster import ClusterNode, RedisCluster
from redis.connection import SSLConnection
from redis.retry import Retry

from bench.support.platforms import read_options
from bench.support.report import ROTATION
from campaigns.passwords import login
from campaigns.runner import campaign_parser, run_scenarios
from campaigns.scenario import Step
from devcluster.deployment import THREE_SHARDS, Deployment
from devcluster.workloads.cluster_writer import ClusterWriter

USER: Final = "app"
RULES: Final = ("~app:*", "+@read", "+@write", "+@connection", "-@dangerous", "+cluster|slots")
FILES: Final = ("/etc/redoubt-tls/tls.crt", "/etc/redoubt-tls/ca.crt")  # Paths in the member Pods.
LONG_AGO: Final = "redoubt.dev/certificate-changed=2020-01-01T00:00:00Z"
# Clients leave CPU time to the cluster, and reconnect a few times per second.
PAUSE_S: Final = 0.01
RECONNECT_EVERY: Final = 50
# A CA rotation updates the Secret three times. A real kubelet takes up to two minutes for each update.
STEP_LIMIT_S: Final = 480
# A rolling update removes one member of a shard. With one replica and no volume, a killed master would then
# have had the only copy of the data.
SHAPE: Final = {**THREE_SHARDS, "shards": 2, "replicasPerShard": 2}


def main() -> int:
    """Run the campaign, and return the exit code."""
    description = "Enable TLS and rotate certificates and passwords under load."
    options = read_options(campaign_parser(description, rounds=1, has_kills=True))
    return run_scenarios(SecurityScenario, options, ROTATION, **SHAPE)


class SecurityScenario:
    """One run of all steps. `lost` and `errors` are empty after a successful run."""

    def __init__(self, deployment: Deployment, directory: Path, random: Random | None = None) -> None:
        """Keep the clients' CA file in `directory`."""
        self._deployment = deployment
        self._file = directory / "ca.crt"
        self._random = random
        self._user_secret = f"{deployment.name}-{USER}"
        self._user_password = ""
        self._by_name = connection_by_name(deployment)
        self._spec: dict[str, Any] = {}
        self._writers: dict[str, ClusterWriter] = {}
        self._tolerated: dict[str, int] = {}  # By writer, the error count before its access was revoked.
        self._reloaded = ""  # The certificates that the members have loaded.
        self.steps: list[Step] = []
        self.lost: list[str] = []
        self.errors: list[str] = []

    @property
    def writes(self) -> int:
        return sum(len(one.acknowledged) for one in self._writers.values())

    def run(self, **spec: Any) -> None:
        """Run all steps on a new cluster with this spec. Raise TimeoutError if a step does not finish."""
        self._spec = spec
        try:
            self._begin()
            self._encrypt()
            self._renew()
            self._change_passwords()
            self._remove_user()
        finally:
            for writer in self._writers.values():
                writer.stop()
        for name, writer in self._writers.items():
            self.lost += self._deployment.missing_keys(writer)
            self.errors += [f"{name}: {error}" for error in writer.errors[: self._tolerated.get(name)]]

    # --- Steps ------------------------------------------------------------------------------------------

    def _begin(self) -> None:
        deployment, password = self._deployment, secrets.token_urlsafe(18)
        deployment.write_secret(self._user_secret, password=password)
        self._user_password = password
        self._spec["users"] = [{"name": USER, "passwordSecretName": self._user_secret, "acl": list(RULES)}]
        deployment.apply(**self._spec)
        deployment.wait_ready()
        deployment.wait_until(
            lambda: deployment.condition("UsersApplied") == "True", STEP_LIMIT_S, "the user is there"
        )
        deployment.wait_settled(STEP_LIMIT_S)
        self._start("plain", password=deployment.password)
        self._start("app:plain", username=USER, password=password)

    def _encrypt(self) -> None:
        deployment = self._deployment
        self._step("Set `tls.mode: Allowed`", lambda: self._set_mode("Allowed"), middle_s=6)
        self._file.write_bytes(self._certificate()["ca.crt"])
        deployment.ca_file = self._file
        self._start("tls", password=deployment.password)
        self._start("app:tls", username=USER, password=self._user_password)
        self._tolerate("plain", "app:plain")
        self._step("Set `tls.mode: Required`", lambda: self._set_mode("Required"))
        deployment.wait_until(
            lambda: not self._accepts_plaintext(), STEP_LIMIT_S, "nothing is taken without TLS"
        )
        self._stop("plain", "app:plain")

    def _renew(self) -> None:
        before = self._certificate()

        def new_certificate() -> Callable[[], bool]:
            self._deployment.delete_secret(f"{self._deployment.name}-tls")
            return lambda: self._served_certificate().get("tls.crt", before["tls.crt"]) != before["tls.crt"]

        def new_ca() -> Callable[[], bool]:
            self._deployment.delete_secret(f"{self._deployment.name}-ca")
            return lambda: is_replaced(self._served_certificate().get("ca.crt", before["ca.crt"]))

        def is_replaced(bundle: bytes) -> bool:
            return bundle != before["ca.crt"] and bundle.count(b"BEGIN CERTIFICATE") == 1

        self._step("Rotate the certificate", new_certificate)
        self._step("Rotate the CA", new_ca)

    def _change_passwords(self) -> None:
        deployment, new = self._deployment, secrets.token_urlsafe(18)
        secret = f"{deployment.name}-auth"

        def change_default() -> Callable[[], bool]:
            version = deployment.write_secret(secret, password=new)
            return lambda: deployment.status("auth").get("resourceVersion") == version

        def change_user(**passwords: str) -> Callable[[], bool]:
            version = deployment.write_secret(self._user_secret, **passwords)
            return lambda: [one["resourceVersion"] for one in deployment.status("users")] == [version]

        self._step("Rotate the password of `default`", change_default)
        self._start("tls:new", password=new)
        self._stop("tls")
        old, self._user_password = self._user_password, secrets.token_urlsafe(18)
        both = {"password": self._user_password, "previous": old}
        self._step("Add a password to a user", lambda: change_user(**both))
        self._start("app:new", username=USER, password=self._user_password)
        self._stop("app:tls")
        self._step("Remove the user's old password", lambda: change_user(password=self._user_password))
        deployment.wait_until(lambda: self._is_user_refused(old), STEP_LIMIT_S, "the old password is refused")

    def _remove_user(self) -> None:
        def remove_user() -> Callable[[], bool]:
            del self._spec["users"]
            self._deployment.apply(**self._spec)
            return lambda: self._is_user_refused(self._user_password)

        self._tolerate("app:new")
        self._step("Remove the user", remove_user)

    def _step(self, title: str, change: Callable[[], Callable[[], bool]], middle_s: float = 1.0) -> None:
        """Apply a change and wait for its effect. With kills, a master dies within `middle_s` seconds."""
        began = time.monotonic()
        is_done = change()
        if self._random is not None:
            time.sleep(self._random.uniform(0, middle_s))
            self._deployment.kill_master(self._random.randrange(int(self._spec["shards"])), STEP_LIMIT_S)
        self._deployment.wait_until(is_done, STEP_LIMIT_S, title)
        took_s = time.monotonic() - began
        self._deployment.wait_settled(STEP_LIMIT_S)
        gap_s = max(one.journal.gap_since_s(began) for one in self._writers.values())
        self.steps.append(Step(title, took_s, gap_s))

    # --- Clients ----------------------------------------------------------------------------------------

    def _start(self, name: str, **login: str) -> None:
        """Start another writer, and wait for its first acknowledged write."""
        options: dict[str, Any] = dict(login)
        if self._deployment.ca_file is not None:
            options |= {"ssl": True, "ssl_ca_certs": str(self._file), "connection_class": self._by_name}
        nodes = [ClusterNode(host, port) for host, port in self._deployment.addresses()]
        client = RedisCluster(startup_nodes=nodes, **options)
        writer = ClusterWriter(client, prefix=name, pause_s=PAUSE_S, reconnect_every=RECONNECT_EVERY)
        self._writers[name] = writer
        writer.start()
        self._deployment.wait_until(lambda: writer.acknowledged, STEP_LIMIT_S, f"{name} writes")

    def _stop(self, *names: str) -> None:
        for name in names:
            self._writers[name].stop()

    def _tolerate(self, *names: str) -> None:
        """Ignore further errors of these writers."""
        self._tolerated |= {name: len(self._writers[name].errors) for name in names}

    def _accepts_plaintext(self) -> bool:
        """Return whether any member still accepts plaintext connections."""
        options: dict[str, Any] = {"socket_timeout": 5, "retry": Retry(NoBackoff(), 0)}
        for host, port in self._deployment.addresses():
            with redis.Redis(host, port, password=self._deployment.password, **options) as client:
                try:
                    client.ping()
                except redis.ConnectionError:
                    continue
                except redis.TimeoutError:
                    pass  # A timeout is not a refusal.
                return True
        return False

    def _is_user_refused(self, password: str) -> bool:
        """Return whether every member refuses this password for the user."""
        options = {"username": USER, **self._deployment.tls_options}
        return all(login(*address, password, **options) for address in self._deployment.addresses())

    # --- TLS configuration ------------------------------------------------------------------------------

    def _set_mode(self, mode: str) -> Callable[[], bool]:
        self._spec["tls"] = {"mode": mode}
        self._deployment.apply(**self._spec)
        return lambda: self._deployment.tls_applied() == mode

    def _certificate(self) -> dict[str, bytes]:
        return self._deployment.read_secret(f"{self._deployment.name}-tls")

    def _served_certificate(self) -> dict[str, bytes]:
        """Update the clients' CA file. Return the TLS Secret if all members serve it, or else {}."""
        try:
            content = self._certificate()
            if self._file.read_bytes() != content["ca.crt"]:
                renewed = self._file.with_suffix(".new")
                renewed.write_bytes(content["ca.crt"])
                renewed.rename(self._file)
            self._force_reload(content)
            wanted = ssl.PEM_cert_to_DER_cert(content["tls.crt"].decode())
            for address in self._deployment.addresses():
                if ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate(address)) != wanted:
                    return {}
        except RuntimeError, OSError, redis.RedisError:  # A Secret is being recreated, or a member starts.
            return {}
        return content

    def _force_reload(self, content: dict[str, bytes]) -> None:
        """Make every member reload its certificate files once they are mounted, and end the operator's
        wait.
        """
        deployment = self._deployment
        expected = (content["tls.crt"] + content["ca.crt"]).decode()
        if expected == self._reloaded:
            return
        for pod in deployment.pods():
            name, host = pod["metadata"]["name"], pod["status"]["podIP"]
            read = ("exec", name, "-n", deployment.namespace, "--", "cat", *FILES)
            if deployment.platform.kubectl(*read) != expected:
                raise RuntimeError(f"{name} has not received its certificate files yet")
            deployment.client(host).config_set("tls-cert-file", FILES[0])  # Reloads all TLS files.
        secret = f"{deployment.name}-tls"
        words = ("annotate", "secret", secret, "-n", deployment.namespace, "--overwrite", LONG_AGO)
        deployment.platform.kubectl(*words)
        self._reloaded = expected


def connection_by_name(deployment: Deployment) -> type[SSLConnection]:
    """Return a connection class that connects to a Pod IP and verifies that Pod's DNS name.

    Only the cluster's DNS resolves Pod names, and the certificate lists no IP addresses.
    """
    names: dict[str, str] = {}

    def name_of(address: str) -> str:
        if address not in names:
            for pod in deployment.pods():
                host = f"{pod['metadata']['name']}.{deployment.name}-members.{deployment.namespace}.svc"
                names[pod["status"].get("podIP", "")] = host
        return names.get(address, address)

    class ConnectionByName(SSLConnection):
        def _wrap_socket_with_ssl(self, sock: Any) -> Any:
            address = self.host
            self.host = name_of(address)
            try:
                return super()._wrap_socket_with_ssl(sock)  # type: ignore[no-untyped-call]
            finally:
                self.host = address

    return ConnectionByName
