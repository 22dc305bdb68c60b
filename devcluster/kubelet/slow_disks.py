"""Delay the fsync calls of a node's containers, for the faults `stall-disk` and `slow-disk`.

The volumes of a simulated node are directories of the machine's disk, so strace injects the delay. As with a
failing device, writes still reach the page cache. A container that starts later is not affected.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from aiohttp import web

CALLS: Final = "fsync,fdatasync"


class SlowDisks:
    """The tracers of all nodes. A tracer exits with its container."""

    def __init__(self) -> None:
        self._tracers: dict[str, list[asyncio.subprocess.Process]] = {}

    async def begin(self, node: str, process_ids: Iterable[int], strace: str, delay_s: int) -> None:
        """Delay the calls of these processes and their threads."""
        await self.end(node)
        options = ("-f", "-o", "/dev/null", f"--trace={CALLS}", f"--inject={CALLS}:delay_enter={delay_s}s")
        for process_id in process_ids:
            tracer = await asyncio.create_subprocess_exec(
                strace, *options, f"--attach={process_id}", stderr=asyncio.subprocess.PIPE
            )
            self._tracers.setdefault(node, []).append(tracer)
            assert tracer.stderr is not None
            if b" attached" not in (line := await tracer.stderr.readline()):
                raise web.HTTPConflict(text=f"cannot delay the disk of {node}: {line.decode().strip()}")

    async def end(self, node: str) -> None:
        """Let the delayed calls continue."""
        for tracer in self._tracers.pop(node, ()):
            with suppress(ProcessLookupError):
                tracer.kill()
            await tracer.wait()
