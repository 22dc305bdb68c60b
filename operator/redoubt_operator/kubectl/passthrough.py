"""The subcommands that run kubectl itself: `console` (port-forward), `connect` and `cutover` (exec).

kubectl implements both streaming protocols and has the user's credentials. The port-forward follows the
leading operator and keeps its local port, so an open console survives a leader change.
"""

from __future__ import annotations

import argparse
import asyncio
import re
import secrets
import shutil
import subprocess
import sys
from typing import Final

from rich.console import Console

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import LEASES, Json
from redoubt_operator.kubectl.login import find_login, is_default_disabled
from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.kubectl.untrusted_text import readable
from redoubt_operator.model.names import LEASE_NAME, PORT_CONSOLE

POLL_INTERVAL_S: Final = 2.0
PASSWORD_PATH: Final = "/etc/redoubt-auth/password"
# Like the server, skip one byte order mark. The shell removes the mark, because an image may lack sed.
READ_PASSWORD: Final = (
    rf'text=$(cat {PASSWORD_PATH}); mark=$(printf "\357\273\277"); printf %s "${{text#"$mark"}}"'
)
KEY_SURVEYS: Final = frozenset({"--bigkeys", "--memkeys", "--memkeys-samples", "--hotkeys"})
FORWARDED: Final = re.compile(rb"Forwarding from 127\.0\.0\.1:(\d+)")

# Runs in the Pod, which has the password and the TLS files, and can reach the addresses in redirections. The
# member's own certificate satisfies mTLS. `key_option` is the program's option for the private key.
LOGIN: Final = (
    f"export REDISCLI_AUTH=$({READ_PASSWORD}); "
    "[ ! -f /etc/redoubt-tls/ca.crt ] || set -- --tls --cacert /etc/redoubt-tls/ca.crt "
    '--cert /etc/redoubt-tls/tls.crt {key_option} /etc/redoubt-tls/tls.key "$@"; '
)
CLIENT: Final = (
    LOGIN.replace("{key_option}", "--key") + 'exec redoubt-cli --user default -c -h "$POD_IP" "$@"'
)
CUTOVER: Final = (
    LOGIN.replace("{key_option}", "--cert-key") + 'exec redoubt-follow cutover --to "$POD_IP:6379" "$@"'
)
# This comes first, because the command prints nothing more if its Pod or its connection ends.
INTERRUPTION_NOTICE: Final = (
    "Starting the cutover. If this command ends without a result, do not delete the cluster, because its "
    "migration must reopen the source or complete the cutover.\n"
)


def kubectl(options: argparse.Namespace) -> list[str]:
    """Return the start of a kubectl command line with the same kubeconfig and context. Raises Refused."""
    program = shutil.which("kubectl")
    if program is None:
        raise Refused("kubectl not found in PATH")
    given = {"--kubeconfig": options.kubeconfig, "--context": options.context}
    return [program, *(word for flag, value in given.items() if value for word in (flag, value))]


def client_command(manifest: Json, words: list[str], password_path: str = "") -> list[str]:
    """Return the kubectl arguments that run redoubt-cli in a serving master's Pod. Raises Refused.

    `password_path` is a file from `send_password`.
    """
    if is_default_disabled(manifest) and not {"--user", "-u"} & {*words}:
        name = manifest["metadata"]["name"]
        raise Refused(
            f"the default user of {name} is disabled, and spec.users has no user with a password, ~* and "
            f"+@all. Run `kubectl redoubt connect {name} -- --user USER --askpass`"
        )
    is_terminal = sys.stdin.isatty() and sys.stdout.isatty()
    script = CLIENT
    if password_path:
        script = CLIENT.replace(READ_PASSWORD, f"cat {password_path}; rm -f {password_path}")
    return [*_exec(manifest, "-it" if is_terminal else "-i"), script, "redoubt-cli", *words]


async def connect_command(kube: Kube, command: list[str], manifest: Json, words: list[str]) -> list[str]:
    """Return the command line for `connect`. `command` is the result of `kubectl`. Raises Refused."""
    if not KEY_SURVEYS.isdisjoint(words) and len((manifest.get("status") or {}).get("shards") or ()) > 1:
        name = manifest["metadata"]["name"]
        sys.stderr.write(f"This examines one shard. For all shards, run `kubectl redoubt memory {name}`.\n")
    login = await find_login(kube, manifest, words)
    if login is None:
        return [*command, *client_command(manifest, words)]
    if "--user" not in words:
        sys.stderr.write(f"The default user is disabled. Logging in as {readable(login.user)}.\n")
        words = ["--user", login.user, *words]
    return [
        *command,
        *client_command(manifest, words, await send_password(command, manifest, login.password)),
    ]


