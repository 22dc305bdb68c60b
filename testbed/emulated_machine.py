"""Run a command as root in an emulated x86-64 machine with Debian's kernel and cgroup v2.

The machine has no network, sees some directories of the host read-only, and has an empty disk at /tmp. All
programs come from `debian.py`, so neither root nor KVM is necessary. `pods/cgroup_v2.py` calls this module.

User-mode Linux runs programs at native speed between their system calls and page faults. If that kernel does
not boot, for example without ptrace, QEMU emulates every instruction, which is much slower.

Sources: qemu-system(1), linux.uml(1), and the kernel's 9p.rst and ramfs-rootfs-initramfs.rst.
"""

from __future__ import annotations

import lzma
import os
import platform
import re
import shlex
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from testbed import debian

# The kernel sizes its limit for all TCP buffers from this, and that limit must not hide a cgroup's.
MEMORY_MIB: Final = 8192
DISK_BYTES: Final = 4 << 30
# In QEMU, a boot takes about 20 s of CPU time.
BOOT_S_MAX: Final = 600
# The oldest model that NumPy supports, because the emulation of newer vector instructions is slow. The
# machine has one CPU, because a boot with several can hang on a busy host.
CPU_MODEL: Final = "Nehalem"
QEMU_MODULES: Final = ("virtio_pci", "virtio_blk", "9pnet_virtio", "9p", "crc32c_generic", "ext4")
KERNEL_OPTIONS: Final = "loglevel=2 mitigations=off init_on_alloc=0 cryptomgr.notests"
QEMU_SHARE: Final = "-t 9p -o ro,trans=virtio,cache=loose,msize=262144 share{number}"
# The second serial port carries an empty line after the boot, and then the exit code. If a setup step fails,
# the kernel panics and the machine exits.
INIT: Final = """#!/boot/busybox sh
set -e
/boot/busybox --install -s /boot
export PATH=/boot
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mount -t cgroup2 cgroup2 /sys/fs/cgroup
echo +memory >/sys/fs/cgroup/cgroup.subtree_control
sysctl -qw vm.overcommit_memory=1
ip link set lo up
ulimit -n 65536
for module in /boot/*.ko; do insmod "$module"; done
mke2fs -i 1048576 {disk} >/dev/null
mount -t ext4 {disk} /tmp
{mounts}
cd {directory}
echo >/dev/ttyS1
set +e
/usr/bin/env PATH=/usr/bin HOME=/tmp {command}
echo $? >/dev/ttyS1
sleep 1  # The host must read the last output.
poweroff -nf
"""


@dataclass(frozen=True, slots=True)
class Emulator:
    """One way to boot a kernel. `share` has the arguments of mount(8) for a directory of the host."""

    kernel_package: str
    modules: tuple[str, ...]
    disk: str
    share: str
    start: Callable[[Path, Path, Sequence[Path]], subprocess.Popen[bytes]]


def run_emulated(command: Sequence[str], shared: Sequence[Path], needs_huge_pages: bool = False) -> int:
    """Return the exit code of the command. The current directory must be below a shared directory."""
    if platform.machine() != "x86_64":
        raise RuntimeError("the emulated machine runs this machine's programs, so it needs an x86-64 host")
    directories = outermost([Path("/usr"), *shared])
    for emulator in (
        Emulator("user-mode-linux", ("ipv6",), "/dev/ubda", "-t hostfs -o ro,{path} none", _start_user_mode),
        Emulator("linux-image-amd64", QEMU_MODULES, "/dev/vda", QEMU_SHARE, _start_qemu),
    ):
        if needs_huge_pages and emulator.start is _start_user_mode:
            continue
        report = _run(emulator, command, directories)
        if report.strip().isdigit():
            return int(report)
        if report:
            break
        print(f"The kernel of {emulator.kernel_package} did not boot.", flush=True)
    raise RuntimeError("the emulated machine stopped before the command ended. See its output above.")


def outermost(directories: Sequence[Path]) -> list[Path]:
    """Return the directories that are not inside another of the directories."""
    paths = {directory.absolute() for directory in directories}
    return sorted(path for path in paths if paths.isdisjoint(path.parents))


def modules_in_load_order(kernel: Path, names: Sequence[str]) -> dict[str, bytes]:
    """Return the modules after their dependencies. A module without a file is built into the kernel."""
    files = {path.name.partition(".")[0]: path for path in kernel.rglob("*.ko*")}
    ordered: dict[str, bytes] = {}

    def add(name: str) -> None:
        if name in files and name not in ordered:
            content = files[name].read_bytes()
            content = lzma.decompress(content) if files[name].suffix == ".xz" else content
            for dependency in b",".join(re.findall(rb"\0depends=([\w,-]*)", content)).split(b","):
                add(dependency.decode())
            ordered[name] = content

    for name in names:
        add(name)
    return ordered


