"""Load the configuration at startup from a redis.conf file and the command line.

    redoubt-server [file.conf] [--directive word ...] ... [-]

Standard input (`-`) overrides the file, and the arguments override both. Each line holds a directive and its
arguments, quoted as in Redis. `include` inserts other files in place. An unknown or malformed line aborts
startup, so that the server never runs with a configuration that differs from the written one.

All files are read through `config.read_text`. The syntax follows redis.conf and the command line of Redis 7.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from redoubt.config.config import DIRECTIVES, Config, ConfigError
from redoubt.resp.inline import split_words
from redoubt.version import REDOUBT_VERSION

INCLUDE_DEPTH_MAX: Final = 16  # Stops circular includes.
BAD_DIRECTIVE: Final = "Bad directive or wrong number of arguments"
STANDARD_INPUT: Final = "-"
WILDCARDS: Final = "*?["
# Obsolete directives that Redis accepts with one argument and ignores.
IGNORED: Final = frozenset({"list-max-ziplist-entries", "list-max-ziplist-value", "lua-replicate-commands"})
NO_SENTINEL: Final = (
    "Redoubt cannot run as a Sentinel. Use redis-sentinel or valkey-sentinel to monitor Redoubt"
)
SENTINEL_PORT_NEEDS_CLUSTER: Final = "sentinel-port requires cluster-enabled yes"
EXTERNAL_PORT_NEEDS_CLUSTER: Final = "external-port requires cluster-enabled yes"
REDIRECT_PORT_NEEDS_CLUSTER: Final = "redirect-port requires cluster-enabled yes"
# Error messages for Redis features that Redoubt lacks.
UNSUPPORTED_DIRECTIVES: Final = {
    "loadmodule": (
        "Redoubt cannot load modules, and has JSON, Bloom, search and vector sets built in. "
        "Remove the loadmodule line"
    ),
    "sentinel": f"sentinel directive while not in sentinel mode ({NO_SENTINEL})",
}
UNSUPPORTED_MODES: Final = {
    "--check-system": "not supported. Redoubt logs warnings about system settings at startup",
    "--test-memory": "not supported. Use memtester or memtest86+ to test the memory",
}


class FatalConfigError(Exception):
    """The configuration is invalid. The server prints `text` to standard error and exits."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.text = text


class _Line:
    """A directive with its arguments and location. `file` is set only for included files."""

    def __init__(self, number: int, text: str, words: list[str], file: str = "") -> None:
        self.number = number
        self.text = text
        self.words = words
        self.file = file

    def error_for(self, reason: str) -> FatalConfigError:
        """Return a fatal error that quotes this line."""
        file = f" '{self.file}'" if self.file else ""
        return FatalConfigError(
            f"\n*** FATAL CONFIG FILE ERROR (Redoubt {REDOUBT_VERSION}) ***\n"
            f"Reading the configuration file{file}, at line {self.number}\n>>> '{self.text}'\n{reason}"
        )


def load(config: Config, arguments: list[str], commands: Iterable[str] = ()) -> None:
    """Configure `config` from the command-line arguments, or raise FatalConfigError.

    `commands` holds the lowercase names of all commands, for `rename-command`.
    """
    if arguments and arguments[0] in UNSUPPORTED_MODES:
        raise FatalConfigError(f"{arguments[0]}: {UNSUPPORTED_MODES[arguments[0]]}")
    reader = _LineReader(config)
    if arguments and not arguments[0].startswith("-"):
        path = arguments[0]
        if path:
            config.file_path = "" if _has_wildcards(path) else path
            reader.include(path, 0)
        arguments = arguments[1:]
    elif arguments and arguments[0] == STANDARD_INPUT:
        reader.read(STANDARD_INPUT, 0)
        arguments = arguments[1:]
    options = _from_arguments(arguments, len(reader.lines))
    if options and options[-1].words == [STANDARD_INPUT]:
        options.pop()
        reader.read(STANDARD_INPUT, 0)
    for option in options:
        reader.add_line(option, 0)
    _apply(config, reader.lines, {name: name for name in commands})
    _check_combinations(config, reader.lines)


