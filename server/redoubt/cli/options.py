"""Parse the command line of redoubt-cli, with the option names and rules of redis-cli.

The first argument that is not an option starts the command, whose own arguments may look like options. An
option with a value always consumes the next argument. `mode_table.py` lists the modes.

REDISCLI_AUTH supplies a password, and FAKETTY=1 forces terminal formatting.

Source: `redis-cli --help` and the redis-cli page of the Redis documentation.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Final, NamedTuple

from redoubt.cli.mode_table import MODES, Mode, ModeOption
from redoubt.resp.inline import split_words
from redoubt.toolkit.options import ConnectionOptions


class UsageError(Exception):
    """The command line is invalid, and the exit code is 1.

    The message goes to standard error, unless `is_stdout` is set to match redis-cli.
    """

    def __init__(self, text: str, is_stdout: bool = False) -> None:
        super().__init__(text)
        self.is_stdout = is_stdout


class OutputFormat(Enum):
    """The format in which replies are printed."""

    FORMATTED = "people"
    RAW = "raw"
    CSV = "csv"
    JSON = "json"
    QUOTED_JSON = "quoted json"


@dataclass(slots=True)
class Options(ConnectionOptions):
    """The parsed command line."""

    is_password_given: bool = False  # On the command line, where other users can see it.
    asks_password: bool = False
    uri_word: str = ""  # The word in redis://word@host.
    named_user: str = ""  # The value of --user.
    no_auth_warning: bool = False
    output_format: OutputFormat = OutputFormat.FORMATTED
    delimiter: bytes = b"\n"
    reply_delimiter: bytes = b"\n"
    shows_pushes: bool = True
    quoted_input: bool = False
    repeat: int = 1
    interval_s: float = 0.0
    reads_last_word: bool = False
    stdin_tag: str = ""
    fails_on_error: bool = False
    pattern: bytes = b""
    count: int = 0
    pipe_timeout_s: float = 30.0
    help: bool = False
    version: bool = False
    words: list[str] = field(default_factory=list)
    mode: Mode | None = None
    mode_value: str = ""
    mode_options: dict[str, str] = field(default_factory=dict)  # By option name. A flag has the value "yes".


class Option(NamedTuple):
    """An option, the Options attribute that it sets, and its placeholder in --help (empty for a flag).

    `reads` converts the argument. For a flag, `reads` is the value to set.
    """

    name: str
    attribute: str
    value: str
    help: str
    reads: Callable[[str], Any] | OutputFormat | int = True


def read_port(word: str) -> int:
    """Parse a port number. Raises ValueError."""
    if not 0 <= (port := int(word)) <= 65535:
        raise ValueError(word)
    return port


def read_yes_or_no(word: str) -> bool:
    """Parse [y]es or [n]o. Raises ValueError."""
    if word[:1].lower() not in ("y", "n"):
        raise ValueError(word)
    return word[:1].lower() == "y"


def read_quoted(word: str) -> bytes:
    """Parse one quoted string with escapes, as in an inline command. Raises ValueError."""
    words = split_words(word.encode("utf-8", "surrogateescape"))
    if words is None or len(words) != 1:
        raise ValueError(word)
    return words[0]


OPTIONS: Final = (
    Option("-h", "host", "<hostname>", "Server hostname (default: 127.0.0.1).", str),
    Option("-p", "port", "<port>", "Server port (default: 6379).", read_port),
    Option("-s", "socket_path", "<socket>", "Server socket (overrides hostname and port).", str),
    Option("-t", "connect_timeout_s", "<seconds>", "Connect timeout (default: 10, 0: no limit).", float),
    Option("-a", "password", "<password>", "Password. The variable REDISCLI_AUTH is safer.", str),
    Option("--pass", "password", "<password>", "Alias of -a.", str),
    Option("--user", "user", "<username>", "ACL user to authenticate as.", str),
    Option("--askpass", "asks_password", "", "Prompt for the password."),
    Option("-u", "uri", "<uri>", "Server URI: redis://user:password@host:port/db (TLS: rediss://).", str),
    Option("-r", "repeat", "<repeat>", "Run the command <repeat> times (-1: until interrupted).", int),
    Option("-i", "interval_s", "<seconds>", "Interval for -r, and for modes such as --stat.", float),
    Option("-n", "database", "<db>", "Database number.", int),
    Option("-2", "protocol", "", "Use the RESP2 protocol.", 2),
    Option("-3", "protocol", "", "Use the RESP3 protocol.", 3),
    Option("-x", "reads_last_word", "", "Read the last argument from standard input."),
    Option("-X", "stdin_tag", "<tag>", "Replace the argument <tag> with standard input.", str),
    Option("-d", "delimiter", "<delimiter>", "Raw element delimiter (default: \\n).", os.fsencode),
    Option("-D", "reply_delimiter", "<delimiter>", "Raw reply delimiter (default: \\n).", os.fsencode),
    Option("-c", "cluster", "", "Enable cluster mode: follow MOVED and ASK redirections."),
    Option("-e", "fails_on_error", "", "Exit with code 1 if the command returns an error."),
    Option("--reserved", "reserved", "", "Use a reserved connection if the server is at maxclients."),
    Option("--tls", "tls", "", "Connect with TLS."),
    Option("--sni", "tls_name", "<host>", "Server name indication for TLS.", str),
    Option("--cacert", "ca_file", "<file>", "CA certificate file to verify with.", str),
    Option("--cacertdir", "ca_directory", "<dir>", "Directory of trusted CA certificates.", str),
    Option("--insecure", "insecure", "", "Do not verify the server's certificate."),
    Option("--cert", "certificate", "<file>", "Client certificate to authenticate with.", str),
    Option("--key", "private_key", "<file>", "Private key file to authenticate with.", str),
    Option(
        "--raw",
        "output_format",
        "",
        "Print raw replies (default if stdout is not a terminal).",
        OutputFormat.RAW,
    ),
    Option(
        "--no-raw",
        "output_format",
        "",
        "Print formatted replies, even if stdout is not a terminal.",
        OutputFormat.FORMATTED,
    ),
    Option("--quoted-input", "quoted_input", "", "Parse the arguments as quoted strings with escapes."),
    Option("--csv", "output_format", "", "Print replies as CSV.", OutputFormat.CSV),
    Option(
        "--json", "output_format", "", "Print replies as JSON (RESP3 unless -2 is given).", OutputFormat.JSON
    ),
    Option(
        "--quoted-json",
        "output_format",
        "",
        "Like --json, with ASCII-safe quoted strings.",
        OutputFormat.QUOTED_JSON,
    ),
    Option("--show-pushes", "shows_pushes", "<yn>", "Show RESP3 pushes ([y]es or [n]o).", read_yes_or_no),
    Option("--pattern", "pattern", "<pat>", "Key pattern for --scan, --bigkeys and so on.", os.fsencode),
    Option("--quoted-pattern", "pattern", "<pat>", "Like --pattern, as a quoted string.", read_quoted),
    Option("--count", "count", "<count>", "COUNT argument of each SCAN (default: 1000).", int),
    Option("--pipe-timeout", "pipe_timeout_s", "<n>", "--pipe timeout in seconds (default: 30).", float),
    Option("--no-auth-warning", "no_auth_warning", "", "Do not warn about a password on the command line."),
    Option("--help", "help", "", "Show this help and exit."),
    Option("--version", "version", "", "Show the version and exit."),
    Option("-v", "version", "", "Alias of --version."),
)

Row = Option | Mode | ModeOption


def parse(arguments: list[str]) -> Options:
    """Parse the arguments after the program name. Raises UsageError."""
    is_terminal = sys.stdout.isatty() or "FAKETTY" in os.environ
    options = Options(output_format=OutputFormat.FORMATTED if is_terminal else OutputFormat.RAW)
    options.password = os.environ.get("REDISCLI_AUTH", "")
    options.shows_pushes = is_terminal
    rows: dict[str, Row] = {option.name: option for option in OPTIONS}
    for mode in MODES:
        rows[mode.name] = mode
        rows |= {option.name: option for option in mode.options}
    position = 0
    while position < len(arguments):
        word = arguments[position]
        row = rows.get(word)
        if row is None and not word.startswith("-"):
            if options.mode is None or not options.mode.takes_words:
                options.words = arguments[position:]
                break
            options.words.append(word)
            position += 1
            continue
        position += 2 if row is not None and row.value else 1
        if word == "-h" and position > len(arguments):  # Without a host, -h means --help.
            options.help = True
            break
        if row is None or position > len(arguments):
            raise UsageError(f"Unrecognized option or bad number of args for: '{word}'")
        apply_option(options, row, arguments[position - 1])
    check(options)
    resolve_uri_word(options)
    if not options.protocol and options.output_format in (OutputFormat.JSON, OutputFormat.QUOTED_JSON):
        options.protocol = 3  # RESP3 maps become JSON objects.
    return options


def apply_option(options: Options, row: Row, value: str) -> None:
    """Apply one option. Among several modes, the first in MODES wins."""
    if isinstance(row, ModeOption):
        options.mode_options[row.name] = value if row.value else "yes"
    elif isinstance(row, Mode):
        if options.mode is None or MODES.index(row) < MODES.index(options.mode):
            options.mode = row
            options.mode_value = value if row.value else ""
    elif row.attribute == "uri":
        apply_uri(options, value)
    elif row.attribute == "protocol" and options.protocol not in (0, row.reads):
        raise UsageError("Options -2 and -3 are mutually exclusive.")
    else:
        try:
            read = row.reads(value) if callable(row.reads) else row.reads
        except ValueError:
            if row.name == "--quoted-pattern":
                raise UsageError("Invalid quoted string specified for --quoted-pattern.") from None
            raise UsageError(f"Invalid value for {row.name}: '{value}'") from None
        setattr(options, row.attribute, read)
        options.is_password_given |= row.attribute == "password"
        if row.attribute == "user":
            options.named_user = value


def apply_uri(options: Options, uri: str) -> None:
    """Apply the parts of redis://user:password@host:port/db. Raises UsageError."""
    from urllib.parse import unquote, urlsplit

    # As in redis-cli, the credentials may contain `/`, `?` and `#`, at which urlsplit would end them.
    scheme, _, rest = uri.partition("://")
    login, _, address = rest.rpartition("@")
    user, has_password, password = login.partition(":")
    try:
        parts = urlsplit(f"{scheme}://{address}")
    except ValueError:
        raise UsageError("Invalid URI: the host is malformed") from None
    if "://" not in uri or parts.scheme not in ("redis", "rediss"):
        raise UsageError("Invalid URI scheme")
    options.tls = options.tls or parts.scheme == "rediss"
    try:
        options.port = parts.port or options.port
        options.database = int(parts.path.strip("/") or options.database)
    except ValueError:  # The error could quote a password whose `@` is missing.
        raise UsageError("Invalid URI: the port and the database must be numbers") from None
    options.host = unquote(parts.hostname or "") or options.host
    options.user = unquote(user) or options.user
    if has_password:
        options.password = unquote(password)
        options.is_password_given = True
    elif user:
        options.uri_word = unquote(user)


