"""The Python interface to a devcluster.

    with DevCluster(nodes=4, state=directory) as cluster:
        cluster.apply(manifest)
        cluster.kubectl("wait", "--for=condition=Ready", "pod/a")
        cluster.faults.kill("a")

`DevCluster` starts and stops the supervisor, runs kubectl, and calls the kubelet's control port. The token
for that port is readable only by the owner of the state directory. All shared state is in that directory, so
one process can call `up` and another `down`. Every method blocks. In an event loop, use `async with` and
`asyncio.to_thread`.
"""

from __future__ import annotations

import asyncio
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final, Self

from devcluster import toolchain
from devcluster.api_client import ApiClient, ApiRefusal
from devcluster.control_plane import WEBHOOK
from devcluster.faults import DevclusterFaults
from devcluster.kubelet.process import StartError, detect_isolation
from devcluster.progress import Progress
from devcluster.state import ENVIRONMENT_MARK, MODE_VARIABLE, Mode, Settings, State, supervisor_pid

UP_TIMEOUT_S: Final = 300
START_TIMEOUT_S: Final = 120  # For the supervisor process alone.
DOWN_TIMEOUT_S: Final = 60
KUBECTL_TIMEOUT_S: Final = 300
POLL_INTERVAL_MAX_S: Final = 0.5
NEEDED_COMMANDS: Final = ("nsenter", "setpriv", "setsid", "openssl")
REPOSITORY: Final = Path(__file__).resolve().parent.parent


