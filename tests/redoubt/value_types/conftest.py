"""Registers the throwaway type for the tests that ask for it."""

from collections.abc import Iterator

import pytest

from tests.recovery.data_types import DATA_TYPES, Change, DataType, one_command
from tests.recovery.draw import Draw
from tests.redoubt.value_types import tape


def _push(draw: Draw) -> Change:
    records = tuple(draw.text() for _ in draw.members())
    return [("TAPE.PUSH", draw.key, *records)], lambda old, _: old + records


@pytest.fixture
def tape_type(monkeypatch: pytest.MonkeyPatch) -> Iterator[tape.TapeType]:
    """Add the tape to the server and to the recovery checker."""
    row = DataType(tape.NAME.decode(), (), one_command("TAPE.READ", convert=tuple), (_push,))
    monkeypatch.setitem(DATA_TYPES, "tape", row)
    with tape.installed() as installed:
        yield installed
