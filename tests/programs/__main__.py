"""Download or build every third-party program that the tests need: `python -m tests.programs`.

Tests also get their programs at first use. `tools/test` runs this module first, so that a download neither
counts toward a test's timeout nor fails late in the run. `--basic` gets only the programs of `make test`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final

from campaigns.client_matrix import drivers
from devcluster import commits, golang, toolchain
from testbed import reference_servers, s3, utilities
from tests.clients import packages
from tests.programs import modules

DOWNLOADS_AT_ONCE: Final = 4
ROOT: Final = Path(__file__).resolve().parents[2]
LOCAL_GO_MODULES: Final = (
    "campaigns/checkers/porcupine",
    "campaigns/client_matrix/programs/goclients",
    "tests/clients/goredis",
    "tests/charts/judge",
)


def build_go_programs() -> None:
    """Build one program after the other, so that they share the compiled standard library."""
    for directory in LOCAL_GO_MODULES:
        golang.build_module(ROOT / directory)
    golang.build_program(modules.REDIS_EXPORTER)


def main() -> int:
    utilities.extend_path()
    basic: list[Callable[[], object]] = [
        toolchain.binaries,
        *(partial(reference_servers.reference_program, name) for name in reference_servers.REFERENCE_SERVERS),
        *(
            partial(utilities.program, one)
            for one in utilities.DEBIAN_PACKAGES
            if one not in utilities.BROWSERS
        ),
    ]
    others: list[Callable[[], object]] = [
        build_go_programs,
        utilities.browser,
        toolchain.helm,
        s3.program,
        packages.python_of_clients,
        packages.modules_of_clients,
        packages.jars_of_clients,
        *(partial(drivers.command_of, language) for language in ("python", "node", "java")),
        partial(commits.build, "8f977e9"),
        partial(commits.build, "e5de73c"),
        partial(commits.build, "9e8ae098"),
        *(partial(golang.download_module, module) for module in modules.WITH_CRDS),
    ]
    jobs = basic if "--basic" in sys.argv else others + basic
    with ThreadPoolExecutor(DOWNLOADS_AT_ONCE) as pool:
        errors = [error for job in [pool.submit(job) for job in jobs] if (error := job.exception())]
    for message in dict.fromkeys(map(str, errors)):
        print(f"error: {message}", file=sys.stderr)
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
