"""The AOF manifest, which lists the files of the dataset in order.

    file appendonly.aof.2.base.rdb seq 2 type b
    file appendonly.aof.3.incr.aof seq 3 type i

One base file (RDB or commands) precedes the incremental files. History files (type h) were replaced by a
rewrite. They stay listed until they are removed, so that a crash cannot leak them. The manifest is replaced
atomically, and unlisted files are not part of the dataset. Source: Redis `src/aof.c` (multi-part AOF).
"""

from __future__ import annotations

from typing import Final

from redoubt.persist.codec.constants import CorruptFile
from redoubt.resp.inline import quoted, split_words

BASE: Final = "b"
HISTORY: Final = "h"
INCREMENT: Final = "i"
LINE_BYTES_MAX: Final = 1024
# A name with any other character needs quotes.
PLAIN: Final = frozenset(b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-+=@,:")


class ManifestEntry:
    """One file in the manifest."""

    def __init__(self, name: str, sequence: int, kind: str) -> None:
        self.name = name
        self.sequence = sequence
        self.kind = kind

    def line(self) -> bytes:
        name = self.name.encode("utf-8", "surrogateescape")
        if not all(letter in PLAIN for letter in name):
            name = quoted(name).encode()
        return b"file %s seq %d type %s\n" % (name, self.sequence, self.kind.encode())


class Manifest:
    """The parsed manifest."""

    def __init__(self, file_name: str) -> None:
        self.file_name = file_name  # `appendfilename`
        self.base: ManifestEntry | None = None
        self.increments: list[ManifestEntry] = []
        self.history: list[ManifestEntry] = []
        self.base_sequence = 0
        self.increment_sequence = 0

    def text(self) -> bytes:
        """Serialize the manifest."""
        base = [] if self.base is None else [self.base]
        return b"".join([entry.line() for entry in (*base, *self.history, *self.increments)])

    def next_base(self, is_snapshot: bool) -> ManifestEntry:
        """Allocate the next base file's name, without adding the file to the manifest."""
        self.base_sequence += 1
        ending = "rdb" if is_snapshot else "aof"
        name = f"{self.file_name}.{self.base_sequence}.base.{ending}"
        return ManifestEntry(name, self.base_sequence, BASE)

    def next_increment(self) -> ManifestEntry:
        """Allocate the next incremental file's name. The caller adds the file to the manifest."""
        self.increment_sequence += 1
        name = f"{self.file_name}.{self.increment_sequence}.incr.aof"
        return ManifestEntry(name, self.increment_sequence, INCREMENT)

    def rebase(self, base: ManifestEntry, first: ManifestEntry) -> None:
        """Install a new base file that covers everything before the incremental file `first`."""
        replaced = [entry for entry in self.increments if entry.sequence < first.sequence]
        if self.base is not None:
            replaced.insert(0, self.base)
        self.history += [ManifestEntry(entry.name, entry.sequence, HISTORY) for entry in replaced]
        self.base = base
        self.increments = [entry for entry in self.increments if entry.sequence >= first.sequence]
        if first not in self.increments:
            self.increments.append(first)

    def successor(self) -> Manifest:
        """Return the empty manifest of an AOF that replaces this AOF, and reuses none of its file names."""
        successor = Manifest(self.file_name)
        replaced = [*([] if self.base is None else [self.base]), *self.increments, *self.history]
        successor.history = [ManifestEntry(entry.name, entry.sequence, HISTORY) for entry in replaced]
        successor.base_sequence = self.base_sequence
        successor.increment_sequence = self.increment_sequence
        return successor

    def file_names(self) -> list[str]:
        """Return the files to load, in order."""
        base = [] if self.base is None else [self.base]
        return [entry.name for entry in (*base, *self.increments)]


def read_manifest(path: str, file_name: str, text: bytes) -> Manifest:
    """Parse a manifest. Raise CorruptFile with the offending line."""
    manifest = Manifest(file_name)
    offset = 0
    for line in text.split(b"\n"):
        if line and not line.startswith(b"#"):
            _take_line(manifest, path, offset, line)
        offset += len(line) + 1
    if manifest.base is None and not manifest.increments:
        raise CorruptFile(path, 0, "a list of files", "an empty AOF manifest")
    return manifest


def _take_line(manifest: Manifest, path: str, offset: int, line: bytes) -> None:
    expected = "`file NAME seq NUMBER type b|h|i`"
    words = split_words(line) if len(line) <= LINE_BYTES_MAX else None
    if words is None or len(words) < 6 or len(words) % 2:
        raise CorruptFile(path, offset, expected, repr(line[:100]))
    facts = dict(zip(words[::2], words[1::2], strict=True))
    name = facts.get(b"file", b"").decode("utf-8", "surrogateescape")
    digits = facts.get(b"seq", b"")
    kind = facts.get(b"type", b"").decode("latin-1")
    if not name or not digits.isdigit() or int(digits) == 0 or kind not in (BASE, HISTORY, INCREMENT):
        raise CorruptFile(path, offset, expected, repr(line[:100]))
    if "/" in name:
        raise CorruptFile(path, offset, "a file name", f"the path {name}")
    entry = ManifestEntry(name, int(digits), kind)
    if kind == BASE:
        if manifest.base is not None:
            raise CorruptFile(path, offset, "one base file", "a second base file")
        manifest.base = entry
        manifest.base_sequence = entry.sequence
    elif kind == HISTORY:
        manifest.history.append(entry)
    else:
        if entry.sequence <= manifest.increment_sequence:
            raise CorruptFile(path, offset, "increasing sequence numbers", str(entry.sequence))
        manifest.increments.append(entry)
        manifest.increment_sequence = entry.sequence
