"""The parts of the emulated machine that need no emulator. `make proof` boots the machine."""

import lzma
from pathlib import Path

from testbed.emulated_machine import modules_in_load_order, outermost


def test_a_directory_inside_a_shared_directory_is_not_shared_again():
    paths = [Path(name) for name in ("/usr/local", "/usr", "/repo/.venv", "/repo", "/repo2", "/usr")]
    assert outermost(paths) == [Path("/repo"), Path("/repo2"), Path("/usr")]


def test_modules_load_once_and_after_their_dependencies(tmp_path):
    (tmp_path / "top.ko").write_bytes(b"\0depends=middle,base\0")
    (tmp_path / "middle.ko.xz").write_bytes(lzma.compress(b"\0depends=base\0"))
    (tmp_path / "base.ko").write_bytes(b"\0depends=\0")
    assert list(modules_in_load_order(tmp_path, ["top", "built_in", "base"])) == ["base", "middle", "top"]
