"""What all fuzz targets share: their interface, a simulated server, and seeds from the tests' sources."""

from __future__ import annotations

import ast
import logging
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from redoubt.resp.replies import ErrorReply
from tests.redoubt.search.server import SearchServer

TESTS: Final = Path(__file__).resolve().parent.parent


class Target:
    """A parser under test. After an exception, the caller replaces the target with a new instance."""

    # The packages and modules below `redoubt` whose Python code guides the fuzzer.
    guides: tuple[str, ...] = ()
    input_bytes_max = 1024

    def seeds(self) -> list[bytes]:
        """Return the first inputs."""
        return []

    def run(self, data: bytes) -> None:
        """Parse an input, and use the result if the parser accepts it. Any exception is a finding."""


class Server:
    """A simulated server with one client."""

    def __init__(self, *directives: str) -> None:
        self.harness = SearchServer("--databases", "2", "--enable-debug-command", "yes", *directives)
        self.client = self.harness.connect()

    def ask(self, *words: bytes | str | int) -> Any:
        """Run a command that may fail."""
        self.client.received = b""
        return self.client.ask(*words)

    def require(self, *words: bytes | str | int) -> Any:
        """Run a command that must succeed."""
        reply = self.ask(*words)
        assert not isinstance(reply, ErrorReply), (words[0], reply)
        return reply

    def accepts(self, *words: bytes | str | int) -> bool:
        """Run a command, and return whether it has succeeded."""
        return not isinstance(self.ask(*words), ErrorReply)


class LoggedExceptions(logging.Handler):
    """Collects the exceptions that the server catches and logs."""

    def __init__(self) -> None:
        super().__init__()
        self.caught: list[BaseException] = []

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and record.exc_info[1]:
            self.caught.append(record.exc_info[1])


@contextmanager
def raising_logged_exceptions() -> Iterator[None]:
    """Raise the first exception that the server has logged in the block."""
    handler = LoggedExceptions()
    logging.getLogger("redoubt").addHandler(handler)
    try:
        yield
    finally:
        logging.getLogger("redoubt").removeHandler(handler)
    if handler.caught:
        raise handler.caught[0]


def literals(*paths: str) -> list[bytes]:
    """Return the distinct string and bytes literals of these modules below tests/."""
    found: dict[bytes, None] = {}
    for path in paths:
        for node in ast.walk(ast.parse((TESTS / path).read_bytes())):
            if isinstance(node, ast.Constant) and isinstance(text := node.value, (str, bytes)) and text:
                found[text if isinstance(text, bytes) else text.encode(errors="surrogatepass")] = None
    return list(found)
