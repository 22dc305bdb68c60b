"""Explain why a container is waiting or has terminated, from the server's log and the kubelet's Events.

The end of the log says why a server exited by itself. The log says nothing if the server was stopped from
outside, for example after a failed probe. Only an Event explains that, so `observe/pod_warnings.py` reads the
Events of the few Pods for which `is_unexplained` is true.
"""

import re
from typing import Final

from redoubt_operator.model.observation import Container, ContainerState, Observation, Pod, Termination

BACK_OFF: Final = "CrashLoopBackOff"
PULL_BACK_OFF: Final = "ImagePullBackOff"
OUT_OF_MEMORY: Final = "OOMKilled"
NO_SPACE: Final = "No space left on device"
KILLED_CODE: Final = 137  # 128 + SIGKILL
# After SIGTERM, a server shuts down cleanly or is killed.
EXTERNAL_EXIT_CODES: Final = frozenset({0, 143, KILLED_CODE})
STARTING: Final = frozenset({"", "ContainerCreating", "PodInitializing"})

# A restart on the same files fails about as late as the previous run. The kubelet reports the exit later.
RETRY_MARGIN_S: Final = 15.0
LOG_LINES_MAX: Final = 3  # A redis.conf error has three: the position, the line and the problem.
LOG_CHARACTERS_MAX: Final = 300
# The process, its role and the time, before the level of a log line.
_STAMP: Final = r"^\d+:[A-Z] \d+ \w+ \d+ [\d:.]+ "
# Notices and the advice at startup surround the fatal line, because the server logs until it has exited.
_ROUTINE: Final = re.compile(_STAMP + r"([-.*] |# WARNING)")
_PREFIX: Final = re.compile(_STAMP + r". ")
# The code with which a server ends its last log line if the content of its files is invalid.
_FILES_DAMAGED: Final = "[FilesDamaged]"
_TOO_LARGE: Final = "OOM The dataset does not fit"
_NO_DATABASE: Final = "expected a database below"
# What a server says that it expected if an intact file has a command or a value that it does not support.
_UNSUPPORTED: Final = (
    "a known command",
    "a command that",
    "a value of a known type",
    "[^,]*, found [^,]*, which Redoubt does not support",
    "optional key metadata",
    "a value that this installation can load",
    "data without modules",
    "[^,]*encoding version",
    "a JSON document",
    "valid parameters and 64-bit hashes",
    "the header of a vector set",
    "Redis's projection matrix",
    "a valid vector",
)
# Early releases have no code. Only an error about the content of a file has a position.
_RELEASED_DAMAGE: Final = re.compile(
    rf"Fatal error loading the DB.* at byte \d+: expected (?!{'|'.join(_UNSUPPORTED)})"
)


def has_damaged_files(container: Container) -> bool:
    """Return whether a container is down because its server found invalid data files."""
    last = container.last_termination
    if container.state is ContainerState.RUNNING or last is None:
        return False
    return _log_explains(last) and _reports_damage(last.message)


def is_retrying_damaged_files(container: Container, now_s: float) -> bool:
    """Return whether a container has restarted on invalid files, and may not have reached the damage yet."""
    last = container.last_termination
    if container.state is not ContainerState.RUNNING or last is None or container.started_at_s is None:
        return False
    last_run_s = last.finished_at_s - last.started_at_s if last.started_at_s else 0.0
    is_early = now_s - container.started_at_s < last_run_s + RETRY_MARGIN_S
    return is_early and _log_explains(last) and _reports_damage(last.message)


def lacked_memory(last: Termination) -> bool:
    """Return whether a server was OOM-killed, or gave up loading its data to avoid that."""
    return last.reason == OUT_OF_MEMORY or (_log_explains(last) and _TOO_LARGE in last.message)


def lacked_database(last: Termination | None) -> bool:
    """Return whether a server's files have a database beyond its configured number of databases."""
    return last is not None and _log_explains(last) and _NO_DATABASE in last.message


def has_full_volume(last: Termination) -> bool:
    """Return whether a server exited with the operating system's text for ENOSPC."""
    return NO_SPACE in log_tail(last)


def is_unexplained(pod: Pod) -> bool:
    """Return whether a container awaits a restart and the Pod's status does not say why."""
    container, last = pod.container, pod.container.last_termination
    if container.state is not ContainerState.WAITING or container.reason in STARTING:
        return False
    if container.reason == BACK_OFF:
        return last is None or not (last.reason == OUT_OF_MEMORY or _log_explains(last))
    # Some kubelets report only the image pull back-off here, and its cause only in an Event.
    return container.reason == PULL_BACK_OFF and ": " not in container.message


def sidecar_failure(name: str, container: Container) -> str:
    """Return a phrase that says why a sidecar or an init container fails, or ""."""
    last, is_waiting = container.last_termination, container.state is ContainerState.WAITING
    if container.state is ContainerState.RUNNING or (is_waiting and container.reason in STARTING):
        return ""
    if last is not None and last.exit_code:
        return f"container {name} failed with {describe_termination(last)}{log_tail(last)}"
    return f"container {name} is in {container.reason}: {container.message}" if is_waiting else ""


def describe_termination(last: Termination) -> str:
    """Return the exit code and the termination reason, for a message."""
    return f"exit code {last.exit_code} ({last.reason or 'no reason given'})"


def failure_detail(seen: Observation, pod: Pod) -> str:
    """Return the kubelet's warning about a Pod, or else the end of its log, as a suffix for a message."""
    if warning := seen.warnings.get(pod.uid, ""):
        return f": {warning}"
    return log_tail(pod.container.last_termination)


def log_tail(last: Termination | None) -> str:
    """Return the last log lines of a server that exited by itself, as a suffix for a message."""
    if last is None or not _log_explains(last):
        return ""
    lines = [line.strip() for line in last.message.splitlines() if line.strip()]
    lines = [line for line in lines if _reports_damage(line)] or lines
    notable = [line for line in lines if not _ROUTINE.match(line)] or lines
    tail = [_PREFIX.sub("", line) for line in notable[-LOG_LINES_MAX:]]
    while len(tail) > 1 and len("; ".join(tail)) > LOG_CHARACTERS_MAX:
        del tail[0]
    return f": {'; '.join(tail)[:LOG_CHARACTERS_MAX]}"


def _reports_damage(log: str) -> bool:
    return _FILES_DAMAGED in log or bool(_RELEASED_DAMAGE.search(log))


def _log_explains(last: Termination) -> bool:
    """Return whether the end of the log explains the termination."""
    return bool(last.message.strip()) and last.exit_code not in EXTERNAL_EXIT_CODES
