"""The status warns about a directive that an application has changed with CONFIG SET."""

from __future__ import annotations

import pytest

from tests.redoubt_operator.views import report
from tests.redoubt_operator.world import running


@pytest.mark.parametrize(
    ("directive", "warns"), [("notify-keyspace-events", True), ("maxmemory-overcommit-percent", False)]
)
def test_a_client_causes_a_warning_and_a_restore_does_not(directive, warns):
    world = running()
    report(world, world.hosts, client_directives=directive)
    world.reconcile()
    assert sum(directive in one for one in world.status.get("warnings") or ()) == warns