class _LineReader:
    """Collects the lines of all files in the order in which they apply."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self.lines: list[_Line] = []
        # The latest `dir` value. As in Redis, later relative includes are resolved against this directory.
        self.directory = ""

    def include(self, name: str, depth: int) -> None:
        """Read a file, or all files that match a glob pattern in name order. A pattern may match nothing."""
        path = f"{self.directory}/{name}" if self.directory and not name.startswith("/") else name
        for each in self.config.find_files(path) if _has_wildcards(path) else [path]:
            self.read(each, depth)

    def read(self, path: str, depth: int) -> None:
        """Read the lines of a file and expand its includes."""
        if depth > INCLUDE_DEPTH_MAX:
            raise FatalConfigError(f"Fatal error, circular include of config file '{path}'")
        try:
            text = self.config.read_text(path)
        except OSError as error:
            reason = error.strerror or str(error)
            raise FatalConfigError(f"Fatal error, can't open config file '{path}': {reason}") from None
        for number, raw in enumerate(text.split("\n"), 1):
            text = raw.strip(" \t\r\n")
            if not text or text.startswith("#"):
                continue
            line = _Line(number, text, [], path if depth else "")
            line.words = _words(line)
            if line.words:  # Skip a line that holds only other whitespace, such as a form feed.
                self.add_line(line, depth)

    def add_line(self, line: _Line, depth: int) -> None:
        """Add a line, or the lines of the files that an `include` line names."""
        name = line.words[0].lower()
        value = line.words[1] if len(line.words) == 2 else ""
        if name == "include" and value:
            self.include(value, depth + 1)
            return
        if name == "dir" and value:
            is_relative = self.directory and not value.startswith("/")
            self.directory = f"{self.directory}/{value}" if is_relative else value
        self.lines.append(line)


def _has_wildcards(path: str) -> bool:
    return any(letter in path for letter in WILDCARDS)


def _words(line: _Line) -> list[str]:
    words = split_words(line.text.encode("utf-8", "surrogateescape"))
    if words is None:
        raise line.error_for("Unbalanced quotes in configuration line")
    return [word.decode("utf-8", "surrogateescape") for word in words]


def _from_arguments(arguments: list[str], number: int) -> list[_Line]:
    """Convert each `--directive` and its values to a line.

    The directive and the value may be one argument (`"--appendonly yes"`). Otherwise the next argument is the
    value, even if it starts with dashes. Only `--save` may lack a value, and then means `--save ""`.
    """
    lines: list[_Line] = []
    expects_value = False
    for at, argument in enumerate(arguments):
        if argument.startswith("--") and not expects_value:
            number += 1
            line = _Line(number, argument[2:], [])
            line.words = _words(line)
            if not line.words:  # A bare `--`.
                continue
            lines.append(line)
            expects_value = len(line.words) == 1
            is_bare = at + 1 == len(arguments) or arguments[at + 1].startswith("--")
            if expects_value and is_bare and line.words[0].lower() == "save":
                line.words.append("")
                expects_value = False
        elif lines and not (argument == STANDARD_INPUT and not expects_value and at + 1 == len(arguments)):
            lines[-1].words.append(argument)
            lines[-1].text += f' "{argument}"'
            expects_value = False
        elif argument:
            lines.append(_Line(number + 1, argument, [argument]))
    return lines


def _apply(config: Config, lines: list[_Line], commands: dict[str, str]) -> None:
    has_save = False
    for line in lines:
        name = line.words[0].lower()
        directive = DIRECTIVES.get(name)
        words = line.words[1:]
        if name == "user" and words:
            _add_user(config, line)
            continue
        if name == "rename-command" and len(words) == 2:
            _rename(line, commands)
            config.command_names = commands
            continue
        if name in UNSUPPORTED_DIRECTIVES:
            raise line.error_for(UNSUPPORTED_DIRECTIVES[name])
        if name in IGNORED and len(words) == 1:
            continue
        if directive is None:
            raise line.error_for(BAD_DIRECTIVE)
        if not words:
            raise line.error_for("wrong number of arguments")
        if len(words) == 1:
            words = directive.kind.split(words[0])
        if name == "save" and words != [""]:
            # The first `save` line replaces the defaults. Later lines add save points.
            words = [*config.show("save").split(), *words] if has_save else words
            has_save = True
        try:
            config.assign([(name, words)], is_start=True)
        except ConfigError as error:
            raise line.error_for(error.text) from None


def _rename(line: _Line, commands: dict[str, str]) -> None:
    """Rename or disable a command. `commands` maps current names to original names."""
    name, new_name = line.words[1:]
    if name.lower() not in commands:
        raise line.error_for("No such command in rename-command")
    original_name = commands.pop(name.lower())
    if new_name.lower() in commands:
        raise line.error_for("Target command name already exists")
    if new_name:
        commands[new_name.lower()] = original_name


def _add_user(config: Config, line: _Line) -> None:
    """Store a `user` line. `redoubt.clients.users` parses the rules once all commands are known."""
    if any(words[0] == line.words[1] for words in config.users):
        raise line.error_for("Duplicate user found. A user can only be defined once in config files")
    config.users.append(line.words[1:])


def _check_combinations(config: Config, lines: list[_Line]) -> None:
    """Reject directives that are valid alone but conflict with each other."""
    if config.cluster_enabled and config.replicaof[1]:
        _reject_directive(lines, "replicaof", "replicaof directive not allowed in cluster mode")
    if config.await_role and not config.cluster_enabled:
        _reject_directive(lines, "await-role", "await-role requires cluster-enabled yes")
    if config.sentinel_port and not config.cluster_enabled:
        _reject_directive(lines, "sentinel-port", SENTINEL_PORT_NEEDS_CLUSTER)
    if config.external_port and not config.cluster_enabled:
        _reject_directive(lines, "external-port", EXTERNAL_PORT_NEEDS_CLUSTER)
    if config.redirect_port and not config.cluster_enabled:
        _reject_directive(lines, "redirect-port", REDIRECT_PORT_NEEDS_CLUSTER)
    if config.site_name and not config.cluster_enabled:
        _reject_directive(lines, "site-name", "site-name requires cluster-enabled yes")


def _reject_directive(lines: list[_Line], name: str, reason: str) -> None:
    for line in lines:
        directive = DIRECTIVES.get(line.words[0].lower())
        if directive is not None and directive.name == name:
            raise line.error_for(reason)
