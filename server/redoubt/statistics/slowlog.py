"""The slow log behind the SLOWLOG commands, bounded by slowlog-max-len.

An entry keeps only the first arguments and their first bytes, so that a huge command does not stay in memory.
Passwords are redacted. Entry IDs keep increasing after SLOWLOG RESET.

Source: the Redis documentation of SLOWLOG.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from redoubt.config.config import Config

REDACTED: Final = b"(redacted)"
# Directives whose values are secrets.
SECRET_DIRECTIVES: Final = (
    b"requirepass",
    b"masterauth",
    b"primaryauth",
    b"masteruser",
    b"primaryuser",
    b"site-password",
    b"tls-key-file-pass",
    b"tls-client-key-file-pass",
)


class SlowEntry:
    """One slow command."""

    def __init__(
        self, number: int, now_ms: int, duration_us: int, words: list[bytes], peer: str, client_name: bytes
    ) -> None:
        self.number = number
        self.started_s = now_ms // 1000
        self.duration_us = duration_us
        self.words = words
        self.peer = peer.encode("latin-1", "replace")
        self.client_name = client_name


class SlowLog:
    """The slow log entries, newest first."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self.entries: deque[SlowEntry] = deque()
        self.number_next = 0

    def length_max(self) -> int:
        return self.config.slowlog_max_len

    def add(self, now_ms: int, peer: str, client_name: bytes, argv: list[bytes], duration_us: int) -> None:
        config = self.config
        words = shortened(redacted(argv), config.slowlog_entry_max_argc, config.slowlog_entry_max_string_len)
        entry = SlowEntry(self.number_next, now_ms, duration_us, words, peer, client_name)
        self.entries.appendleft(entry)
        self.number_next += 1
        length_max = self.length_max()
        while len(self.entries) > length_max:
            self.entries.pop()


def shortened(argv: list[bytes], words_max: int, word_bytes_max: int) -> list[bytes]:
    """Truncate the arguments and state how much is omitted, in Redis's format."""
    kept = argv if len(argv) <= words_max else argv[: words_max - 1]
    words = [
        word
        if len(word) <= word_bytes_max
        else b"%s... (%d more bytes)" % (word[:word_bytes_max], len(word) - word_bytes_max)
        for word in kept
    ]
    if len(argv) > words_max:
        words.append(b"... (%d more arguments)" % (len(argv) - words_max + 1))
    return words


def redacted(argv: list[bytes]) -> list[bytes]:
    """Return the arguments with passwords and ACL rules redacted."""
    name = argv[0].lower()
    hidden: list[int] = []
    if name == b"auth":
        hidden = list(range(1, len(argv)))
    elif name == b"acl" and len(argv) > 2 and argv[1].lower() == b"setuser":
        hidden = list(range(2, len(argv)))
    elif name == b"redoubt" and len(argv) > 5 and argv[1].lower() == b"trust":
        hidden = [5]
    elif name == b"config" and len(argv) > 3 and argv[1].lower() == b"set":
        hidden = [at + 1 for at in range(2, len(argv) - 1, 2) if argv[at].lower() in SECRET_DIRECTIVES]
    elif name in (b"hello", b"migrate"):
        # A key, a host or a client name can spell the keyword too, so every occurrence counts.
        words = [word.lower() for word in argv]
        for at, word in enumerate(words[1:], 1):
            if word in (b"auth", b"auth2"):
                count = 2 if name == b"hello" or word == b"auth2" else 1
                hidden.extend(range(at + 1, min(at + 1 + count, len(argv))))
    if not hidden:
        return argv
    shown = list(argv)
    for at in hidden:
        shown[at] = REDACTED
    return shown
