"""Files that released servers wrote are opened whole: snapshots, append-only directories, maps of clusters.

Beside the files of each commit stands what its own server found in them (`write_files.py`); the real
redis-server agrees with it wherever it knows the format.
"""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from testbed.processes import server_process
from tests.compatibility.contents import contents
from tests.redoubt.harness import Harness

FILES = Path(__file__).parent
LOGGED = ("--appendonly", "yes")


def folders(name: str) -> list[pytest.param]:
    """Return that folder of each commit."""
    return [
        pytest.param(path, id=f"{path.parent.name}-{path.name}") for path in sorted(FILES.glob(f"*/{name}"))
    ]


@pytest.mark.process
@pytest.mark.parametrize("folder", folders("snapshot*") + folders("log*"))
def test_files_of_released_servers_load_with_all_their_data(folder: Path, tmp_path: Path) -> None:
    shutil.copytree(folder, tmp_path, dirs_exist_ok=True)
    noted = json.loads((folder / "contents.json").read_text())
    with server_process("--dir", str(tmp_path), *(LOGGED if folder.name.startswith("log") else ())) as server:
        found = contents(server.connect())
    assert sorted(found) == sorted(noted)
    for name, value in noted.items():
        assert found[name] == value, name


@pytest.mark.parametrize("path", folders("nodes/*.conf"))
def test_an_old_map_of_the_cluster_is_understood_whole(path: Path) -> None:
    words = ("--cluster-enabled", "yes", "--await-role", "yes")
    harness = Harness(
        *words, "--cluster-announce-hostname", "member.example.com", files={"nodes.conf": path.read_bytes()}
    )
    client = harness.connect()
    assert client.ask("CLUSTER", "SAVECONFIG").text == b"OK"
    assert rows(harness.files["nodes.conf"]) == rows(path.read_bytes())


def rows(data: bytes) -> dict[str, list[str]]:
    """Return what a nodes.conf says that stays true over a restart: by node, and the variables."""
    found = {}
    for line in data.decode().splitlines():
        node_id, *words = line.split()
        if node_id == "vars":
            found["vars"] = words
        else:
            address, flags, master, _ping, _pong, epoch, _link, *slots = words
            kept = [flag for flag in flags.split(",") if flag != "fail"]
            if "slave" in kept:  # its shard is that of its master, whatever was heard first
                address = address.partition(",shard-id=")[0]
            found[node_id] = [address, ",".join(kept), master, epoch, *slots]
    return found
