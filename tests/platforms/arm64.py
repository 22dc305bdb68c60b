"""Cross-compile the server for arm64, and test it under QEMU's user-mode emulation.

The target is Debian's Python of this Python's version. Emulation shows neither the speed nor the weaker
memory ordering of a real CPU.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import zipfile
from pathlib import Path

from testbed import debian
from testbed.pods.client import Client
from testbed.processes import ROOT, WAIT_MS_MAX, ServerProcess, server_command, until

PYTHON = f"python{sysconfig.get_python_version()}"
COMPILER = "aarch64-linux-gnu-gcc"
WHEEL_PLATFORMS = ("manylinux2014", *(f"manylinux_2_{minor}" for minor in range(17, 29)))
TESTS = [f"tests/redoubt/{name}" for name in ("data", "resp", "scripting", "persist", "value_types")]
# Bytes above 127 and negative numbers matter, because a plain `char` is unsigned on arm64.
WRITES_AND_READS = [
    ("SET K välue", "GET K"),
    ("RPUSH K -1 -129 -40000 -9000000 -5000000000 é", "LRANGE K 0 -1"),
    ("SADD K -1 200 -70000", "SMEMBERS K"),
    ("HINCRBYFLOAT K é -0.1", "HGETALL K"),
    ("ZADD K -0.1 é 1e300 b -0.1 z", "ZRANGE K 0 -1 WITHSCORES"),
    ("GEOADD K 13.361389 -38.115556 é", "ZSCORE K é"),
    ("PFADD K ä ö ü", "GET K"),
    ("BITFIELD K SET i8 3 -100", "GET K"),
    ("XADD K 1-1 é -5", "XRANGE K - +"),
    ("BF.MADD K ä ö", "BF.MEXISTS K ä ö ü"),
    ('JSON.SET K $ {"é":[-0.1,1e30]}', "JSON.GET K"),
]


def check() -> None:
    with tempfile.TemporaryDirectory(prefix="redoubt-arm64-") as directory:
        work = Path(directory)
        python = emulated_python(work)
        cross_compile(ROOT, work)
        emulated = [str(python), "-m", "redoubt.main"]
        assert b"build=compiled" in subprocess.check_output([*emulated, "--version"])
        replicate_between(emulated, server_command())
        replicate_between(server_command(), emulated)
        run_tests(python, TESTS)


def target_root() -> Path:
    return debian.unpack_for_architecture("arm64", PYTHON, f"lib{PYTHON}-dev", "libstdc++6")


def emulated_python(work: Path) -> Path:
    """Return a program that runs Python for arm64 with the packages in work/packages."""
    requirements = subprocess.check_output(
        [sys.executable, ROOT / "tools/extra", "demo", "search"], text=True
    )
    words = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--only-binary=:all:"]
    words += [f"--platform={name}_aarch64" for name in WHEEL_PLATFORMS]
    words += [f"--target={work}/packages", f"--constraint={ROOT}/constraints.txt"]
    words.append("async-timeout")  # pip evaluates markers for this Python, but the target may be older.
    subprocess.run([*words, *requirements.splitlines(), "pytest", "pytest-timeout", "hypothesis"], check=True)
    qemu = debian.unpack_with_dependencies("qemu-user-static") / "usr/bin/qemu-aarch64-static"
    root, launcher = target_root(), work / "python"
    if not (root / "lib").exists():
        (root / "lib").symlink_to("usr/lib")
    # -0 makes the launcher `sys.executable`. QEMU's default CPU is slow, because it authenticates pointers.
    command = [qemu, "-cpu", "neoverse-n1", "-L", root, "-0", launcher, root / "usr/bin" / PYTHON]
    debian.write_launcher(launcher, command, {"PYTHONHOME": f"{root}/usr", "PYTHONPATH": f"{work}/packages"})
    return launcher


def cross_compile(project: Path, work: Path) -> None:
    """Install the project into work/packages. The generated C is the same for both architectures."""
    compiler = COMPILER
    if not shutil.which(COMPILER):
        tools = debian.unpack_with_dependencies("gcc-aarch64-linux-gnu", "libc6-dev-arm64-cross")
        libraries = f"LD_LIBRARY_PATH={tools}/usr/lib/x86_64-linux-gnu"
        compiler = f"env {libraries} {tools}/usr/bin/{COMPILER} --sysroot={tools}"
    headers = target_root() / "usr/include"
    # In CC, the target's headers come before those of this Python.
    variables = {
        "CC": f"{compiler} -I{headers}/{PYTHON} -idirafter {headers}",
        "CFLAGS": "-fcf-protection=none",
    }
    subprocess.run(
        [ROOT / "tools/build-wheel", sys.executable, project, work], env=os.environ | variables, check=True
    )
    with zipfile.ZipFile(next(work.glob("redoubt-*.whl"))) as wheel:
        for entry in wheel.infolist():
            entry.filename = entry.filename.replace("x86_64", "aarch64")
            wheel.extract(entry, work / "packages")


def run_tests(python: Path, paths: list[str]) -> None:
    options = ["-o", "pythonpath=.", "--timeout=3000", "-m", "not process and not differential and not slow"]
    subprocess.run([python, "-m", "pytest", *options, *paths], cwd=ROOT, check=True)


def replicate_between(master_command: list[str], replica_command: list[str]) -> None:
    """Send each value once in the snapshot of a full sync, and once in the replication stream."""
    with (
        ServerProcess(master_command, ["--repl-diskless-sync-delay", "0"]) as first,
        ServerProcess(replica_command) as second,
    ):
        master, replica = Client(first.port), Client(second.port)
        for route in ("snapshot", "stream"):
            for write, _ in WRITES_AND_READS:
                master.must(*with_key(write, route + write))
            replica.must("REPLICAOF", "127.0.0.1", first.port)
            until(lambda: replica.info("replication")["master_link_status"] == "up", "the replica is in sync")
            assert master.must("WAIT", 1, WAIT_MS_MAX) == 1
            for write, read in WRITES_AND_READS:
                words = with_key(read, route + write)
                assert replica.must(*words) == master.must(*words), words


def with_key(command: str, key: str) -> list[str]:
    return [key if word == "K" else word for word in command.split()]
