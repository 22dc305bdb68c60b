"""The Pod profile: the configuration that the operator derives from a sample manifest.

The directives come from the operator's code, so every user of a profile follows a change of the defaults.
A profile does not create the ACL users of a spec. Clients authenticate as `default`, with `PASSWORD`.

The memory campaign and the drift test use the profile unchanged. The other users differ from a Pod:

- The soak test has lower limits for requests and subscribers.
- The crash campaign has no replica, so that only the AOF can restore a write, and rewrites the AOF often.
- The tests in `tests/clients/` have a node timeout of 60 s, so that a busy machine causes no failover.
- The suites of client libraries have the same timeout, and no password, because they do not authenticate.
- Benchmarks with `--mode pod-cluster` or `pod-replicated` have no automatic snapshots or AOF rewrites.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import yaml

from redoubt_operator.resource.directives import LUA_LIMIT, MEMORY_LIMIT, directives, sized_directives
from redoubt_operator.resource.maxmemory import maxmemory_for, memory_limit_bytes
from redoubt_operator.resource.memory import EvictionPolicy
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec, read_spec
from redoubt_operator.resource.tls import TlsMode, phase_directives
from redoubt_operator.resource.topology import PROTOCOL, Topology, sentinel_directives, topology_directives
from testbed.pods.limits import find_cgroup_parent
from testbed.processes import ROOT, server_command
from testbed.reference_servers import reference_program

SAMPLES: Final = ROOT / "manifests/samples"
PASSWORD: Final = "pod-password"
# The name of the cluster, which is also the master name for Sentinel clients.
NAME: Final = "mymaster"
PASSWORD_FILES: Final = ("requirepass-file", "masterauth-file")
# Overrides for a test whose subject is not failure detection. A busy machine can stall a server for longer
# than the node timeout of a Pod.
NO_FAILURE_DETECTION: Final = {"cluster-node-timeout": "60000"}
REFERENCE_PROGRAMS: Final = ("redis-server", "valkey-server")
REDOUBT_ONLY: Final = (
    *("await-role", "snapshot-mode", "metrics-port", "metrics-tls", MEMORY_LIMIT, LUA_LIMIT, PROTOCOL),
    *PASSWORD_FILES,
    *sentinel_directives(NAME),
)


@dataclass(frozen=True, slots=True)
class PodProfile:
    """The settings that all members of a cluster share."""

    command: tuple[str, ...]
    spec: ClusterSpec
    cgroup_parent: Path | None
    """The cgroup below which the members run. None selects the fallback of `limits.py`."""
    overrides: Mapping[str, str] = field(default_factory=dict)
    """Directives that differ from a Pod."""
    password: str = PASSWORD
    """Empty for a third-party test suite that cannot authenticate."""

    @property
    def limit_bytes(self) -> int:
        limit_bytes = memory_limit_bytes(self.spec)
        assert limit_bytes is not None, "a Pod profile needs a spec with a memory limit"
        return limit_bytes

    @property
    def maxmemory_bytes(self) -> int:
        return maxmemory_for(self.spec, self.limit_bytes)

    @property
    def evicts(self) -> bool:
        return self.spec.memory.eviction_policy is not EvictionPolicy.NOEVICTION

    @property
    def has_tls(self) -> bool:
        return self.spec.tls.mode is not TlsMode.OFF

    @property
    def is_reference(self) -> bool:
        """Return whether the command starts Redis or Valkey."""
        return any(Path(word).name in REFERENCE_PROGRAMS for word in self.command)

    @property
    def has_cluster_bus(self) -> bool:
        """Return False for the Replicated topology on a reference server, which uses REPLICAOF."""
        return not self.is_reference or self.spec.topology is Topology.CLUSTER

    def for_reference(self, name: str) -> PodProfile:
        """Return the same Pod with a reference server, such as `redis-8.8`."""
        return replace(self, command=(reference_program(name),))

    def directives(self) -> dict[str, str]:
        """Return redis.conf with the ports and paths of a Pod, or the equivalent for a reference server."""
        found = directives(self.spec) | topology_directives(NAME, self.spec.topology)
        if self.has_tls:
            found |= phase_directives(self.spec.tls, self.spec.tls.phase_wanted)
        if not self.password:
            found = {name: value for name, value in found.items() if name not in PASSWORD_FILES}
        if self.is_reference:
            found |= self.sized_directives() | {"requirepass": self.password, "masterauth": self.password}
            found["cluster-enabled"] = "yes" if self.has_cluster_bus else "no"
            return {name: value for name, value in found.items() if name not in REDOUBT_ONLY}
        return found | (self.spec.durability.directives() if self.spec.durability.is_synchronous else {})

    def sized_directives(self) -> dict[str, str]:
        """Return the hard limit and the buffer sizes, which the operator sends to a running server."""
        sized = sized_directives(self.spec, self.limit_bytes)
        chosen = {*self.spec.config, *self.overrides}
        return {name: value for name, value in sized.items() if name not in chosen}


def pod_profile(
    sample: str = "cluster",
    command: Sequence[str] = (),
    limit_bytes: int = 0,
    overrides: Mapping[str, str] | None = None,
    **fields: object,
) -> PodProfile:
    """Return the profile of a sample manifest. The default command starts the server under test."""
    spec = sample_spec(sample, limit_bytes, **fields)
    return PodProfile(tuple(command or server_command()), spec, find_cgroup_parent(), overrides or {})


def sample_spec(sample: str, limit_bytes: int = 0, **fields: object) -> ClusterSpec:
    """Read the spec of a sample. `fields` replace top-level fields, as in `tls={"mode": "Required"}`."""
    raw = yaml.safe_load((SAMPLES / f"{sample}.yaml").read_text())["spec"]
    if limit_bytes:
        raw["resources"] = {"limits": {"memory": str(limit_bytes)}}
    if "persistence" in fields:  # Persistence needs a volume, and every member has a directory.
        raw.setdefault("storage", {"size": "1Gi"})
    spec = read_spec(raw | fields)
    if isinstance(spec, InvalidSpec):
        raise ValueError(f"the spec based on {sample}.yaml is invalid: {', '.join(spec.messages)}")
    return spec
