"""The release checks unpack an image on every supported Python, and write nothing outside its directory."""

import io
import json
import tarfile
from pathlib import Path

import pytest

from testbed.image_server import install


def tar(files):
    """A value that is a path becomes a symbolic link."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            if isinstance(content, Path):
                entry.type, entry.linkname = tarfile.SYMTYPE, str(content)
                archive.addfile(entry)
            else:
                entry.size = len(content)
                archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def unpack(directory, files):
    manifest = [{"RepoTags": ["redoubt-server:1"], "Layers": ["layer"], "Config": "config"}]
    config = b'{"config": {"Env": [], "Entrypoint": ["server"]}}'
    image = directory / "image.tar"
    image.write_bytes(
        tar({"manifest.json": json.dumps(manifest).encode(), "config": config, "layer": tar(files)})
    )
    return install(directory, [image]).parent / "root"


def test_files_and_absolute_links_are_unpacked(tmp_path):
    root = unpack(tmp_path, {"server": b"program", "link": Path("/server")})
    assert (root / "server").read_bytes() == b"program"
    assert (root / "link").readlink() == Path("/server")


def test_no_file_is_written_through_an_absolute_link(tmp_path):
    with pytest.raises(RuntimeError, match="outside the image"):
        unpack(tmp_path, {"link": tmp_path, "link/stray": b"text"})
    assert not (tmp_path / "stray").exists()