async def send_password(command: list[str], manifest: Json, password: str) -> str:
    """Store a password in the Pod, and return the path. The client needs standard input for its commands."""
    path = f"/tmp/redoubt-login-{secrets.token_hex(16)}"
    store = [*command, *_exec(manifest, "-i"), f"umask 077; cat > {path}"]
    process = await asyncio.create_subprocess_exec(*store, stdin=subprocess.PIPE)
    await process.communicate(password.encode())
    if process.returncode:
        raise Refused("cannot send the password to the Pod. See the kubectl error above")
    return path


def cutover_command(manifest: Json, options: argparse.Namespace) -> list[str]:
    """Return the kubectl arguments that complete a migration from another server. Raises Refused."""
    if "replicaOf" not in ((manifest.get("spec") or {}).get("bootstrap") or {}):
        raise Refused(f"{manifest['metadata']['name']} has no migration source (spec.bootstrap.replicaOf)")
    if is_default_disabled(manifest) and (manifest.get("status") or {}).get("restore"):
        raise Refused(f"the migration of {manifest['metadata']['name']} is already complete")
    # The deprecated option names work in every server image.
    words = ["--hold", str(options.hold)] if options.hold is not None else []
    words += ["--writers-stopped"] * options.writers_stopped + ["--source-lost"] * options.source_lost
    words += ["--unchecked"] * options.unchecked + ["--repair"] * options.repair
    words += [f"--ignore-master={address}" for address in options.ignore_master]
    command = [*_exec(manifest, "-i"), CUTOVER, "redoubt-follow", *words]
    sys.stderr.write(INTERRUPTION_NOTICE)
    return command


def _exec(manifest: Json, how: str) -> list[str]:
    """Return the kubectl arguments that run a shell command in a serving master's Pod."""
    metadata, status = manifest["metadata"], manifest.get("status") or {}
    members = [member for shard in status.get("shards") or [] for member in shard.get("members") or []]
    serving = [member["pod"] for member in members if member["state"] == "Serving"]
    # A master that runs a long script still accepts SCRIPT KILL.
    serving += [one["pod"] for one in members if one["state"] == "Busy" and one.get("role") == "master"]
    if not serving:
        raise Refused(
            f"{metadata['name']} has no serving master. Run `kubectl redoubt why {metadata['name']}`"
        )
    where = ["-n", metadata["namespace"], serving[0], "-c", "server"]
    return ["exec", how, *where, "--", "sh", "-c"]


async def show_console(kube: Kube, command: list[str], operators: str, place: str, console: Console) -> None:
    """Forward a local port to the console until interrupted. Raises ApiError or Refused.

    `operators` is the operator's namespace. `place` is the URL fragment of the first page.
    """
    port = ""
    while True:
        leader = await _leader(kube, operators)
        if not leader:
            raise Refused(f"no operator leader found in namespace {operators}. Check --operator-namespace")
        forward = ["port-forward", "-n", operators, f"pod/{leader}", f"{port}:{PORT_CONSOLE}"]
        process = await asyncio.create_subprocess_exec(*command, *forward, stdout=subprocess.PIPE)
        assert process.stdout is not None
        try:
            found = FORWARDED.search(await process.stdout.readline())
            if found is not None and not port:
                port = found[1].decode()
                console.out(f"http://localhost:{port}/{place}")
                console.file.flush()  # There may be no further output for hours.
            elif found is None and not port:
                raise Refused(f"port-forward to Pod {leader} failed. See the kubectl error above")
            while process.returncode is None and await _leader(kube, operators) in ("", leader):
                await asyncio.sleep(POLL_INTERVAL_S)
        finally:
            if process.returncode is None:
                process.terminate()
            await process.wait()
        await asyncio.sleep(POLL_INTERVAL_S / 4)


async def _leader(kube: Kube, namespace: str) -> str:
    lease = await kube.get(LEASES, namespace, LEASE_NAME)
    return str(((lease or {}).get("spec") or {}).get("holderIdentity") or "")
