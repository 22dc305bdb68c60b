"""The directives that need a restart, and the values that a server accepts for each directive.

The operator tries any other directive with CONFIG SET before the directive reaches redis.conf. These
directives allow no trial, and an invalid value would stop every member that restarts. A test compares the
table with the server's own parser.
"""

import re
from typing import Final

from redoubt.resp.inline import split_words

_BYTE: Final = "(25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])"
_FILE_NAME: Final = ("[^/]+", "a file name without a directory")
_PERMISSION: Final = ("yes|no|local", "yes, no or local")

RESTART_VALUES: Final = {
    "appenddirname": _FILE_NAME,
    "appendfilename": _FILE_NAME,
    "cluster-databases": ("0*([1-9]|[1-5][0-9]|6[0-4])", "a number from 1 to 64"),
    "databases": ("0*([1-9][0-9]{0,3}|10000)", "a number from 1 to 10000"),
    "enable-debug-command": _PERMISSION,
    "enable-protected-configs": _PERMISSION,
    "logfile": (".*", "one path"),
    "rdbchecksum": ("yes|no", "yes or no"),
    "reported-redis-version": (rf"({_BYTE}\.{_BYTE}\.{_BYTE})?", "a version such as 7.2.4"),
    "search-indexing": ("yes|no", "yes or no"),
    "tcp-backlog": ("0*[0-9]{1,10}", "a number of connections"),
    "unixsocketperm": ("0*[0-7]{1,3}", "an octal mode such as 700"),
}
"""A regular expression and its description, by directive."""


def expected_value(name: str, value: str) -> str:
    """Describe the valid values if a server would not start with this value. Otherwise return ""."""
    if name not in RESTART_VALUES:
        return ""
    pattern, description = RESTART_VALUES[name]
    words = split_words(value.encode()) if value else [b""]
    is_valid = words and len(words) == 1 and re.fullmatch(pattern.encode(), words[0], re.IGNORECASE)
    return "" if is_valid else description
