"""Keep the former names of the fault campaigns working, such as `python -m bench.chaos`.

Importing `bench` installs the finder, which presents this file under each former name. Python then runs this
file as the main module, and the name selects the campaign. A new campaign needs no entry here.
"""

from __future__ import annotations

import runpy
import sys
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec
from importlib.util import spec_from_file_location
from typing import Final

# The argument of `python -m campaigns` for each former module.
FORMER_NAMES: Final = {
    "bench.chaos": "chaos",
    "bench.client_matrix": "client-matrix",
    "bench.crash": "crash",
    "bench.drift": "drift",
    "bench.full_queues": "full-queues",
    "bench.memory_limits": "memory",
    "bench.memory_parity": "memory-parity",
    "bench.move_kills": "resharding",
    "bench.mutants": "mutants",
    "bench.node_failures": "node-failures",
    "bench.password_rounds": "passwords",
    "bench.queue_failovers": "queue-failovers",
    "bench.security_story": "security",
    "bench.site_switchovers": "site-switchovers",
    "bench.soak": "soak",
    "bench.total_loss": "total-loss",
    "bench.upgrade_rounds": "upgrade",
}


class FormerNameFinder(MetaPathFinder):
    """Finds this file under each name in FORMER_NAMES."""

    def find_spec(self, fullname: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return spec_from_file_location(fullname, __file__) if fullname in FORMER_NAMES else None


if __name__ == "__main__":
    sys.argv.insert(1, FORMER_NAMES[__spec__.name])
    runpy.run_module("campaigns", run_name="__main__", alter_sys=True)
