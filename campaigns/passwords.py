"""Change, rename and delete the password Secret under load, while members are killed.

    python -m campaigns passwords [--rounds 20] [--seed N]

Each round writes a new password to the Secret, switches to a Secret with another name, and then deletes that
Secret. Each step kills a random member, so that its container restarts with whatever the kubelet has mounted.

One client writes with the old password until the status says that it expires. Another client writes with the
new password as soon as the status reports it as valid. Both also log in to every member continuously. No
login may be refused, and no acknowledged write may be lost. Other client errors from the kills do not count.

The exit code is 1 if an acknowledged key was lost, a login was refused, or a password did not become valid.
The run starts its own devcluster, or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import secrets
import threading
import time
from contextlib import ExitStack, suppress
from datetime import datetime
from random import Random
from typing import Any, Final

import redis
from redis.backoff import NoBackoff
from redis.cluster import ClusterNode, RedisCluster
from redis.retry import Retry

from bench.support.platforms import read_options
from bench.support.report import ROTATION
from campaigns.runner import campaign_parser, run_rounds
from devcluster.deployment import THREE_SHARDS, Deployment
from devcluster.workloads.cluster_writer import ClusterWriter

# How long the previous password stays valid. A killed member must have time to restart.
KEEP_S: Final = 15
# The status has a resolution of one second. The cluster uses this machine's clock.
MARGIN_S: Final = 1.0
KILL_PAUSE_MAX_S: Final = 1.0
VALID_LIMIT_S: Final = 120
SETTLE_LIMIT_S: Final = 240
LOGIN_PAUSE_S: Final = 0.05


def main() -> int:
    """Run the campaign, and return the exit code."""
    description = "Rotate passwords under load while servers are killed."
    options = read_options(campaign_parser(description, rounds=20))
    rounds, report, is_settled = run_rounds(PasswordRounds, "passwords", options, ROTATION)
    report.times("Secret changed until the password works, with a server killed", rounds.valid_s or [0.0])
    report.say(f"acknowledged keys lost: {len(rounds.lost)}, logins refused: {len(rounds.refused)}")
    for refusal in rounds.refused[:5]:
        report.say(refusal)
    report.close()
    return 1 if rounds.lost or rounds.refused or not is_settled else 0


class Logins(threading.Thread):
    """A thread that keeps logging in to every member with one password. `refused` has the rejections."""

    def __init__(self, deployment: Deployment, password: str) -> None:
        super().__init__(daemon=True, name="logins")
        self._deployment = deployment
        self._password = password
        self._stopping = threading.Event()
        self.refused: list[str] = []

    def run(self) -> None:
        """Try each member in turn. An unreachable member does not count as a refusal."""
        while not self._stopping.is_set():
            with suppress(RuntimeError, OSError):  # A busy API server must not end this thread.
                for host, port in self._deployment.addresses():
                    if answer := login(host, port, self._password):
                        self.refused.append(f"{host}: {answer}")
            time.sleep(LOGIN_PAUSE_S)

    def __enter__(self) -> Logins:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self.join()


def login(host: str, port: int, password: str, **options: Any) -> str:
    """Log in to a member. Return the authentication error, or an empty string."""
    once = Retry(NoBackoff(), 0)
    options |= {"socket_timeout": 2, "protocol": 2, "retry": once}
    client = redis.Redis(host=host, port=port, password=password, **options)
    try:
        client.ping()
    except redis.exceptions.AuthenticationError as error:
        return str(error)
    except redis.exceptions.RedisError, OSError:
        return ""
    finally:
        client.close()
    return ""


class PasswordRounds:
    """Password rotation rounds on one RedoubtCluster. Call `begin` once, then `run` for each round."""

    def __init__(self, deployment: Deployment, random: Random) -> None:
        self._deployment = deployment
        self._random = random
        self._secret = f"{deployment.name}-auth"
        self._password = ""
        self.lost: list[str] = []
        self.refused: list[str] = []
        self.valid_s: list[float] = []

    def begin(self) -> None:
        """Create the cluster."""
        self._apply(None)
        self._deployment.wait_ready()
        self._deployment.wait_synced()
        self._password = self._deployment.password

    def run(self, number: int) -> str:
        """Run one round and return a summary. Raise TimeoutError if a password does not become valid."""
        before = len(self.refused), len(self.lost)
        writes = self._replace(self._secret)
        renamed = f"{self._deployment.name}-own-{number}"
        writes += self._replace(renamed)
        self._delete_secret(renamed)
        return (
            f"round {number}: new passwords valid after {self.valid_s[-2]:.1f} and {self.valid_s[-1]:.1f} s; "
            f"{writes} writes acknowledged, {len(self.lost) - before[1]} lost, "
            f"{len(self.refused) - before[0]} logins refused"
        )

    def _replace(self, secret: str) -> int:
        """Rotate to a new password in this Secret under load. Return the number of writes."""
        deployment, old, new = self._deployment, self._password, secrets.token_urlsafe(18)
        with ExitStack() as with_old, ExitStack() as with_new:
            clients = [self._client(with_old, old, f"old-{new}")]
            began = time.monotonic()
            version = deployment.write_secret(secret, password=new)
            if secret != self._secret:
                self._apply(secret)
            self._kill_one()
            deployment.wait_until(lambda: self._is_valid(version), VALID_LIMIT_S, "the new password is valid")
            self.valid_s.append(time.monotonic() - began)
            clients.append(self._client(with_new, new, f"new-{new}"))
            until_s = datetime.fromisoformat(self._auth()["previousValidUntil"]).timestamp()
            time.sleep(max(0.0, until_s - MARGIN_S - time.time()))
            with_old.close()
            self._secret, self._password = secret, new
            # A new Deployment object reads the new password.
            deployment = Deployment(deployment.platform, deployment.name, deployment.namespace)
            self._deployment = deployment
            deployment.wait_until(
                lambda: "previousValidUntil" not in self._auth(), SETTLE_LIMIT_S, "the old password ends"
            )
            deployment.wait_settled(SETTLE_LIMIT_S)
        self.lost += [key for writer, _ in clients for key in deployment.missing_keys(writer)]
        self.refused += [answer for _, logins in clients for answer in logins.refused]
        self.refused += [text for writer, _ in clients for text in writer.errors if "uthentication" in text]
        deployment.wait_until(lambda: self._is_refused_by_all(old), 10, "the old password is refused")
        return sum(len(writer.acknowledged) for writer, _ in clients)

    def _delete_secret(self, secret: str) -> None:
        """Delete the Secret and kill a member. The cluster must report the missing Secret and keep
        serving.
        """
        deployment = self._deployment
        with ExitStack() as running:
            writer, logins = self._client(running, self._password, f"deleted-{secret}")
            deployment.delete_secret(secret)
            deployment.wait_until(
                lambda: deployment.condition("PasswordApplied") == "False", VALID_LIMIT_S, "PasswordMissing"
            )
            self._kill_one()
            deployment.wait_synced(SETTLE_LIMIT_S)
            version = deployment.write_secret(secret, password=self._password)
            deployment.wait_until(lambda: self._is_valid(version), VALID_LIMIT_S, "the Secret is back")
            deployment.wait_settled(SETTLE_LIMIT_S)
        self.lost += deployment.missing_keys(writer)
        self.refused += logins.refused

    def _client(self, stack: ExitStack, password: str, prefix: str) -> tuple[ClusterWriter, Logins]:
        nodes = [ClusterNode(host, port) for host, port in self._deployment.addresses()]
        client = RedisCluster(startup_nodes=nodes, password=password)
        writer = stack.enter_context(ClusterWriter(client, prefix=prefix))
        return writer, stack.enter_context(Logins(self._deployment, password))

    def _kill_one(self) -> None:
        time.sleep(self._random.uniform(0, KILL_PAUSE_MAX_S))
        deployment = self._deployment
        victim = self._random.choice(deployment.running_pods())
        deployment.platform.faults.kill(victim, deployment.namespace)

    def _is_refused_by_all(self, password: str) -> bool:
        return all(login(host, port, password) for host, port in self._deployment.addresses())

    def _is_valid(self, version: str) -> bool:
        """Return whether the status reports this resourceVersion of the Secret as applied."""
        return self._auth().get("resourceVersion") == version

    def _auth(self) -> dict[str, str]:
        found: dict[str, str] = self._deployment.status("auth")
        return found

    def _apply(self, secret: str | None) -> None:
        auth = {"keepPreviousFor": f"{KEEP_S}s", **({} if secret is None else {"secretName": secret})}
        self._deployment.apply(**THREE_SHARDS, auth=auth)
