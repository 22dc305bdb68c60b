"""The fixtures that the search tests share."""

from __future__ import annotations

import pytest

from tests.redoubt.search.server import SearchClient, SearchServer


@pytest.fixture
def client() -> SearchClient:
    """A client of a new simulated server."""
    return SearchServer().connect()
