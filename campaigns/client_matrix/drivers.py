"""Install and run the client programs. One process for each language holds all clients of that language.

A program reads one request per line, and runs the requests of different clients concurrently:

    CLIENT open LIBRARY TOPOLOGY HOST PASSWORD [CA_FILE]
    CLIENT append KEY VALUE
    CLIENT publish CHANNEL MESSAGE
    CLIENT close

The program answers each request with `reply CLIENT MILLISECONDS [ERROR]`. Other lines are logs.
"""

from __future__ import annotations

import subprocess
import threading
from collections.abc import Sequence
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Final, NamedTuple

from devcluster.golang import build_module
from devcluster.supervisor import raise_priority
from testbed.client_libraries import class_path_with, node_path_with, python_with

PROGRAMS: Final = Path(__file__).resolve().parent / "programs"
LANGUAGES: Final = {
    "redis-py": "python",
    "ioredis": "node",
    "node-redis": "node",
    "go-redis": "go",
    "rueidis": "go",
    "Jedis": "java",
    "Lettuce": "java",
    "valkey-glide": "python",
}
# With default options, these libraries wait for TCP for 30 s or more when a node is lost.
WAITING_FOR_TCP: Final = ("ioredis", "node-redis", "go-redis", "Lettuce")
# Each of them has a variant with the options that docs/how-to/connect.md recommends.
VARIANTS: Final = LANGUAGES | {f"{one}+timeouts": LANGUAGES[one] for one in WAITING_FOR_TCP}
PYTHON_PACKAGES: Final = ("redis==8.2.1", "valkey-glide==2.7.0")
NODE_PACKAGES: Final = ("ioredis@6.2.0", "redis@6.4.0")
JAVA_PROJECT: Final = """\
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>campaigns</groupId><artifactId>clients</artifactId><version>1</version>
  <dependencies>
    <dependency>
      <groupId>redis.clients</groupId><artifactId>jedis</artifactId><version>8.0.2</version>
    </dependency>
    <dependency>
      <groupId>io.lettuce</groupId><artifactId>lettuce-core</artifactId><version>7.9.0.RELEASE</version>
    </dependency>
    <dependency>
      <groupId>io.netty</groupId><artifactId>netty-transport-native-epoll</artifactId>
      <version>4.2.17.Final</version><classifier>linux-x86_64</classifier>
    </dependency>
  </dependencies>
</project>
"""
# At this write rate, the optimizing compiler and the parallel garbage collector only cost CPU time.
JAVA_OPTIONS: Final = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
ANSWER_TIMEOUT_S: Final = 75.0  # Longer than every default timeout. Lettuce has the longest, 60 s.
NO_ANSWER: Final = "no answer"


class Answer(NamedTuple):
    """The duration of a request, and the error that the library raised, if any."""

    took_s: float
    error: str = ""


def command_of(language: str) -> list[str]:
    """Install a language's libraries unless the cache has them, and return the command of its program."""
    if language == "python":
        return [python_with(*PYTHON_PACKAGES), str(PROGRAMS / "python_clients.py")]
    if language == "node":
        return [
            "env",
            f"NODE_PATH={node_path_with(*NODE_PACKAGES)}",
            "node",
            str(PROGRAMS / "node_clients.js"),
        ]
    if language == "java":
        return [
            "java",
            *JAVA_OPTIONS,
            "-cp",
            class_path_with(JAVA_PROJECT),
            str(PROGRAMS / "JavaClients.java"),
        ]
    return [str(build_module(PROGRAMS / "goclients"))]


class Driver:
    """One running program. `prefix` is a command that runs the program in another network namespace."""

    def __init__(self, language: str, prefix: Sequence[str], log: Path) -> None:
        self._log = log
        with log.open("w") as errors:
            self._process = subprocess.Popen(
                [*prefix, *command_of(language)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
                start_new_session=True,
            )
        # An application has its own machine. With the default share, starting Pods would stall the clients.
        raise_priority(self._process.pid)
        self._answers: dict[str, SimpleQueue[Answer]] = {}
        self._sending = threading.Lock()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def ask(self, client: str, *words: str, timeout_s: float = ANSWER_TIMEOUT_S) -> Answer:
        """Send one request of a client, and wait for the answer."""
        if self._process.poll() is not None:
            raise RuntimeError(f"a client program exited:\n{self._log.read_text()[-2000:]}")
        answers = self._answers.setdefault(client, SimpleQueue())
        with self._sending:
            print(client, *words, file=self._process.stdin, flush=True)
        try:
            return answers.get(timeout=timeout_s)
        except Empty:
            return Answer(timeout_s, NO_ANSWER)

    def close(self) -> None:
        with self._process:
            self._process.kill()
            self._reader.join()

    def _read(self) -> None:
        for line in self._process.stdout or ():
            if line.startswith("reply "):
                _, client, took_ms, *error = line.split()
                self._answers[client].put(Answer(int(took_ms) / 1000, " ".join(error)))
