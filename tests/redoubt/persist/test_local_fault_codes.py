"""A code, and never a sentence, says that a command failed for lack of memory or of a library."""

from __future__ import annotations

import pytest

from redoubt.data.knn import libraries
from redoubt.persist.replay.errors import is_local_fault
from redoubt.resp.replies import CommandError
from redoubt.search.index.optional_libraries import library


def test_each_missing_library_is_a_local_fault() -> None:
    with pytest.raises(CommandError) as raised:
        library("no_such_package")
    assert is_local_fault(raised.value.text) and is_local_fault(libraries.missing("numpy").text)


def test_the_code_counts_inside_the_error_of_a_slot_import() -> None:
    assert is_local_fault(b"Failed to process setrange: OOM command not allowed")


def test_the_words_of_a_client_are_no_code() -> None:
    assert not is_local_fault(
        b"NOGROUP No such consumer group 'the Python package index' for key name 'OOM '"
    )
