"""An incremental parser for client requests: arrays of bulk strings, and inline commands.

`feed` takes bytes from the socket, and `next` returns one command at a time. The parser indexes into one
buffer and copies only the arguments. Parsing resumes where the input ended, and a large bulk string is
received into its final object, so no input takes quadratic time. `redoubt.resp.batch` reads ordinary commands
in batches.

A protocol violation raises ProtocolError. Every length has a limit, and unauthenticated clients have stricter
limits. The limits and error texts are those of Redis 7.2.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import i64

from redoubt.resp.batch import read_batch
from redoubt.resp.inline import split_words
from redoubt.resp.large_arguments import LARGE_ARGUMENT_BYTES, ArgumentBuffer
from redoubt.resp.recording import Recording
from redoubt.resp.replies import ProtocolError

INLINE_BYTES_MAX: Final = 64 * 1024  # Redis: PROTO_INLINE_MAX_SIZE. Also limits header lines.
ARGUMENTS_MAX: Final = (1 << 31) - 1  # Redis: INT_MAX
BULK_BYTES_MAX_DEFAULT: Final = 512 * 1024 * 1024  # Redis: proto-max-bulk-len
UNAUTHENTICATED_ARGUMENTS_MAX: Final = 10  # Redis: hard-coded since CVE-2021-32675
UNAUTHENTICATED_BULK_BYTES_MAX: Final = 16384
# A length with more digits exceeds every limit.
LENGTH_DIGITS_MAX: Final = 19
UNLIMITED: Final = 1 << 60

ASTERISK: Final = 0x2A
DOLLAR: Final = 0x24
ZERO: Final = 0x30
NINE: Final = 0x39
CARRIAGE_RETURN: Final = 0x0D
TAKEN: Final[list[bytes]] = []
_read_batch: Final = read_batch


class DroppedRequest(Exception):
    """The request that `RequestParser.drop_request` discarded has ended. Parsing can continue."""


class RequestParser:
    """The request parser of one connection."""

    def __init__(self, bulk_bytes_max: int = BULK_BYTES_MAX_DEFAULT) -> None:
        self.bulk_bytes_max = bulk_bytes_max
        self.is_unauthenticated = False
        self.buffer = b""
        self.position = 0
        # Bytes dropped from the front of the buffer, for `consumed_bytes`.
        self.trimmed_bytes = 0
        # The commands that were read ahead and their sizes. Entry `ahead_at` starts at `position`.
        self.ahead: list[list[bytes]] = []
        self.ahead_sizes: list[int] = []
        self.ahead_at = 0
        self.ahead_count = 0
        # The command whose arguments are arriving.
        self.argv: list[bytes] = []
        self.arguments_missing = 0
        # Length of the bulk string whose body is awaited, or -1.
        self.bulk_length = -1
        # The large bulk string that is arriving, unless it is dropped, and its outstanding bytes.
        self.big: ArgumentBuffer | None = None
        self.big_missing = 0
        # The total length of the command's large bulk strings so far.
        self.large_bytes = 0
        # Set this before the first input to keep the input, and read it through `recorded`.
        self.recording: Recording | None = None
        # Bytes received since the last complete command, for client-query-buffer-limit.
        self.gathered_bytes = 0
        # `next` returns None once inline commands and empty requests have used up this many bytes. They are
        # slow to parse, and an empty request returns no command that the caller could count.
        self.inline_bytes_left = UNLIMITED
        self.is_dropping = False

    def feed(self, data: bytes) -> None:
        """Append received bytes to the input."""
        self.gathered_bytes += len(data)
        if self.big_missing > 0:
            self.collect_big(data, 0)
            return
        if self.recording is not None:
            self.recorded()
        if self.position == len(self.buffer):
            self.trimmed_bytes += self.position
            self.buffer = data
        else:
            self.trimmed_bytes += self.position
            self.buffer = self.buffer[self.position :] + data
        self.position = 0

    def collect_big(self, data: bytes, start: int) -> None:
        """Collect a large bulk string from `data[start:]`. Keep the rest as the input."""
        taken = min(len(data) - start, self.big_missing)
        if taken and self.big is not None:
            self.big.add(data if taken == len(data) else memoryview(data)[start : start + taken])
        self.big_missing -= taken
        if start + taken < len(data):
            self.buffer = data
            self.position = start + taken
        else:
            self.trimmed_bytes += len(data)
            self.buffer = b""
            self.position = 0

    def drop_request(self) -> None:
        """Discard what has arrived of an incomplete request. `next` raises DroppedRequest at its end."""
        self.is_dropping = True
        self.argv = []
        self.gathered_bytes = self.large_bytes = 0
        self.big = None

    def recorded(self) -> Recording:
        """Bring the recording up to date and return it. It lacks an unfinished large bulk string."""
        recording, buffer = self.recording, self.buffer
        assert recording is not None
        first = recording.end - self.trimmed_bytes
        if self.big is None and first < self.position:
            recording.add(buffer if self.position - first == len(buffer) else buffer[first : self.position])
        return recording

    def pending_bytes(self) -> int:
        """Return an upper bound for the bytes received but not yet returned as commands."""
        return self.gathered_bytes + len(self.buffer) - self.position

    def consumed_bytes(self) -> int:
        """Return the stream offset at the end of the last command that `next` returned."""
        return self.trimmed_bytes + self.position

    def read_ahead(self) -> int:
        """Refill `ahead` with ordinary commands if it is exhausted. Return the number of commands read."""
        if self.ahead_at < self.ahead_count or self.position >= len(self.buffer):
            return 0
        if self.arguments_missing or self.is_unauthenticated:
            return 0
        self.ahead_count = _read_batch(self.buffer, self.position, self.ahead, self.ahead_sizes)
        self.ahead_at = 0
        # Only the slow path records a large argument by reference. A large command ends its batch.
        last = self.ahead_count - 1
        if self.recording is not None and last >= 0 and self.ahead_sizes[last] >= LARGE_ARGUMENT_BYTES:
            self.ahead[last] = TAKEN
            self.ahead_count = last
        return self.ahead_count

    def next(self) -> list[bytes] | None:
        """Return the next command, which is never empty, or None if the command is incomplete."""
        if self.is_unauthenticated:  # After RESET, the stricter limits also apply to commands read ahead.
            self.ahead_count = 0
        if self.ahead_at >= self.ahead_count and not self.read_ahead():
            return self.next_checked()
        at = self.ahead_at
        argv = self.ahead[at]
        self.ahead[at] = TAKEN
        self.ahead_at = at + 1
        self.position += self.ahead_sizes[at]
        self.gathered_bytes = 0
        return argv

    def next_checked(self) -> list[bytes] | None:
        """Parse the next command on the slow path, which handles any form and any fragmentation."""
        while True:
            if self.arguments_missing == 0:
                start = self.position
                if start >= len(self.buffer) or self.inline_bytes_left <= 0:
                    return None
                if self.buffer[start] != ASTERISK:
                    words = self.next_inline()
                    if words is None:
                        return None
                    self.inline_bytes_left -= self.position - start
                    self.gathered_bytes = 0
                    if words:
                        return words
                    continue
                if not self.begin_array():
                    return None
                if self.arguments_missing == 0:
                    self.inline_bytes_left -= self.position - start
                    continue
            if self.bulk_length >= 0 and not self.finish_bulk():
                return None
            if self.arguments_missing > 0 and not self.read_bulks():
                return None
            argv = self.argv
            self.argv = []
            self.gathered_bytes = self.large_bytes = 0
            if self.is_dropping:
                self.is_dropping = False
                raise DroppedRequest
            return argv

    def begin_array(self) -> bool:
        """Read the array header. Return False if the header is incomplete."""
        buffer = self.buffer
        end: i64 = len(buffer)
        start: i64 = self.position
        cursor: i64 = start + 1
        count: i64 = 0
        # Fast path: a count of at most four digits without a leading zero.
        while cursor < end and cursor < start + 5:
            digit: i64 = buffer[cursor]
            if digit < ZERO or digit > NINE or (digit == ZERO and count == 0):
                break
            count = count * 10 + (digit - ZERO)
            cursor += 1
        has_arrived = count > 0 and cursor + 1 < end and buffer[cursor] == CARRIAGE_RETURN
        if has_arrived and (count <= UNAUTHENTICATED_ARGUMENTS_MAX or not self.is_unauthenticated):
            self.position = cursor + 2
            self.arguments_missing = count
            return True
        line_end = self.line_end(b"too big mbulk count string")
        if line_end < 0:
            return False
        number = self.read_length(self.position + 1, line_end)
        if number > ARGUMENTS_MAX or number == -2:
            raise ProtocolError(b"invalid multibulk length")
        if number > UNAUTHENTICATED_ARGUMENTS_MAX and self.is_unauthenticated:
            raise ProtocolError(b"unauthenticated multibulk length")
        self.position = line_end + 2
        self.arguments_missing = max(number, 0)  # Redis silently skips an empty or negative array.
        return True

    def read_bulks(self) -> bool:
        """Read the remaining arguments. Return False if they are incomplete.

        Lengths are read digit by digit, which compiles to a few machine instructions. `begin_bulk` handles
        every other header.
        """
        buffer = self.buffer
        end: i64 = len(buffer)
        position: i64 = self.position
        missing: i64 = self.arguments_missing
        argv = self.argv
        while missing > 0:
            # The shortest header is "$0\r\n", so the fast path needs at least four bytes.
            cursor: i64 = position + 1
            if position + 4 <= end and buffer[position] == DOLLAR and buffer[cursor] != ZERO:
                length: i64 = 0
                # Read at most seven digits. Longer lengths take the slow path.
                while cursor < end and cursor < position + 8:
                    digit: i64 = buffer[cursor]
                    if digit < ZERO or digit > NINE:
                        break
                    length = length * 10 + (digit - ZERO)
                    cursor += 1
                # If the header is complete and well-formed, `cursor` is at its carriage return.
                body: i64 = cursor + 2
                is_small = length < LARGE_ARGUMENT_BYTES
                if is_small and body + length + 2 <= end and buffer[cursor] == CARRIAGE_RETURN:
                    if length > UNAUTHENTICATED_BULK_BYTES_MAX and self.is_unauthenticated:
                        raise ProtocolError(b"unauthenticated bulk length")
                    if cursor == position + 1:
                        raise ProtocolError(b"invalid bulk length")
                    position = body + length
                    argv.append(buffer[body:position])
                    position += 2
                    missing -= 1
                    continue
            self.position = position
            self.arguments_missing = missing
            if not self.begin_bulk() or not self.finish_bulk():
                return False
            position = self.position
            missing = self.arguments_missing
        self.position = position
        self.arguments_missing = 0
        return True

    def begin_bulk(self) -> bool:
        """Read and validate a bulk header. Return False if the header is incomplete."""
        if self.position >= len(self.buffer):
            return False
        line_end = self.line_end(b"too big bulk count string")
        if line_end < 0:
            return False
        first = self.buffer[self.position]
        if first != DOLLAR:
            raise ProtocolError(b"expected '$', got '%c'" % first)
        length = self.read_length(self.position + 1, line_end)
        if length < 0 or length > self.bulk_bytes_max:
            raise ProtocolError(b"invalid bulk length")
        if length > UNAUTHENTICATED_BULK_BYTES_MAX and self.is_unauthenticated:
            raise ProtocolError(b"unauthenticated bulk length")
        self.position = line_end + 2
        self.bulk_length = length
        if length >= LARGE_ARGUMENT_BYTES:
            if self.recording is not None:
                self.recorded()
            self.large_bytes += length
            self.big_missing = length
            self.big = None if self.is_dropping else ArgumentBuffer(length)
            self.collect_big(self.buffer, self.position)
            if self.big_missing:  # An earlier command in the same read has reset the count.
                self.gathered_bytes = max(self.gathered_bytes, self.large_bytes - self.big_missing)
        return True

    def finish_bulk(self) -> bool:
        """Read the body of the current bulk string. Return False if the body is incomplete."""
        if self.big_missing > 0:
            return False
        length = self.bulk_length
        if length >= LARGE_ARGUMENT_BYTES:
            length = 0  # Only the line ending is left.
        start = self.position
        if len(self.buffer) - start < length + 2:
            return False
        if self.big is None:
            self.argv.append(self.buffer[start : start + length])
        else:
            self.argv.append(self.big.finish())
            self.big = None
            if self.recording is not None:
                self.recording.add(self.argv[-1])
        self.position = start + length + 2
        self.bulk_length = -1
        self.arguments_missing -= 1
        return True

    def line_end(self, text: bytes) -> int:
        """Return the index of the next CRLF, or -1 if the line is incomplete. `text` is the error for a long
        line.
        """
        found = self.buffer.find(b"\r", self.position)
        if found >= 0 and found + 1 < len(self.buffer):
            return found
        if found < 0 and len(self.buffer) - self.position > INLINE_BYTES_MAX:
            raise ProtocolError(text)
        return -1

    def read_length(self, start: int, end: int) -> int:
        """Parse a length as strictly as Redis does, without a plus sign or leading zeros.

        Return -1 for any negative number, and -2 for invalid input.
        """
        text = self.buffer[start:end]
        digits = text[1:] if text.startswith(b"-") else text
        if not digits.isdigit() or len(digits) > LENGTH_DIGITS_MAX or (digits[0] == ZERO and text != b"0"):
            return -2
        return -1 if len(digits) < len(text) else int(digits)

    def next_inline(self) -> list[bytes] | None:
        """Read an inline command. Return an empty list for a blank line, or None if the line is
        incomplete.
        """
        line_end = self.buffer.find(b"\n", self.position)
        if line_end < 0:
            if len(self.buffer) - self.position > INLINE_BYTES_MAX:
                raise ProtocolError(b"too big inline request")
            return None
        line = self.buffer[self.position : line_end]
        if line.endswith(b"\r"):
            line = line[:-1]
        words = split_words(line)
        if words is None:
            raise ProtocolError(b"unbalanced quotes in request")
        self.position = line_end + 1
        return words
