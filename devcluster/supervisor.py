"""The parent process of a devcluster, which starts the components and restarts any that exit.

Every component and every Pod sets PR_SET_PDEATHSIG, so no process outlives a crash or `kill -9` of the
supervisor. `up` starts the supervisor detached. It holds the state lock and the address claim until SIGTERM.
"""

from __future__ import annotations

import ctypes
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from devcluster import control_plane, ipv6
from devcluster.certificates import make_certificates, write_kubeconfig
from devcluster.control_plane import Component
from devcluster.faults import remove_filter
from devcluster.kubelet.sized_volumes import OWN_MOUNTS, why_no_sized_volumes
from devcluster.state import ENVIRONMENT_MARK, Mode, Settings, State, StateLock, claim_block, new_settings

API_TIMEOUT_S: Final = 240
RESTART_PAUSE_S: Final = 1.0  # A failing component must not fill the disk with logs.
CHECK_INTERVAL_S: Final = 5.0  # A fallback for SIGCHLD, because simultaneous signals are merged.
PR_SET_PDEATHSIG: Final = 1
LIBC: Final = ctypes.CDLL(None, use_errno=True)
REPOSITORY: Final = Path(__file__).resolve().parent.parent


def log(text: str) -> None:
    """Write a line to the supervisor's log, its standard output."""
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


class Supervisor:
    """The child processes of one devcluster."""

    def __init__(self, state: State, settings: Settings) -> None:
        self._state = state
        self._settings = settings
        self._components: dict[str, Component] = {}
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self._started_at: dict[str, float] = {}

    def start(self) -> None:
        """Start the control plane in dependency order, and then the kubelet."""
        state, settings = self._state, self._settings
        began = time.monotonic()
        self._start(control_plane.etcd(state, settings))
        self._start(control_plane.apiserver(state, settings))
        deadline = began + API_TIMEOUT_S
        while not control_plane.is_ready(state, settings):
            self.restart_exited()
            if time.monotonic() > deadline:
                raise RuntimeError(f"the API server was not ready within {API_TIMEOUT_S} s")
            if signal.sigtimedwait([signal.SIGTERM, signal.SIGINT], 0.2):
                raise SystemExit("stopped while starting")
        log(f"API server ready after {time.monotonic() - began:.1f} s")
        if settings.mode == Mode.RESTRICTIVE:
            command = [sys.executable, "-m", "devcluster.restrictive", str(state.root)]
            self._start(Component("restrictions", command))
        self._start(control_plane.controller_manager(state, settings))
        self._start(control_plane.scheduler(state, settings))
        own_mounts = [] if why_no_sized_volumes() else OWN_MOUNTS
        command = [*own_mounts, sys.executable, "-m", "devcluster.kubelet", str(state.root)]
        self._start(Component("kubelet", command))

    def restart_exited(self) -> None:
        """Restart the components that have exited."""
        for name, process in list(self._running.items()):
            if process.poll() is None:
                continue
            log(f"{name} ended with {process.returncode}; its log: {self._state.logs / name}.log")
            time.sleep(max(0.0, self._started_at[name] + RESTART_PAUSE_S - time.monotonic()))
            self._start(self._components[name])

    def run(self) -> None:
        """Supervise until SIGTERM or SIGINT."""
        while True:
            self.restart_exited()
            woken = signal.sigtimedwait([signal.SIGCHLD, signal.SIGTERM, signal.SIGINT], CHECK_INTERVAL_S)
            if woken and woken.si_signo != signal.SIGCHLD:
                return

    def stop(self) -> None:
        """Kill all components. The kubelet is first, so that Pods do not see the API server disappear."""
        for process in reversed(self._running.values()):
            # No graceful shutdown is needed, because Pods die with the kubelet.
            process.kill()
            process.wait()

    def _start(self, component: Component) -> None:
        self._components[component.name] = component
        with open(self._state.logs / f"{component.name}.log", "ab") as output:
            self._running[component.name] = subprocess.Popen(
                component.command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd=REPOSITORY,
                env=os.environ | {ENVIRONMENT_MARK: str(self._state.root)},
                preexec_fn=_dies_with(os.getpid()),  # noqa: PLW1509  this process has no threads
            )
        self._started_at[component.name] = time.monotonic()
        log(f"started {component.name}, process {self._running[component.name].pid}")


def _dies_with(parent: int) -> Callable[[], None]:
    def prepare() -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, [])
        LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if os.getppid() != parent:  # The parent died before prctl.
            os._exit(1)

    return prepare


def raise_priority(process_id: int) -> None:
    """Give the control plane a larger CPU share than a container, as a node does. This needs root.

    Linux autogroups share CPU time by session. The control plane is one session, and so is each container.
    When two dozen containers start at once, nodes would otherwise miss their heartbeats.
    """
    with suppress(OSError):
        Path(f"/proc/{process_id}/autogroup").write_text("-10", encoding="ascii")


def main() -> int:
    """Run a devcluster in the foreground: `python -m devcluster.supervisor STATE NODES NAME=BINARY...`."""
    state = State(Path(sys.argv[1]))
    nodes = int(sys.argv[2])
    binaries = dict(argument.split("=", 1) for argument in sys.argv[3:])
    state.make()
    lock = StateLock(state)
    if not lock.acquire():
        log("another supervisor has this state")
        return 1
    earlier = Settings.load(state) if state.settings.exists() else None
    block, claim = claim_block(earlier.block if earlier else None)
    remove_filter(block)  # A killed supervisor leaves its network faults in the kernel.
    settings = new_settings(block, nodes, binaries, earlier)
    make_certificates(state, settings)
    write_kubeconfig(state, settings)
    settings.save(state)
    supervisor = Supervisor(state, settings)
    raise_priority(os.getpid())
    try:
        # Block the signals and use sigtimedwait, so that no handler interrupts a start.
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD, signal.SIGTERM, signal.SIGINT])
        supervisor.start()
        supervisor.run()
    finally:
        supervisor.stop()
        remove_filter(block)
        if settings.mode == Mode.IPV6:
            ipv6.remove(block)
        claim.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