def _run(emulator: Emulator, command: Sequence[str], directories: Sequence[Path]) -> str:
    """Return the output of the second serial port."""
    kernel = debian.unpack_with_dependencies(emulator.kernel_package)
    with tempfile.TemporaryDirectory(prefix="redoubt-machine-") as name:
        work = Path(name)
        _write_initramfs(work, kernel, emulator.modules, _init_script(emulator, command, directories))
        with (work / "disk").open("wb") as disk:
            disk.truncate(DISK_BYTES)
        (work / "exit-code").touch()
        with emulator.start(work, kernel, directories) as machine:
            try:
                machine.wait(BOOT_S_MAX)
            except subprocess.TimeoutExpired:
                if (work / "exit-code").read_text():
                    machine.wait()
            finally:
                with suppress(ProcessLookupError):  # User-mode Linux has a host process for each of its own.
                    os.killpg(machine.pid, signal.SIGKILL)
        return (work / "exit-code").read_text()


def _init_script(emulator: Emulator, command: Sequence[str], directories: Sequence[Path]) -> str:
    mounts = [
        f"mkdir -p {path}; mount {emulator.share.format(path=path, number=number)} {path}"
        for number, path in enumerate(shlex.quote(str(directory)) for directory in directories)
    ]
    return INIT.format(
        disk=emulator.disk,
        mounts="\n".join(mounts),
        directory=shlex.quote(os.getcwd()),
        command=shlex.join(command),
    )


def _write_initramfs(work: Path, kernel: Path, modules: Sequence[str], script: str) -> None:
    root = work / "root"
    for name in ("boot", "dev", "proc", "sys", "tmp"):
        (root / name).mkdir(parents=True)
    for name in ("bin", "lib", "lib64"):
        (root / name).symlink_to(f"usr/{name}")
    busybox = next(debian.unpack_with_dependencies("busybox-static").glob("**/bin/busybox"))
    shutil.copy(busybox, root / "boot")
    for number, content in enumerate(modules_in_load_order(kernel, modules).values()):
        (root / f"boot/{number:02}.ko").write_bytes(content)
    (root / "init").write_text(script)
    (root / "init").chmod(0o755)
    names = "".join(f"{path.relative_to(root)}\n" for path in sorted(root.rglob("*")))
    archive = subprocess.check_output([busybox, "cpio", "-o", "-H", "newc"], input=names.encode(), cwd=root)
    (work / "initramfs").write_bytes(archive)


def _start_user_mode(work: Path, kernel: Path, directories: Sequence[Path]) -> subprocess.Popen[bytes]:
    # The console makes its descriptors non-blocking and polls them, so it gets pipes of its own. The kernel
    # must lead the process group, or it would start another one.
    pipes = 'exec "$@" > >(cat) 3> >(cat >exit-code)'
    words = [
        *("bash", "-c", pipes, "bash", f"{kernel}/usr/bin/linux.uml", *KERNEL_OPTIONS.split()),
        *(f"mem={MEMORY_MIB}M", "initrd=initramfs", "ubd0=disk", "uml_dir=."),
        *("con=null", "ssl=null", "con0=null,fd:1", "ssl1=null,fd:3"),
    ]
    return subprocess.Popen(words, cwd=work, stdin=subprocess.DEVNULL, start_new_session=True)


def _start_qemu(work: Path, kernel: Path, directories: Sequence[Path]) -> subprocess.Popen[bytes]:
    image = next(kernel.glob("boot/vmlinuz-*"))
    qemu = debian.unpack_with_dependencies("qemu-system-x86")
    words = [
        *(f"{qemu}/usr/bin/qemu-system-x86_64", "-nodefaults", "-display", "none", "-no-reboot"),
        *("-cpu", CPU_MODEL, "-m", str(MEMORY_MIB)),
        *("-kernel", str(image), "-initrd", "initramfs"),
        *("-append", f"console=ttyS0 panic=-1 no_timer_check {KERNEL_OPTIONS}"),
        *("-serial", "stdio", "-serial", "file:exit-code"),
        *("-drive", "file=disk,format=raw,if=virtio,cache=unsafe"),
    ]
    for root in (qemu, Path("/")):  # A package that the machine has is not unpacked.
        words += ["-L", str(root / "usr/share/qemu"), "-L", str(root / "usr/share/seabios")]
    for number, directory in enumerate(directories):
        options = "security_model=none,readonly=on,multidevs=remap"
        words += ["-virtfs", f"local,path={directory},mount_tag=share{number},{options}"]
    libraries = f"{qemu}/usr/lib/x86_64-linux-gnu"
    variables = {
        "LD_LIBRARY_PATH": f"{libraries}:{qemu}/lib/x86_64-linux-gnu",
        "QEMU_MODULE_DIR": f"{libraries}/qemu",
    }
    return subprocess.Popen(
        words, cwd=work, env=os.environ | variables, stdin=subprocess.DEVNULL, start_new_session=True
    )
