"""A failure of the output is the error that the caller gets, wherever in the stream it happens."""

from __future__ import annotations

from collections.abc import Callable
from io import BytesIO
from random import Random
from types import SimpleNamespace

import pyrage
import pytest

from redoubt.backup.format import packing

IDENTITY = pyrage.x25519.Identity.generate()
SHARD = SimpleNamespace(index=0)
STORE = SimpleNamespace(url="store")


class Refused(Exception):
    pass


class FailingOutput:
    """Refuses one write, and would accept the later ones."""

    def __init__(self, failing: int) -> None:
        self.failing, self.writes = failing, 0

    def write(self, data: bytes) -> int:
        self.writes += 1
        if self.writes == self.failing:
            raise Refused
        return len(data)


@pytest.mark.parametrize("is_encrypted", [False, True])
@pytest.mark.parametrize("size", [100, 5_000, 300_000])
@pytest.mark.parametrize("direction", ["pack", "unpack"])
def test_no_write_follows_a_failed_write_and_no_failure_is_lost(
    direction: str, size: int, is_encrypted: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    data, packed = Random(size).randbytes(size), BytesIO()
    identity, recipient = (IDENTITY, IDENTITY.to_public()) if is_encrypted else (None, None)
    packing.pack(iter([data]), packed, recipient)
    monkeypatch.setattr(packing, "stored_parts", lambda *_: iter([packed.getvalue()]))
    run: Callable[[FailingOutput], None] = {
        "pack": lambda output: packing.pack(iter([data]), output, recipient),
        "unpack": lambda output: packing.unpack(STORE, "backup", SHARD, identity, output),
    }[direction]
    run(healthy := FailingOutput(0))
    assert healthy.writes
    for failing in range(1, healthy.writes + 1):
        with pytest.raises(Refused):
            run(output := FailingOutput(failing))
        assert output.writes == failing
