"""The cyclic garbage collector does not track the long lists of the dataset."""

from __future__ import annotations

import gc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.native.memory import gc_tracking
from redoubt.data.storage.sizes import PACKED
from tests.redoubt.harness import Harness
from tests.redoubt.large_values import KINDS, making, run
from tests.redoubt.twins import needs_kernels, twin_of


@pytest.mark.skipif(not PACKED, reason="only the packed form can take a list from the collector")
@pytest.mark.parametrize("cluster", ["yes", "no"])
def test_no_long_list_of_the_data_is_tracked(cluster: str) -> None:
    harness = Harness("--cluster-enabled", cluster)
    client = harness.connect()
    if cluster == "yes":
        client.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        harness.advance(3000)
    gc.collect()
    gc.disable()
    try:
        run(client, [["FLUSHALL"], *[["SET", number, 1] for number in range(9000)]])
        for kind in KINDS:
            run(client, [*making(kind, b"{a}" + kind.encode(), 9000), ["COPY", "{a}" + kind, "{a}2" + kind]])
        young = [found for found in gc.get_objects(0) if isinstance(found, list) and len(found) > 64]
    finally:
        gc.enable()
    assert [(len(found), found[0]) for found in young] == []


@needs_kernels
@given(st.lists(st.binary(max_size=2)), st.integers(1, 3))
def test_the_kernel_differs_from_its_twin_only_in_untracking_the_list(model: list[bytes], calls: int) -> None:
    for module in (gc_tracking, twin_of(gc_tracking)):
        items = list(model)
        for _ in range(calls):
            assert module.untracked(items) is items
        items += model
        assert items == model * 2
        assert gc.is_tracked(items) == (module is not gc_tracking)