def resolve_uri_word(options: Options) -> None:
    """Use the word in redis://word@host as the password, as redis-cli does, unless an option supplies one.

    Released versions log in with the word as the user name and with REDISCLI_AUTH. That login comes second,
    because the server writes the user name of a failed login to ACL LOG.
    """
    if not options.uri_word or options.is_password_given or options.asks_password:
        return
    if not options.password:
        options.is_password_given = True
    elif options.password != options.uri_word:
        options.logins = [(options.named_user, options.uri_word), (options.user, options.password)]
    options.user, options.password = options.named_user, options.uri_word


def check(options: Options) -> None:
    """Raise UsageError for mutually exclusive options."""
    if options.socket_path and options.cluster:
        raise UsageError("Options -c and -s are mutually exclusive.")
    if options.reads_last_word and options.stdin_tag:
        raise UsageError("Options -x and -X are mutually exclusive.")


def usage() -> str:
    """Build the --help text from the option tables."""
    lines = ["Usage: redoubt-cli [OPTIONS] [cmd [arg [arg ...]]]"]
    rows: list[Row] = [*OPTIONS]
    for mode in MODES:
        rows += [mode, *mode.options]
    for row in rows:
        head = f"  {row.name} {row.value}".rstrip()
        gap = "\n" + " " * 21 if len(head) > 19 else " " * (21 - len(head))
        lines.append(head + gap + row.help)
    lines.append(
        "\nWithout a command, redoubt-cli starts in interactive mode. Type `help` there for help on commands."
        "\nManual: docs/reference/cli.md"
    )
    return "\n".join(lines)
