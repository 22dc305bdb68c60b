"""The operator accepts exactly the values of restart directives that the server's parser accepts."""

import pytest

from redoubt.config.config import Config
from redoubt.config.file import FatalConfigError, load
from redoubt_operator.resource.encoding_values import ENCODING_VALUES, valid_encodings
from redoubt_operator.resource.restart_values import RESTART_VALUES, expected_value

NUMBERS = ("-1", "0", "1", "016", "64", "65", "777", "778", "1000", "10000", "10001", "1.5", '"16"', " 16 ")
TEXTS = (
    "",
    " ",
    "many",
    "YES",
    "no",
    "local",
    "a/b",
    "a b",
    '"a b"',
    '"open',
    "7.2.255",
    "7.2.256",
    "7.02.4",
)


def is_loaded(name: str, value: str) -> bool:
    config = Config(read_text=lambda _: f"{name} {value or repr('')}\n")
    try:
        load(config, ["redis.conf"])
    except FatalConfigError:
        return False
    return True


@pytest.mark.parametrize("name", RESTART_VALUES)
def test_the_operator_and_the_server_accept_the_same_values(name: str) -> None:
    accepted = [value for value in NUMBERS + TEXTS if not expected_value(name, value)]
    assert accepted and accepted == [value for value in NUMBERS + TEXTS if is_loaded(name, value)]


@pytest.mark.parametrize("name", ENCODING_VALUES)
def test_a_server_starts_with_each_encoding_that_the_operator_writes_untried(name: str) -> None:
    values = (*NUMBERS, *TEXTS, "LZ4", "zstd", "2kb", "3M", "999999999", "999999999mb")
    accepted = [value for value in values if valid_encodings({name: value})]
    assert accepted and all(is_loaded(name, value) for value in accepted)
