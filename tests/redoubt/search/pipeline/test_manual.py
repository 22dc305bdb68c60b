"""The examples in the manual's pages on searching give the replies that the pages show."""

from __future__ import annotations

import re
from typing import Any

import pytest

from testbed.processes import ROOT
from tests.redoubt.search.pipeline.shop import plain
from tests.redoubt.search.server import SearchClient


def leaves(reply: Any) -> list[str]:
    return [leaf for item in reply for leaf in leaves(item)] if isinstance(reply, list) else [str(reply)]


@pytest.mark.parametrize(("name", "count"), [("search-commands", 7), ("search-queries", 7)])
def test_the_examples_give_the_shown_replies(client: SearchClient, name: str, count: int) -> None:
    page = (ROOT / f"docs/reference/{name}.md").read_text(encoding="utf-8")
    code = "".join(page.split("```")[1::2])  # The lines of a note also begin with "> ".
    examples = re.findall(r"(?m)^> (.*\n)((?:[ \d].*\n)*)", code)
    assert len(examples) == count
    for command, output in examples:
        shown = [line.rpartition(") ")[2].strip('"') for line in output.splitlines()]
        client.send(command.encode())
        assert leaves(plain(client.wait()))[: len(shown)] == shown
