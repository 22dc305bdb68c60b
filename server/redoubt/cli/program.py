"""Run redoubt-cli: a mode, one command, the interactive prompt, or commands from standard input.

Exit codes match redis-cli 7.0: 1 if the connection fails or if -e is set and a command returns an error,
otherwise 0.
"""

from __future__ import annotations

import importlib
import os
import sys
from typing import Final

from redoubt.cli.options import Options, UsageError, parse, usage
from redoubt.cli.session import Session, read_line
from redoubt.resp.inline import split_words
from redoubt.toolkit.connection import LinkError
from redoubt.version import REDOUBT_VERSION

PASSWORD_WARNING: Final = (
    "Warning: Using a password with '-a' or '-u' option on the command line interface may not be safe."
)
INTERRUPTED: Final = 130  # The shell's exit code for SIGINT.


def run() -> int:
    """Run with the arguments of the process and return the exit code."""
    try:
        options = parse(sys.argv[1:])
        if options.help or options.version:
            print(usage() if options.help else f"redoubt-cli {REDOUBT_VERSION}")
            return 0
        return run_chosen(options)
    except (UsageError, LinkError) as error:
        sys.stdout.flush()
        is_stdout = isinstance(error, UsageError) and error.is_stdout
        print(error, file=sys.stdout if is_stdout else sys.stderr)
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:  # The reader closed the pipe, as `| head` does.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0


def run_chosen(options: Options) -> int:
    """Run what the options select and return the exit code."""
    if options.is_password_given and not options.no_auth_warning:
        print(PASSWORD_WARNING, file=sys.stderr)
    if options.asks_password:
        import getpass

        options.password = getpass.getpass("Please input password: ")
    if options.mode is not None:
        code: int = importlib.import_module(f"redoubt.cli.{options.mode.module}").run(options)
        return code
    if options.words:
        return run_command(options)
    if sys.stdin.isatty():
        from redoubt.cli.prompt.repl import run_repl

        return run_repl(options)
    return run_lines(options)


def run_command(options: Options) -> int:
    """Run the command from the arguments, repeated as -r requests. Return the exit code."""
    words = command_words(options)
    is_ok = Session(options).run(words, options.repeat)
    return 1 if options.fails_on_error and not is_ok else 0


def command_words(options: Options) -> list[bytes]:
    """Return the command's arguments. -x and -X read one from standard input. Raises UsageError."""
    words = [os.fsencode(word) for word in options.words]
    if options.quoted_input:
        unquoted = [split_words(word) for word in words]
        if any(found is None or len(found) != 1 for found in unquoted):
            raise UsageError("Invalid quoted string", is_stdout=True)
        words = [found[0] for found in unquoted if found]
    if options.reads_last_word:
        words.append(sys.stdin.buffer.read())
    if options.stdin_tag:
        tag = os.fsencode(options.stdin_tag)
        if tag not in words:
            raise UsageError("Using -X option but stdin tag not match.")
        words[words.index(tag)] = sys.stdin.buffer.read()
    return words


def run_lines(options: Options) -> int:
    """Run one command per line of standard input and return the exit code."""
    session = Session(options)
    code = 0
    for line in sys.stdin.buffer:
        words, repeat = read_line(line)
        if words is None:
            print("Invalid argument(s)", flush=True)
        elif words and words[0].lower() in (b"exit", b"quit"):
            break
        elif words:
            try:
                is_ok = session.run(words, repeat)
            except LinkError as error:
                print(error, file=sys.stderr)
                is_ok, code = True, 1
            code = code or int(options.fails_on_error and not is_ok)
    return code
