"""The reference servers: Redis and Valkey, downloaded into the cache at first use.

Redis 8.6 and 8.8 and Valkey 9.1 come from conda-forge. The others come from Debian, whose builds have the
security fixes that changed Lua's sandbox and some replies. They run with Debian 13's loader and libraries.
Redis 7.0 is first on the PATH of every test, so `redis-server` and `redis-cli` do not depend on what the
machine has installed.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from devcluster import prebuilt
from devcluster.state import cache_directory
from testbed import debian

DEFAULT: Final = "redis-7.0"
DEBIAN_SUITES: Final = {DEFAULT: "bookworm", "redis-8.0": "trixie", "valkey-8.1": "trixie"}
CONDA_PACKAGES: Final = {
    "redis-8.6": "redis-server==8.6.2",
    "redis-8.8": "redis-server==8.8.0",
    "valkey-9": "valkey-server==9.1.0",
}
REFERENCE_SERVERS: Final = (*DEBIAN_SUITES, *CONDA_PACKAGES)
# The value of rdb-format with which a server reads all that it supports, whatever else the dataset has.
RDB_FORMATS: Final = {
    "redis-7.0": "redis-7.0",
    "redis-8.0": "redis-7.4",
    "redis-8.6": "redis-8.6",
    "redis-8.8": "redis-8.8",
    "valkey-8.1": "valkey",
    "valkey-9": "valkey-9.1",
}
LIBRARIES: Final = (
    "libc6", "libgcc-s1", "libstdc++6", "libatomic1", "libjemalloc2", "liblzf1", "libssl3t64", "libsystemd0",
    "libcap2", "libzstd1", "zlib1g",
)  # fmt: skip
# The executable behind each program. The server's mode depends on the name that it is started with. "server"
# is last because its launcher marks the set as complete.
FILES: Final = {
    "cli": "cli",
    "benchmark": "benchmark",
    "check-aof": "check-aof",
    "check-rdb": "check-rdb",
    "sentinel": "check-rdb",
    "server": "check-rdb",
}


def reference_program(name: str) -> str:
    """Return the path of a reference server. Raises RuntimeError if it cannot be downloaded."""
    family = name.partition("-")[0]
    if name in CONDA_PACKAGES:
        return str(prebuilt.install(CONDA_PACKAGES[name]) / f"{family}-server")
    server = launchers(name) / f"{family}-server"
    if not server.exists():
        files = debian.unpack_from_suite(DEBIAN_SUITES[name], f"{family}-tools") / "usr/bin"
        libraries = next(debian.unpack_from_suite("trixie", *LIBRARIES).glob("usr/lib/*-linux-gnu"))
        loader = next(libraries.glob("ld-linux-*.so.*"))
        for program, file in FILES.items():
            command = [str(loader), "--argv0", f"{family}-{program}", "--library-path", str(libraries)]
            debian.write_launcher(
                server.with_name(f"{family}-{program}"), [*command, files / f"{family}-{file}"], {}
            )
    return str(server)


def launchers(name: str = DEFAULT) -> Path:
    """Return the directory that has the programs of a server from Debian once it is downloaded."""
    return cache_directory() / "reference" / name


if __name__ == "__main__":  # For scripts: PATH=$(python -m testbed.reference_servers):$PATH
    print(Path(reference_program(DEFAULT)).parent)