class DevCluster:
    """One devcluster, running or not, identified by its state directory."""

    def __init__(
        self,
        nodes: int = 4,
        state: str | Path | None = None,
        variables: Mapping[str, str] | None = None,
        mode: Mode | None = None,
    ) -> None:
        """Pass `variables` as extra environment variables to the control plane and to kubectl.

        `mode` applies to a new cluster. A cluster that has data keeps its mode.
        """
        self.state: Final = State.at(state)
        self._nodes = nodes
        self._variables = {**(variables or {}), MODE_VARIABLE: mode or Mode.selected()}
        self._api: tuple[tuple[Settings, bytes], ApiClient] | None = None
        self.faults: Final = DevclusterFaults(self)

    @property
    def kubeconfig(self) -> Path:
        return self.state.kubeconfig

    @property
    def environment(self) -> dict[str, str]:
        """The caller's environment with KUBECONFIG, and this cluster's kubectl first on PATH."""
        programs = Path(self.settings.binaries["kubectl"]).parent
        return os.environ | {
            "KUBECONFIG": str(self.kubeconfig),
            "PATH": f"{programs}:{os.environ.get('PATH', '')}",
            **_websockets(),
            **self._variables,
        }

    @property
    def shell_line(self) -> str:
        """A shell command that selects this cluster, its kubectl, and the programs of this virtualenv."""
        programs = (Path(self.settings.binaries["kubectl"]).parent, Path(sys.executable).parent)
        places = "".join(f"{shlex.quote(str(place))}:" for place in programs)
        wanted = "".join(f"{name}={value} " for name, value in _websockets().items())
        return f"export {wanted}KUBECONFIG={shlex.quote(str(self.kubeconfig))} PATH={places}$PATH"

    @property
    def settings(self) -> Settings:
        return Settings.load(self.state)

    @property
    def api(self) -> ApiClient:
        """The client of the API server. A restart of the cluster can change its address, token and CA."""
        settings, ca_file = self.settings, self.state.pki / "ca.crt"
        identity = settings, ca_file.read_bytes()
        if self._api is None or self._api[0] != identity:
            self._api = identity, ApiClient(settings.api_url, settings.admin_token, ca_file)
        return self._api[1]

    @property
    def is_running(self) -> bool:
        return supervisor_pid(self.state) is not None

    def up(self) -> Self:
        """Start the cluster unless it is running, and wait until its nodes are Ready."""
        if not self.is_running:
            self._require_isolation()
            binaries = toolchain.binaries()
            with self.state.start_lock():
                if not self.is_running:
                    self._sweep()
                    self._start_supervisor(binaries)
        step = Progress("starting the cluster")
        try:
            self._wait(self._is_up, UP_TIMEOUT_S, step.update)
        except TimeoutError:
            raise RuntimeError(f"the cluster did not come up. {self._log_tail()}") from None
        running = self.settings.nodes
        step.done(f"{running} nodes ready")
        return self

    def down(self, keep: bool = False) -> None:
        """Stop all processes immediately. With `keep`, preserve the data for the next `up`."""
        if pid := supervisor_pid(self.state):
            self._signal(pid, signal.SIGTERM)
            deadline = time.monotonic() + DOWN_TIMEOUT_S
            while supervisor_pid(self.state) == pid and time.monotonic() < deadline:
                time.sleep(0.02)
            if supervisor_pid(self.state) == pid:
                self._signal(pid, signal.SIGKILL)
        self._sweep()
        if self._api is not None:
            self._api[1].close()
            self._api = None
        if not keep:
            self.state.remove()

    def __enter__(self) -> Self:
        try:
            return self.up()
        except BaseException:
            self.down(keep=True)  # Python does not call __exit__ now. Keep the logs.
            raise

    def __exit__(self, *_: object) -> None:
        self.down()

    async def __aenter__(self) -> Self:
        return await asyncio.to_thread(self.__enter__)

    async def __aexit__(self, *_: object) -> None:
        await asyncio.to_thread(self.down)

    def kubectl(
        self,
        *arguments: str,
        input: str | None = None,
        check: bool = True,
        timeout_s: float = KUBECTL_TIMEOUT_S,
    ) -> str:
        """Run kubectl as the administrator and return its output. Raise RuntimeError if it fails."""
        done = self.try_kubectl(*arguments, input=input, timeout_s=timeout_s)
        if check and done.returncode:
            raise RuntimeError(f"kubectl {' '.join(arguments)} failed: {done.stderr.strip()}")
        return done.stdout

    def try_kubectl(
        self, *arguments: str, input: str | None = None, timeout_s: float = KUBECTL_TIMEOUT_S
    ) -> subprocess.CompletedProcess[str]:
        """Run kubectl without checking its exit code."""
        command = [self.settings.binaries["kubectl"], f"--kubeconfig={self.kubeconfig}", *arguments]
        return subprocess.run(
            command, input=input, capture_output=True, text=True, timeout=timeout_s, env=self.environment
        )

    def apply(self, manifest: str | dict[str, Any] | Path, namespace: str = "default") -> str:
        """Apply a manifest: YAML text, one object, or a file or directory of them."""
        if isinstance(manifest, Path):
            return self.kubectl("apply", "-n", namespace, "-f", str(manifest))
        text = manifest if isinstance(manifest, str) else json.dumps(manifest)
        return self.kubectl("apply", "-n", namespace, "-f", "-", input=text)

    def get(self, resource: str, name: str, namespace: str = "default") -> dict[str, Any]:
        """Return one object as the API server shows it."""
        parsed: dict[str, Any] = json.loads(
            self.kubectl("get", resource, name, "-n", namespace, "-o", "json")
        )
        return parsed

    def list(self, resource: str, namespace: str = "default", selector: str = "") -> list[dict[str, Any]]:
        """Return the objects of a kind in a namespace, sorted by name."""
        arguments = ["get", resource, "-n", namespace, "-o", "json", *(["-l", selector] if selector else [])]
        items: list[dict[str, Any]] = json.loads(self.kubectl(*arguments))["items"]
        return items

    def pod(self, name: str, namespace: str = "default") -> dict[str, Any]:
        return self.read(f"/api/v1/namespaces/{namespace}/pods/{name}")

    def read(self, path: str) -> dict[str, Any]:
        """Read an object or a list without starting kubectl. Raise RuntimeError if the API server refuses."""
        return self.api.request("GET", path)

    def find(self, path: str) -> dict[str, Any] | None:
        """Read an object, or return None if it does not exist."""
        try:
            return self.read(path)
        except ApiRefusal as refusal:
            if refusal.status != 404:
                raise
            return None

    def wait_until(
        self,
        condition: Callable[[], Any],
        timeout_s: float = 120,
        message: str = "",
        interval_s: float = 0.05,
    ) -> Any:
        """Return the first true value of `condition`, or raise TimeoutError with the last value.

        Polling starts at `interval_s` and slows down during a long wait.
        """
        began = time.monotonic()
        while not (value := condition()):
            waited_s = time.monotonic() - began
            if waited_s > timeout_s:
                raise TimeoutError(
                    f"{message or 'condition'} not met within {timeout_s} s; last seen: {value!r}"
                )
            time.sleep(max(interval_s, min(waited_s / 4, POLL_INTERVAL_MAX_S)))
        return value

    def ask_kubelet(self, path: str, body: dict[str, Any] | None = None) -> dict[str, Any]:
        """Call the kubelet's control port. Raise RuntimeError if the kubelet refuses."""
        settings = self.settings
        request = urllib.request.Request(
            f"http://{settings.control_plane_host}:{settings.control_port}{path}",
            data=None if body is None else json.dumps(body).encode(),
            headers={"Authorization": f"Bearer {settings.admin_token}"},
        )
        try:
            with urllib.request.urlopen(request, timeout=120) as answer:
                parsed: dict[str, Any] = json.loads(answer.read())
                return parsed
        except urllib.error.HTTPError as refused:
            raise RuntimeError(refused.read().decode(errors="replace")) from None

    def _require_isolation(self) -> None:
        """Check the prerequisites before anything is downloaded or started."""
        missing = [name for name in NEEDED_COMMANDS if not shutil.which(name)]
        if missing:
            raise RuntimeError(f"{', '.join(missing)} not found. Install util-linux and openssl.")
        if self._variables[MODE_VARIABLE] == Mode.IPV6 and (os.geteuid() != 0 or not shutil.which("ip")):
            raise RuntimeError("the IPv6 mode needs root and the ip command of iproute2.")
        # Use another thread, because the caller may have an event loop.
        with tempfile.TemporaryDirectory() as staging, ThreadPoolExecutor(1) as thread:
            try:
                thread.submit(asyncio.run, detect_isolation(staging)).result()
            except StartError as refused:
                raise RuntimeError(str(refused)) from None

    def _start_supervisor(self, binaries: dict[str, str]) -> None:
        self.state.make()
        command = [sys.executable, "-m", "devcluster.supervisor", str(self.state.root), str(self._nodes)]
        command += [f"{name}={path}" for name, path in binaries.items()]
        with open(self.state.logs / "supervisor.log", "ab") as output:
            process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd=REPOSITORY,
                start_new_session=True,
                env=os.environ | self._variables | {ENVIRONMENT_MARK: str(self.state.root)},
            )
        self._wait(lambda: self.is_running or process.poll() is not None, START_TIMEOUT_S, lambda _: None)
        if process.poll() is not None:
            raise RuntimeError(f"the supervisor exited with code {process.returncode}. {self._log_tail()}")

    def _is_up(self) -> bool:
        if not self.is_running:
            raise RuntimeError(f"the supervisor has exited. {self._log_tail()}")
        try:
            settings = self.settings
            nodes = self.read("/api/v1/nodes")["items"]
            self.read("/api/v1/namespaces/default/serviceaccounts/default")
            if settings.mode == Mode.RESTRICTIVE:
                self.read(WEBHOOK)
        except OSError, RuntimeError, ValueError:  # The API server is still starting.
            return False
        ready = [node for node in nodes if _is_node_ready(node)]
        return len(ready) >= settings.nodes

    def _wait(
        self, condition: Callable[[], bool], timeout_s: float, on_progress: Callable[[str], None]
    ) -> None:
        deadline = time.monotonic() + timeout_s
        while not condition():
            if time.monotonic() > deadline:
                raise TimeoutError
            on_progress("waiting for API server and nodes")
            time.sleep(0.1)

    def _log_tail(self) -> str:
        path = self.state.logs / "supervisor.log"
        lines = path.read_text(errors="replace").splitlines()[-5:] if path.exists() else []
        return f"Last lines of {path}:\n" + "\n".join(lines)

    def _sweep(self) -> None:
        """Kill leftover processes that have this cluster's marker in their environment."""
        mark = f"{ENVIRONMENT_MARK}={self.state.root}".encode()
        deadline = time.monotonic() + DOWN_TIMEOUT_S
        while time.monotonic() < deadline:
            found = [pid for pid in _process_ids() if pid != os.getpid() and mark in _environment_of(pid)]
            if not found:
                return
            for pid in found:
                self._signal(pid, signal.SIGKILL)
            time.sleep(0.02)

    @staticmethod
    def _signal(pid: int, number: signal.Signals) -> None:
        try:
            os.kill(pid, number)
        except ProcessLookupError:
            pass


def _is_node_ready(node: dict[str, Any]) -> bool:
    conditions = node.get("status", {}).get("conditions", [])
    ready = any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)
    return ready and not any(taint["effect"] == "NoSchedule" for taint in node["spec"].get("taints", []))


def _process_ids() -> list[int]:
    return [int(entry) for entry in os.listdir("/proc") if entry.isdigit()]


def _environment_of(pid: int) -> list[bytes]:
    try:
        return Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
    except OSError:
        return []


def _websockets() -> dict[str, str]:
    """Return the variable that makes kubectl before 1.31 use WebSocket for `exec`."""
    is_old = int(toolchain.kubernetes_version().split(".")[1]) < 31
    return {"KUBECTL_REMOTE_COMMAND_WEBSOCKETS": "true"} if is_old else {}
