"""The program in the self-test's client Pod. It writes through the Service, and measures pauses and losses.

`client_pod.py` passes this source to the Python of the server image, which can belong to another release.
The program therefore imports only the standard library.

The plugin sends a request in an annotation, which the kubelet copies to a file. The program prints JSON
lines: a result for each request, and its last error while writes fail, and the pause when they resume.
"""

import json
import signal
import socket
import ssl
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, BinaryIO, Final

WRITE_INTERVAL_S: Final = 0.02  # Also the resolution of a measured pause.
# Above the 1.9 s for which a restarted master holds a command. A dead connection adds up to this to a pause.
SOCKET_TIMEOUT_S: Final = 2.0
ERROR_INTERVAL_S: Final = 1.0  # Keeps a result within the log lines that the plugin reads.
BATCH_KEYS: Final = 1000
TAGS: Final = "bca"  # The slots 3300, 7365 and 15495, which belong to different shards of three.

Address = tuple[str, int]


class ReplyError(OSError):
    """An error reply of the server."""


class Connection:
    """An authenticated connection to a Service or a member."""

    def __init__(self, address: Address, settings: dict[str, Any]) -> None:
        link = socket.create_connection(address, SOCKET_TIMEOUT_S)
        if files := settings["tls"]:
            context = ssl.create_default_context(cafile=f"{files}/ca.crt")
            context.verify_flags = ssl.VERIFY_X509_PARTIAL_CHAIN
            if settings["hasClientCertificate"]:
                context.load_cert_chain(f"{files}/tls.crt", f"{files}/tls.key")
            link = context.wrap_socket(link, server_hostname=settings["host"])
        self._socket = link
        self._replies: BinaryIO = link.makefile("rb")
        self.call("AUTH", Path(settings["passwordFile"]).read_text())

    def call(self, *words: str) -> Any:
        """Send a command, and return its reply. Raises OSError."""
        parts = (b"$%d\r\n%b\r\n" % (len(word), word) for word in map(str.encode, words))
        self._socket.sendall(b"*%d\r\n%b" % (len(words), b"".join(parts)))
        return self._read()

    def _read(self) -> Any:
        line = self._replies.readline().decode()
        if not line.endswith("\r\n"):
            raise ConnectionError("the server closed the connection")
        kind, text = line[0], line[1:-2]
        if kind == "-":
            raise ReplyError(text)
        if kind == "*":
            return [self._read() for _ in range(int(text))]
        if kind == "$":
            return None if text == "-1" else self._read_bulk(int(text))
        return text

    def _read_bulk(self, size: int) -> str:
        data = self._replies.read(size + 2)
        if len(data) < size + 2:  # A truncated value would count as a lost write.
            raise ConnectionError("the server closed the connection")
        return data[:-2].decode()


class Writer:
    """Writes numbered keys, and repeats each write until it is acknowledged."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self._settings = settings
        self._connections: dict[str, Connection] = {}  # By hash tag.
        self._next = 0
        self._lost: set[int] = set()
        self._answered = 0
        self._longest_pause_s = 0.0
        self._written_s = self._complained_s = time.monotonic()

    def run(self) -> None:
        """Write and answer requests until the process ends."""
        while True:
            try:
                self._write()
                self._answer(json.loads(Path(self._settings["requestFile"]).read_text()))
            except OSError as error:
                self._connections.clear()
                self._complain(error)
            time.sleep(WRITE_INTERVAL_S)

    def _write(self) -> None:
        self._call(TAGS[self._next % len(TAGS)], "SET", _key(self._next), str(self._next))
        now_s = time.monotonic()
        if self._next:
            self._longest_pause_s = max(self._longest_pause_s, now_s - self._written_s)
        if self._complained_s > self._written_s:  # The last error is no cause of a later failure.
            _report({"pauseSeconds": self._longest_pause_s})
        self._written_s = now_s
        self._next += 1

    def _answer(self, request: dict[str, Any]) -> None:
        if request["id"] == self._answered:
            return
        result = self._kill(request["kill"]) if "kill" in request else self._measure()
        self._answered = request["id"]
        _report({"id": request["id"], **result})

    def _kill(self, host: str) -> dict[str, Any]:
        """Stop a server at once. No signal can kill the first process of a container from inside."""
        master = Connection((host, self._settings["port"]), self._settings)
        if master.call("ROLE")[0] != "master":
            return {"wasMaster": False}
        with suppress(ConnectionError, ssl.SSLEOFError):
            master.call("SHUTDOWN", "NOSAVE", "NOW", "FORCE")
        return {"wasMaster": True}

    def _measure(self) -> dict[str, Any]:
        """Read all keys back. Only a new connection shows where the Service leads now."""
        self._connections.clear()
        for _ in TAGS:
            self._write()
        lost = self._missing() - self._lost
        self._lost |= lost
        result = {"pauseSeconds": self._longest_pause_s, "lost": len(lost), "keys": self._next}
        self._longest_pause_s, self._written_s = 0.0, time.monotonic()
        return result

    def _missing(self) -> set[int]:
        missing: set[int] = set()
        for first, tag in enumerate(TAGS):
            numbers = range(first, self._next, len(TAGS))
            for start in range(0, len(numbers), BATCH_KEYS):
                batch = numbers[start : start + BATCH_KEYS]
                values = self._call(tag, "MGET", *map(_key, batch))
                missing.update(one for one, value in zip(batch, values, strict=True) if value != str(one))
        return missing

    def _call(self, tag: str, *words: str) -> Any:
        """Send a command through the Service. Only a client of the Cluster topology follows MOVED."""
        settings = self._settings
        if tag not in self._connections:
            self._connections[tag] = self._connect(settings["host"], settings["port"])
        try:
            return self._connections[tag].call(*words)
        except ReplyError as error:
            if not (settings["followsRedirects"] and str(error).startswith("MOVED ")):
                raise
            host, _, port = str(error).split()[-1].rpartition(":")
            self._connections[tag] = self._connect(host, int(port))
            return self._connections[tag].call(*words)

    def _connect(self, host: str, port: int) -> Connection:
        address = self._settings["serviceAddresses"].get(host.partition(".")[0], host)
        try:
            return Connection((address, port), self._settings)
        except OSError as error:
            raise ConnectionError(f"cannot connect to {host} at {address} port {port}: {error}") from error

    def _complain(self, error: OSError) -> None:
        now_s = time.monotonic()
        if now_s - self._complained_s >= ERROR_INTERVAL_S:
            self._complained_s = now_s
            pause_s = max(self._longest_pause_s, now_s - self._written_s)
            _report({"error": str(error), "pauseSeconds": pause_s})


def _report(line: dict[str, Any]) -> None:
    sys.stdout.write(f"{json.dumps(line)}\n")
    sys.stdout.flush()


def _key(number: int) -> str:
    return f"selftest:{{{TAGS[number % len(TAGS)]}}}:{number}"


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # The first process has no default action.
    Writer(json.loads(sys.argv[1])).run()
