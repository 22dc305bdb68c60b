"""Encoded pieces and recorded input equal the stream, and contain its large arguments themselves."""

from itertools import pairwise
from random import Random

import pytest

from redoubt.resp.large_arguments import JOINED_BYTES_MAX, LARGE_ARGUMENT_BYTES, command_pieces
from redoubt.resp.recording import Recording
from redoubt.resp.replies import encode_command
from redoubt.resp.requests import RequestParser

LENGTHS = [0, 3, 3, 900, *[LARGE_ARGUMENT_BYTES - 1] * 4, LARGE_ARGUMENT_BYTES, 100_000, 2 * JOINED_BYTES_MAX]


def assert_encodes(pieces, argv):
    assert b"".join(pieces) == encode_command(argv) and all(pieces)
    assert {id(word) for word in argv if len(word) >= LARGE_ARGUMENT_BYTES} <= set(map(id, pieces))


@pytest.mark.parametrize("seed", range(12))
def test_any_fragmentation_is_recorded_exactly(seed):
    random, commands, stream, cuts = Random(seed), [], b"", {0}
    for _ in range(6):
        argv = [random.randbytes(size) for size in random.choices(LENGTHS, k=random.randint(1, 5))]
        commands.append(argv)
        assert_encodes(command_pieces(argv), argv)
        for piece in command_pieces(argv):
            stream += piece
            cuts |= {len(stream) + shift for shift in random.sample(range(-2, 3), seed % 4)}
    parser, parsed = RequestParser(), []
    parser.recording = Recording()
    for first, past in pairwise(sorted(cuts | {len(stream)})):
        parser.feed(stream[first:past])
        while (argv := parser.next()) is not None:
            parsed.append(argv)
            assert_encodes(parser.recorded().take(parser.consumed_bytes()), argv)
    assert parsed == commands
