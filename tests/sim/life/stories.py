"""Short sequences of steps, each of which opens a window that chance rarely hits.

`runs.py` draws the other arguments, and fills the run with other steps. `then` is about the wait after a
step. A story applies if the layout allows all its steps.
"""

from __future__ import annotations

from typing import Final

from tests.sim.life.layout import TINY_MEMORY

# With RDB persistence, the standby then has writes that the primary has lost.
LOSING_CRASH: Final = "save in=primary then=1s, kill scope=shard in=primary then=3s"
# For the layouts with an administrator, an audit of the copies, sites or a migration.
STORIES: Final = (
    "promote",
    "isolate on=replica then=1s, promote on=same",
    "isolate on=master then=100ms, promote on=replica then=2s",
    "cut-link on=master then=1s, kill on=master, promote on=replica",
    "misconfigure, kill",
    "misconfigure scope=shard live=yes, isolate on=replica then=1s, promote on=same",
    "black-out",
    "save, black-out",
    "evict",
    "isolate on=master then=100ms, evict, promote on=replica",
    "scale then=0, await-switch then=0, cut-link on=master, kill on=same",
    "scale then=0, await-switch then=0, freeze on=master",
    "isolate on=replica then=2s, flood, shut-down-node on=master",
    "lag scope=shard then=9s, shut-down-node on=master",
    "restart, shut-down-node",
    "delete-claims, hibernate",
    "cut-over",
    "stop-migration",
    "stop-migration start=late then=2s, switch-over then=4s",
    "cut-source",
    "kill-source",
    "kill-cutover",
    "promote-source, cut-over",
    "switch-source, cut-over",
    "cut-over then=500ms, switch-source",
    "cut-over then=500ms, kill",
    "stop-operator, cut-over then=2s, stop-migration",
    "repair then=3s, stop-operator for=4s then=0, stop-migration marker=deleted then=6s",
    "scale, cut-over",
    "name-primary in=standby",
    "name-primary in=standby then=0, await-switch then=0, kill on=master",
    "name-primary in=standby then=0, await-switch then=0, cut-site scope=member then=2s",
    "name-primary in=standby, cut-site",
    "name-primary in=standby then=0, hibernate in=standby",
    "scale, name-primary in=standby",
    f"{LOSING_CRASH}, scale then=3s, name-primary in=standby then=4s",
    "delay-sites, isolate on=master in=primary then=8s",
    "cut-site, flood in=primary, scale",
    "cut-site in=primary then=4s, scale then=6s, kill on=master in=primary",
    "cut-site in=primary, force-promotion in=standby",
    "cut-site in=primary, force-promotion in=standby, kill",
    "cut-site in=primary scope=member, scale, cut-site in=primary, force-promotion in=standby",
)
# Each cause for which Pods are created, under a LimitRange that is too low.
LOWERED_STORIES: Final = (
    "restart",
    "restart then=6s, kill on=replica",
    "restart then=6s, cut-link on=replica for=6s then=0, kill on=same",
    "kill state=back-off for=10s",
    "kill on=replica state=back-off for=10s",
    "delete-pod",
    "delete-pod on=replica then=8s, switch-over on=replica by=annotation",
    "restart then=3s, delete-pod on=replica then=4s, kill on=master",
    "drain on=replica then=8s, drain on=master",
    "quota, restart",
    "set-replicas replicas=2 then=8s, revert",
    "revert",
)
# For the autoscaled layouts. The data grows while a node is lost, also at each stage of a scale-in.
GROWTH: Final = "fill percent=88 then=0, await-growth then=0, repair"
GROWTH_STORIES: Final = (
    f"power-off then=8s, {GROWTH}",
    f"calm-down for=9s, power-off then=8s, {GROWTH}",
    f"calm-down for=9s then=0, await-scale-in then=0, power-off then=8s, {GROWTH}",
    f"scale then=300ms, power-off then=8s, {GROWTH}",
)
# A cluster is to shrink while nobody can know the size of its data.
STRANDED: Final = "kill on=replica for=3s then=0, lose-node on=master then=2s"
STRANDED_STORIES: Final = (
    f"{STRANDED}, set-memory memory={TINY_MEMORY} then=40s, kill on=master",
    f"lose-node, hibernate for=2s then=1s, set-memory memory={TINY_MEMORY} then=20s, kill on=master",
)
MIGRATING_STORIES: Final = ("calm-down for=9s then=10s", "cut-source then=0, calm-down for=9s then=10s")
# All members start again under a lower LimitRange default, which no check of the spec can see.
LOWERED: Final = f"limit-range memory={TINY_MEMORY}"
DEFAULTED_STORIES: Final = (
    f"repair then=8s, {LOWERED} then=0, recreate then=8s",
    f"hibernate for=4s then=2s, {LOWERED} then=10s",
    f"{LOWERED} then=0, delete-pod scope=shard then=8s",
    f"{LOWERED} then=0, delete-pod on=replica then=4s, kill on=master",
)
# For the layouts with `reinstalls=on`. A person deletes only a cluster that has recovered from all faults.
CALM: Final = "repair then=8s"
OWNED: Final = f"{CALM}, set-reclaim reclaim=Delete then=2s"
REINSTALL_STORIES: Final = (
    f"{CALM}, recreate memory={TINY_MEMORY} then=3s",
    f"{CALM}, recreate memory={TINY_MEMORY}, revert",
    f"{CALM}, set-memory memory={TINY_MEMORY} then=3s, recreate then=3s",
    "repair then=0, fill percent=88 then=20s, fill percent=88 then=20s, recreate then=3s",
    f"{OWNED}, set-reclaim reclaim=Retain, recreate",
    f"{OWNED}, pause then=1s, set-reclaim reclaim=Retain then=1s, recreate",
    "pause, kill",
    "pause, isolate on=master",
    "isolate on=master, pause",
    "scale, pause",
    "restart, pause",
    "hibernate then=1s, pause",
    "lose-job-node then=0, back-up then=3s",
    "back-up then=3s, back-up then=1s, lose-job-node then=3s",
    "back-up then=3s, lose-job-node then=0, restore then=6s",
)
