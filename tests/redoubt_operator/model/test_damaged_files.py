"""The operator recognizes damaged files in the log of a real server."""

import ast
from contextlib import closing
from pathlib import Path

import pytest

from redoubt.persist.codec.constants import CorruptFile, UnsupportedValue
from redoubt.persist.replay.errors import FILES_DAMAGED
from redoubt_operator.model.container_failures import has_damaged_files
from redoubt_operator.model.observation import Container, Termination
from testbed.processes import server_process
from tests.redoubt.persist.test_rdb import read, sealed

pytestmark = pytest.mark.process

LOADERS = Path(__file__).parents[3] / "server/redoubt/persist"


@pytest.mark.parametrize(
    ("pattern", "options"),
    [
        ("dump.rdb", ()),
        ("*/*.incr.aof", ("--appendonly", "yes")),
        ("nodes.conf", ("--cluster-enabled", "yes")),
    ],
)
def test_zero_bytes_in_a_file_are_reported_as_damage(pattern, options):
    with server_process(*options) as server:
        with closing(server.connect()) as client:
            for number in range(20):
                client.ask("SET", f"key:{number}", number)
            client.ask("SAVE")
            directory = Path(client.ask("CONFIG", "GET", "dir")[1].decode())
        server.terminate()
        [path] = directory.glob(pattern)
        with path.open("r+b") as file:
            file.seek(30)
            file.write(bytes(64))
        with pytest.raises(AssertionError) as refusal:
            server.start()
    log = str(refusal.value)
    assert FILES_DAMAGED in log
    assert has_damaged_files(Container(last_termination=Termination(1, "Error", 0.0, message=log[-2048:])))


def is_damage(error: CorruptFile, code: str = "") -> bool:
    log = f"Fatal error loading the DB, check server logs. Exiting. {error} {code}"
    return has_damaged_files(Container(last_termination=Termination(1, "Error", 0.0, message=log)))


def test_no_unsupported_value_is_reported_as_damage():
    arguments = [
        node.args[0]
        for path in LOADERS.rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and ast.unparse(node.func).endswith("source.unsupported")
    ]
    texts = [str(one.value) for one in arguments if isinstance(one, ast.Constant)]
    assert len(arguments) - len(texts) == 3, "add examples of each computed text here or to the next test"
    texts += ["ReJSON-RL data up to encoding version 3", "ReJSON-RL data from encoding version 2 on"]
    assert [text for text in texts if is_damage(UnsupportedValue("dump.rdb", 9, text, "another"))] == []


@pytest.mark.parametrize(("body", "is_damaged"), [(b"\x1d\x01k", False), (b"\xf2", False), (b"\x63", True)])
def test_hash_templates_are_not_reported_as_damage(body, is_damaged):
    with pytest.raises(CorruptFile) as refusal:
        read(sealed(body, b"REDIS0015"), 0)
    assert is_damage(refusal.value) == is_damaged


def test_damage_with_similar_words_is_still_reported():
    assert is_damage(CorruptFile("dump.rdb", 9, "an opcode or a value of a known type", "the byte 99"))
    assert is_damage(CorruptFile("dump.rdb", 9, "a valid value", "a truncated value"))
    assert is_damage(CorruptFile("dump.rdb", 9, "a JSON document", "nothing"), FILES_DAMAGED)
