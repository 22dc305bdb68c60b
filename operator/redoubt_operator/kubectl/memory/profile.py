"""Run `redoubt-cli --memory-profile` for one shard, and parse its output.

The output comes from a Pod that a tenant may control, so its size, its types and its numbers are checked.
`redoubt.cli.memory.profile` documents the format.
"""

from __future__ import annotations

import asyncio
import json
import re
from contextlib import suppress
from dataclasses import dataclass, field
from subprocess import PIPE
from typing import Any, Final

from redoubt_operator.kubectl.untrusted_text import readable

LINE_BYTES_MAX: Final = 4 << 20
OUTPUT_BYTES_MAX: Final = 256 << 20
ERROR_BYTES_MAX: Final = 4096
NAME_BYTES_MAX: Final = 256
NUMBER_MAX: Final = 2**63
OLD_SERVER: Final = "The server is of an earlier release. Update the Pods, or use redoubt-cli --memkeys."


@dataclass(frozen=True, slots=True)
class SampledKey:
    """A key that stands for `weight` keys. `name` can be shorter than `name_length`."""

    name: bytes
    name_length: int
    database: int
    slot: int
    type: str
    size_bytes: int
    has_ttl: bool
    weight: float


@dataclass(slots=True)
class Profile:
    """The data of one shard's master, as far as they have arrived."""

    shard: int
    pod: str
    info: dict[str, str] = field(default_factory=dict)
    examined: int = 0
    keys: list[SampledKey] = field(default_factory=list)
    hot_keys: list[tuple[bytes, int]] = field(default_factory=list)
    hot_total_us: int = 0
    is_complete: bool = False
    error: str = ""  # A complete profile with an error lacks only its busiest keys.

    def number(self, name: str) -> int:
        """Return a field of INFO, or 0."""
        text = self.info.get(name, "")
        return int(text) if re.fullmatch(r"-?[0-9]{1,18}", text) else 0

    @property
    def key_count(self) -> int:
        found = (re.match(r"keys=([0-9]{1,18}),", text) for text in self.info.values())
        return sum(int(one[1]) for one in found if one)


async def read_profile(profile: Profile, command: list[str], password: str, timeout_s: float) -> None:
    """Fill a profile from a command, which gets the password as its input. A failure sets `error`."""
    process = await asyncio.create_subprocess_exec(
        *command, stdin=PIPE, stdout=PIPE, stderr=PIPE, limit=LINE_BYTES_MAX
    )
    assert process.stdin is not None and process.stdout is not None and process.stderr is not None
    process.stdin.write(password.encode())
    process.stdin.close()
    try:
        async with asyncio.timeout(timeout_s):
            await _read_lines(profile, process.stdout)
            await process.wait()
            if not profile.is_complete:
                profile.error = _failure(await process.stderr.read(ERROR_BYTES_MAX))
    except TimeoutError:
        profile.error = f"Pod {profile.pod} did not finish within {timeout_s:g} seconds. See --timeout."
    except ValueError, TypeError, AttributeError, RecursionError:
        profile.is_complete, profile.error = False, f"Pod {profile.pod} sent an invalid profile."
    finally:
        if process.returncode is None:
            with suppress(ProcessLookupError, TimeoutError):
                process.kill()
                await asyncio.wait_for(process.communicate(), timeout_s)


async def _read_lines(profile: Profile, output: asyncio.StreamReader) -> None:
    size_bytes = 0
    async for line in output:
        size_bytes += len(line)
        if size_bytes > OUTPUT_BYTES_MAX:
            raise ValueError(size_bytes)
        fields = json.loads(line)
        profile.info |= {name: readable(str(value)) for name, value in fields.get("info", {}).items()}
        profile.examined = int(_number(fields.get("examined", profile.examined)))
        profile.keys += map(_sampled_key, fields.get("keys", ()))
        profile.hot_keys += [(_name(name), int(_number(us))) for name, us in fields.get("hot", ())]
        profile.hot_total_us += int(_number(fields.get("hotTotal", 0)))
        if "hotError" in fields:
            cause = readable(str(fields["hotError"])[:ERROR_BYTES_MAX])
            profile.error = f"The busiest keys could not be measured: {cause}"
        profile.is_complete = fields.get("done") is True


def _sampled_key(row: Any) -> SampledKey:
    name, length, database, slot, kind, size, has_ttl, weight, *_ = row
    length, database, slot, size = (int(_number(one)) for one in (length, database, slot, size))
    kind = readable(str(kind)[:NAME_BYTES_MAX])
    return SampledKey(_name(name), length, database, slot, kind, size, bool(has_ttl), _number(weight))


def _name(text: str) -> bytes:
    return text.encode("latin-1")[:NAME_BYTES_MAX]


def _number(value: float) -> float:
    if not 0 <= value < NUMBER_MAX:  # NaN fails every comparison.
        raise ValueError(value)
    return value


def _failure(errors: bytes) -> str:
    text: str = readable(errors.decode(errors="replace")).strip()
    if "Unrecognized option" in text:  # The fixed text of released versions.
        return OLD_SERVER
    return text or "The output ended early."
