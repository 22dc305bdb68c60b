"""`kubectl redoubt copies`: list, fetch and discard the copies in `status.keptCopies`.

A copy is named POD/FILE, CLAIM/FILE if no Pod runs on its volume, or CLAIM for a whole volume. The command
acts only on a listed copy, so a typo cannot delete a member's data.
"""

import subprocess
from pathlib import Path
from typing import IO, Final

from rich.text import Text

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import CLAIMS, Json
from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.kubectl.table import Column, Row, lay_out
from redoubt_operator.model.member_status import DIVERGED_FILE
from redoubt_operator.model.names import CONTAINER, DATA_PATH, LABEL_RETIRED

COLUMNS: Final = (Column("COPY"), Column("SHARD"), Column("KIND"), Column("WRITES"), Column("SINCE"))


def copies_of(manifest: Json) -> dict[str, Json]:
    """Return the rows of the status by the name of their copy."""
    rows = (manifest.get("status") or {}).get("keptCopies") or ()
    return {
        "/".join(filter(None, (one.get("pod") or one["claim"], one.get("file")))): one
        for one in rows
        if "file" not in one or DIVERGED_FILE.fullmatch(one["file"])  # An older operator lists any name.
    }


def copies_page(copies: dict[str, Json], width: int | None) -> list[Text]:
    """Render the table. `width` is the terminal's width, or None for no limit."""
    rows = [
        Row(
            [
                name,
                str(one["shard"]),
                "file" if "file" in one else "volume",
                one.get("writes", ""),
                one.get("since", ""),
            ]
        )
        for name, one in copies.items()
    ]
    return lay_out(COLUMNS, rows, width).lines


def fetch_copy(kubectl: list[str], manifest: Json, name: str) -> str:
    """Download a file into the current directory, and return a message. Raises Refused."""
    row = _running_file(manifest, name)
    path = Path(f"{row['pod']}-{row['file']}")
    size_bytes = _on_file(kubectl, manifest, row, ["stat", "-c", "%s"]).decode(errors="replace").strip()
    try:
        output = path.open("xb")
    except OSError as error:
        raise Refused(f"cannot create {path}: {error.strerror}") from error
    is_complete = False
    try:
        with output:
            _on_file(kubectl, manifest, row, ["cat"], output)
        # kubectl exec can end a stream early and still report success.
        is_complete = str(path.stat().st_size) == size_bytes
    finally:
        if not is_complete:
            path.unlink()
    if not is_complete:
        raise Refused(f"the download of {name} was incomplete. Run the command again")
    return f"Wrote {size_bytes} bytes to {path}."


async def discard_copy(kube: Kube, kubectl: list[str], manifest: Json, name: str) -> str:
    """Delete a file or a volume, and return a message. Raises Refused."""
    if "file" in _listed(manifest, name):
        _on_file(kubectl, manifest, _running_file(manifest, name), ["rm"])
        return f"Deleted {name}."
    namespace = manifest["metadata"]["namespace"]
    metadata = (await kube.get(CLAIMS, namespace, name, is_live=True) or {}).get("metadata") or {}
    # The status may be outdated, and a new member may have a volume of this name.
    if LABEL_RETIRED not in (metadata.get("labels") or {}):
        raise Refused(f"volume {name} is already deleted, or a member uses it again")
    await kube.delete(CLAIMS, namespace, name, metadata["uid"], metadata["resourceVersion"])
    return f"Deleted PersistentVolumeClaim {name}."


def _listed(manifest: Json, name: str) -> Json:
    copies, cluster = copies_of(manifest), manifest["metadata"]["name"]
    if name not in copies:
        raise Refused(
            f"{cluster} has no kept copy {name}. `kubectl redoubt copies {cluster}` lists the copies"
        )
    return copies[name]


def _running_file(manifest: Json, name: str) -> Json:
    row = _listed(manifest, name)
    if "pod" not in row:
        raise Refused(f"no member runs on volume {row['claim']}. Mount the volume in a Pod of your own")
    return row


def _on_file(
    kubectl: list[str], manifest: Json, row: Json, program: list[str], output: IO[bytes] | None = None
) -> bytes:
    where = ["-n", manifest["metadata"]["namespace"], row["pod"], "-c", CONTAINER]
    command = [*kubectl, "exec", *where, "--", *program, f"{DATA_PATH}/{row['file']}"]
    ended = subprocess.run(command, stdout=output or subprocess.PIPE, check=False)
    if ended.returncode:
        raise Refused(f"{program[0]} failed in Pod {row['pod']}. See the kubectl error above")
    return ended.stdout or b""
