"""The size of a cluster, and the sizes that the autoscaler may choose.

A cluster grows first by memory and then by shards, and shrinks in the opposite order.
"""

from dataclasses import dataclass
from typing import Final

from redoubt_operator.resource import quantity
from redoubt_operator.resource.autoscaling import Autoscaling
from redoubt_operator.resource.maxmemory import MIB

STEP_BYTES: Final = 64 * MIB
GROWS_BY: Final = 1.5
# No estimate reaches further than this multiple of a memory limit.
GROWTH_MAX: Final = 4
STEPS_MAX: Final = 4096  # A spec can ask for exabytes, so very large limits take larger steps.


@dataclass(frozen=True, slots=True)
class Size:
    """A shard count and a container memory limit. A limit of 0 means unlimited."""

    shards: int
    memory_bytes: int

    def __str__(self) -> str:
        shards = f"{self.shards} shard{'s' if self.shards > 1 else ''}"
        return f"{shards} of {quantity.format_bytes(self.memory_bytes)}" if self.memory_bytes else shards


def memory_bounds(scaling: Autoscaling) -> tuple[int, int]:
    """Return the lowest and the highest memory limit."""
    assert scaling.memory is not None
    return quantity.bytes_of(scaling.memory.min) or 0, quantity.bytes_of(scaling.memory.max) or 0


def within_bounds(scaling: Autoscaling, size: Size) -> Size:
    """Return the nearest size that the bounds allow."""
    shards, memory = size.shards, size.memory_bytes
    if scaling.shards is not None:
        shards = min(max(shards, scaling.shards.min), scaling.shards.max)
    if scaling.memory is not None:
        lowest, highest = memory_bounds(scaling)
        memory = min(max(memory, lowest), highest)
    return Size(shards, memory)


def larger_sizes(scaling: Autoscaling, size: Size) -> list[Size]:
    """Return the larger sizes within the bounds, in ascending order."""
    limits = [one for one in _limits(scaling, size) if one > size.memory_bytes]
    counts = range(size.shards + 1, scaling.shards.max + 1 if scaling.shards else 0)
    highest = max(limits, default=size.memory_bytes)
    return [*(Size(size.shards, one) for one in limits), *(Size(count, highest) for count in counts)]


def smaller_sizes(scaling: Autoscaling, size: Size, shards_min: int) -> list[Size]:
    """Return the smaller sizes within the bounds that have at least `shards_min`, in ascending order."""
    fewest = min(max(scaling.shards.min, shards_min), size.shards) if scaling.shards else size.shards
    limits = [one for one in _limits(scaling, size) if one < size.memory_bytes]
    sizes = [Size(count, size.memory_bytes) for count in range(fewest, size.shards)]
    return [*(Size(fewest, one) for one in limits), *sizes]


def _limits(scaling: Autoscaling, size: Size) -> list[int]:
    if scaling.memory is None:
        return []
    lowest, highest = memory_bounds(scaling)
    end = min(highest, GROWTH_MAX * size.memory_bytes + STEP_BYTES)
    step = STEP_BYTES * (1 + end // (STEP_BYTES * STEPS_MAX))
    steps = range(step, end, step)
    return sorted({lowest, highest, *(one for one in steps if one > lowest)})
