"""Buffer a byte stream of any size in temporary files, addressed by stream offset.

A source disconnects a slow replica, and writes continue while a snapshot loads. One thread therefore drains
the socket into the spool, and another thread reads at its own rate. Data stays until released, because a
target that fails over may need recent writes again.

The files are anonymous, so they disappear with the process.
"""

from __future__ import annotations

import os
import tempfile
import threading
from collections import deque
from dataclasses import dataclass
from typing import IO, Any, Final

from redoubt.toolkit.transfer.temporary_files import temporary_file_error

SEGMENT_BYTES: Final = 64 * 1024 * 1024


@dataclass(slots=True)
class Segment:
    """One file with a contiguous part of the stream."""

    start: int
    file: IO[Any]
    size: int = 0


class Spool:
    """A stream from offset `start` on. One thread appends, and another reads and releases."""

    def __init__(self, start: int, directory: str | None = None) -> None:
        self.start = start
        self.end = start
        self._directory = directory
        self._segments: deque[Segment] = deque()
        self._arrival = threading.Condition()
        self._has_ended = False

    def append(self, data: bytes) -> None:
        """Append to the stream. Raises TransferError if the local disk does not accept the data."""
        if not data:
            return
        try:
            self._write(data)
        except OSError as error:
            raise temporary_file_error("buffer the replication stream", error, self._directory) from None
        with self._arrival:
            self.end += len(data)
            self._arrival.notify_all()

    def _write(self, data: bytes) -> None:
        if not self._segments or self._segments[-1].size >= SEGMENT_BYTES:
            file = tempfile.TemporaryFile(dir=self._directory)  # noqa: SIM115 - `release` closes it
            self._segments.append(Segment(self.end, file))
        segment = self._segments[-1]
        view, written = memoryview(data), 0
        while written < len(data):
            written += os.pwrite(segment.file.fileno(), view[written:], segment.size + written)
        segment.size += written  # Update last, so that a retry after a failed write uses the same offset.

    def close(self) -> None:
        """Mark the end of the stream. Buffered data stays readable."""
        with self._arrival:
            self._has_ended = True
            self._arrival.notify_all()

    def read(self, offset: int, size_max: int, wait_s: float = 0.0) -> bytes:
        """Return up to `size_max` bytes from an offset, or an empty string if none arrive within `wait_s`."""
        with self._arrival:
            if self.end <= offset and wait_s and not self._has_ended:
                self._arrival.wait(wait_s)
            end = self.end
        if offset >= end:
            return b""
        assert offset >= self.start, "what has been released is gone"
        for segment in tuple(self._segments):
            if segment.start <= offset < segment.start + segment.size:
                size = min(size_max, end - offset, segment.start + segment.size - offset)
                return os.pread(segment.file.fileno(), size, offset - segment.start)
        return b""

    def is_exhausted(self, offset: int) -> bool:
        """Return whether the stream has ended at or before this offset."""
        with self._arrival:
            return self._has_ended and offset >= self.end

    def release(self, offset: int) -> None:
        """Delete the segments that end before this offset."""
        while len(self._segments) > 1 and self._segments[1].start <= offset:
            self._segments.popleft().file.close()
            self.start = self._segments[0].start

    def discard(self) -> None:
        """Close the stream and delete all segments."""
        self.close()
        while self._segments:
            self._segments.popleft().file.close()
