"""Two sites with their own control planes and operators: switchovers under load, then a forced promotion.

The sites use TLS, load balancers and a restricted link user, as the disaster recovery guide does. Before each
switchover, the primary gets new values of every type. Afterwards both sites must have equal data, functions
and search results.
"""

from __future__ import annotations

import json
import random
import time
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

from redis.cluster import RedisCluster

from campaigns.sites.counters import Counters, try_increment
from campaigns.sites.load_balancers import LoadBalancers
from devcluster.cluster import DevCluster
from devcluster.deployment import THREE_SHARDS, TIMEOUT_S, Deployment
from redoubt_operator.model.names import ANNOTATION_FORCE_PROMOTION

LIBRARY: Final = """#!lua name=library{number}
redis.register_function('function{number}', function() return {number} end)"""
# The key becomes the first argument.
VALUES: Final = (
    ("SET", "text", "EX", 86_400),
    ("HSET", "text", "standby region"),
    ("RPUSH", "first", "second"),
    ("SADD", "member"),
    ("ZADD", 1.5, "member"),
    ("XADD", "*", "field", "value"),
    ("PFADD", "element"),
    ("GEOADD", 13.4, 52.5, "place"),
    ("JSON.SET", "$", '{"numbers":[1,2.5]}'),
    ("BF.ADD", "item"),
    ("ARSET", 7, "element"),
    ("VADD", "VALUES", 2, 0.5, 1.5, "vector"),
)


class Rehearsal:
    """The sites eu and us. `eu` is the first primary."""

    def __init__(self, resources: ExitStack, clusters: Mapping[str, DevCluster], delay_s: float) -> None:
        """Create the sites, and wait until the standby replicates."""
        self.sites = {name: Deployment(cluster) for name, cluster in clusters.items()}
        self.networks = {
            name: resources.enter_context(LoadBalancers(cluster, "default", 0, delay_s))
            for name, cluster in clusters.items()
        }
        self.primary = "eu"
        members = [{"name": name, "addresses": [one.entry]} for name, one in self.networks.items()]
        shared = {"primary": "eu", "members": members, "passwordSecretName": "link", "caSecretName": "trust"}
        for name, site in self.sites.items():
            site.write_secret("link", password="rehearsal")
            site.write_secret("application", password="shared")
            site.apply(
                **THREE_SHARDS,
                auth={"secretName": "application"},
                tls={"mode": "Required"},
                expose={"type": "LoadBalancer"},
                config={"enable-debug-command": "yes"},  # For DEBUG DIGEST.
                sites={"self": name, "redirectClients": True, **shared},
            )
        self._exchange_cas(clusters["eu"].state.root / "sites-ca.crt")
        self.wait_linked()
        self.clients = {
            name: resources.enter_context(one.cluster_client()) for name, one in self.sites.items()
        }
        self._at_any_node("FT.CREATE", "notes", "PREFIX", 1, "HSET:", "SCHEMA", "text", "TEXT")

    @property
    def standby(self) -> str:
        return next(name for name in self.sites if name != self.primary)

    def switch_over(self, number: int, counters: Counters, apart_s: float) -> float:
        """Edit the sites in random order, this far apart. Return the longest pause of the writes."""
        self._write_values(number)
        counters.take_longest_pause_s()
        first, second = random.sample(list(self.sites.values()), 2)
        self.primary = self.standby
        self._patch(first, {"spec": {"sites": {"primary": self.primary}}})
        time.sleep(apart_s)
        if not counters.are_at(self.standby):
            raise RuntimeError("the switchover began before both sites agreed")
        self._patch(second, {"spec": {"sites": {"primary": self.primary}}})
        second.wait_until(lambda: counters.are_at(self.primary), TIMEOUT_S, "the writes move")
        self.wait_linked()
        return counters.take_longest_pause_s()

    def force_promotion(self, keys: list[str]) -> float:
        """Cut the link and promote the standby. Return the seconds until it has taken a write to each key."""
        for network in self.networks.values():
            network.cut()
        self.primary = self.standby
        site, client = self.sites[self.primary], self.clients[self.primary]
        annotations = {ANNOTATION_FORCE_PROMOTION: str(site.status("sites")["epoch"])}
        began_s = time.monotonic()
        self._patch(
            site, {"metadata": {"annotations": annotations}, "spec": {"sites": {"primary": self.primary}}}
        )
        site.wait_until(lambda: all(try_increment(client, key) for key in keys), TIMEOUT_S, "the promotion")
        elapsed_s = time.monotonic() - began_s
        for network in self.networks.values():
            network.cut(is_cut=False)
        self.wait_linked()
        return elapsed_s

    def wait_linked(self) -> None:
        """Wait until both operators report a working link from the expected primary."""
        for site in self.sites.values():

            def is_linked(site: Deployment = site) -> bool:
                return site.status("sites").get("primary") == self.primary and all(
                    site.condition(type_) == "True" for type_ in ("Ready", "SitesLinked")
                )

            try:
                site.wait_until(is_linked, TIMEOUT_S, "the sites are linked")
            except TimeoutError as error:
                raise TimeoutError(f"{error}\nlast seen: {site.resource()['status']}") from None

    def wait_equal(self) -> None:
        """Wait until both sites have the same data, functions and search results. Stop the writers first."""
        eu, us = self.sites.values()
        eu.wait_until(lambda: _contents(eu) == _contents(us), TIMEOUT_S, "the sites are equal")

    def full_syncs(self) -> int:
        """Return the number of full syncs between the sites."""
        members = [(site, host) for site in self.sites.values() for host, _ in site.addresses()]
        return sum(int(site.member_status(host)["site-full-syncs"]) for site, host in members)

    def _exchange_cas(self, path: Path) -> None:
        for site in self.sites.values():
            site.platform.kubectl("wait", "--for=condition=TLSApplied", "rdc/demo", "--timeout=100s")
        path.write_bytes(b"".join(one.read_secret("demo-tls")["ca.crt"] for one in self.sites.values()))
        for site in self.sites.values():
            site.ca_file = path
            site.write_secret("trust", **{"ca.crt": path.read_text()})

    def _write_values(self, number: int) -> None:
        client = self.clients[self.primary]
        for name, *arguments in VALUES:
            key = f"{name}:{number}"
            _send(client, name, key, *arguments, target_nodes=client.get_node_from_key(key))
        client.function_load(LIBRARY.format(number=number))

    def _at_any_node(self, *words: str | int) -> None:
        _send(self.clients[self.primary], *words, target_nodes=RedisCluster.RANDOM)

    def _patch(self, site: Deployment, patch: Mapping[str, Any]) -> None:
        site.platform.kubectl("patch", "rdc", site.name, "--type=merge", "-p", json.dumps(patch))


def _send(client: Any, *words: object, **options: object) -> Any:
    return client.execute_command(*words, **options)


def _contents(site: Deployment) -> list[Any]:
    """Return each shard's digest and functions, and the documents that a search from that shard finds."""
    found = []
    for shard in range(THREE_SHARDS["shards"]):
        with site.client(site.master_of(shard)["status"]["podIP"]) as master:
            documents = _send(master, "FT.SEARCH", "notes", "region", "NOCONTENT", "LIMIT", 0, 10_000)
            functions = sorted(map(repr, _send(master, "FUNCTION", "LIST", "WITHCODE")))
            found.append((_send(master, "DEBUG", "DIGEST"), functions, sorted(documents[1:])))
    return found
