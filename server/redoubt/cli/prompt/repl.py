"""Run the interactive read-eval-print loop, which survives a lost connection.

`line_editor.py` provides completion and hints. Without prompt_toolkit (the `cli` extra), readline is the
fallback. The built-in commands are `help`, `connect host port`, `clear`, `quit` and `:set hints|nohints`. `5
INCR x` repeats a command. Ctrl-C cancels the running command, then the line, then exits. Ctrl-D exits.

Preferences come from redis-cli's ~/.redisclirc, or $REDISCLI_RCFILE.
"""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path
from typing import Final, Protocol

from redoubt.cli.options import Options, OutputFormat
from redoubt.cli.prompt.history import append_history, history_file
from redoubt.cli.session import SUBSCRIBING, Session, read_line
from redoubt.toolkit.connection import LinkError

# As in redis-cli, a reply this slow is followed by its duration.
SLOW_REPLY_S: Final = 0.5


class Editor(Protocol):
    """A source of input lines."""

    def read(self, prompt: str) -> str:
        """Return one line. Raises EOFError at end of input, and KeyboardInterrupt for a cancelled line."""


class Repl:
    """Runs typed lines as built-in commands or through a session."""

    def __init__(self, options: Options) -> None:
        self.options = options
        self.session = Session(options, is_interactive=True)
        self.is_done = False

    def connect(self) -> None:
        """Connect and load the command docs. A failure is printed, and the next command retries."""
        try:
            self.session.client.connect()
            self.session.load_docs()
        except LinkError as error:
            print(error, file=sys.stderr)

    def run_line(self, line: str) -> None:
        words, repeat = read_line(os.fsencode(line))
        if words is None or repeat < 1:
            print("Invalid argument(s)")
        elif words and not self.run_builtin(words):
            self.run(words, repeat)

    def run_builtin(self, words: list[bytes]) -> bool:
        """Run a built-in command. Return False if the line is not one."""
        name, *rest = [os.fsdecode(word) for word in words]
        match name.lower(), len(rest):
            case (("quit" | "exit"), _):
                self.is_done = True
            case "clear", 0:
                print("\x1b[H\x1b[2J", end="")
            case "connect", 2 if rest[1].isdigit():
                self.session.client.host, self.session.client.port = rest[0], int(rest[1])
                self.session.client.required.clear()  # Another server may need another login.
                self.connect()
            case ":set", 1 if rest[0] in ("hints", "nohints"):
                self.session.shows_hints = rest[0] == "hints"
            case _:
                return False
        return True

    def run(self, words: list[bytes], repeat: int) -> None:
        """Run a server command. Ctrl-C abandons the command and reconnects."""
        started = time.monotonic()
        try:
            self.session.run(words, repeat)
            taken_s = time.monotonic() - started
            self.session.load_docs()
        except LinkError as error:
            print(error, file=sys.stderr)
            return
        except KeyboardInterrupt:
            print()
            self.connect()
            return
        is_listening = words[0].upper() in (*SUBSCRIBING, b"MONITOR")
        if (
            taken_s >= SLOW_REPLY_S
            and not is_listening
            and self.options.output_format is OutputFormat.FORMATTED
        ):
            print(f"({taken_s:.2f}s)")


def run_repl(options: Options) -> int:
    """Read and run lines until the user quits. Return the exit code."""
    repl = Repl(options)
    repl.connect()
    preferences = Path(os.environ.get("REDISCLI_RCFILE") or Path.home() / ".redisclirc")
    if preferences.is_file():
        for line in preferences.read_text(errors="replace").splitlines():
            repl.run_builtin(os.fsencode(line).split() or [b""])
    editor = create_editor(repl.session)
    while not repl.is_done:
        try:
            line = editor.read(repl.session.prompt)
        except EOFError:
            break
        except KeyboardInterrupt:
            continue
        repl.run_line(line)
    return 0


def create_editor(session: Session) -> Editor:
    """Return the full line editor, or the readline fallback if prompt_toolkit is missing."""
    try:
        from redoubt.cli.prompt.line_editor import LineEditor
    except ModuleNotFoundError:
        return PlainEditor(history_file())
    return LineEditor(session, history_file())


class PlainEditor:
    """A readline prompt with history, but without completion or hints."""

    def __init__(self, history: Path) -> None:
        import readline

        self.readline = readline
        self.history = history
        readline.set_auto_history(False)
        if history.is_file():
            readline.read_history_file(history)

    def read(self, prompt: str) -> str:
        try:
            line = input(prompt)
        except KeyboardInterrupt:
            print()
            raise
        if line.strip():
            self.readline.add_history(line)
            append_history(self.history, line)
        return line
