"""Possessive groups match alike on every supported Python.

Before 3.11.5, and so on Debian 12, `(?:ab+)?+` keeps the `a` of a failed repetition (CPython issue 106052).
Atomic groups are correct there, so they serve as the reference.
"""

import importlib
import re
from pathlib import Path
from random import Random
from re import _compiler, _parser

import pytest

SERVER = Path(__file__).resolve().parent.parent / "server"
MODULES = [
    ".".join(path.relative_to(SERVER).with_suffix("").parts)
    for path in sorted(SERVER.rglob("*.py"))
    if re.search(r"\)[*+?]\+", path.read_text())
]
ALPHABET = "1e.-a \\\"'@[]:\0\xc2\x80"


def make_atomic(node):
    """Replace each possessive repetition of a parsed pattern with a greedy one in an atomic group."""
    if isinstance(node, _parser.SubPattern):
        for place, (kind, arguments) in enumerate(node):
            make_atomic(arguments)
            if kind is _parser.POSSESSIVE_REPEAT:
                greedy = _parser.SubPattern(node.state, [(_parser.MAX_REPEAT, arguments)])
                node[place] = (_parser.ATOMIC_GROUP, greedy)
    elif isinstance(node, tuple | list):
        for child in node:
            make_atomic(child)


@pytest.mark.parametrize("module", MODULES)
def test_a_failed_repetition_consumes_nothing(module):
    values = vars(importlib.import_module(module)).values()
    patterns = [one for one in values if isinstance(one, re.Pattern)]
    patterns += [re.compile(one) for one in values if isinstance(one, bytes) and b")*+" in one]
    assert patterns
    random = Random(0)
    texts = ["".join(random.choices(ALPHABET, k=8)) for _ in range(2000)]
    for pattern in patterns:
        tree = _parser.parse(pattern.pattern, pattern.flags)
        make_atomic(tree)
        reference = _compiler.compile(tree, pattern.flags)
        for text in texts:
            subject = text if isinstance(pattern.pattern, str) else text.encode("latin-1")
            assert pattern.findall(subject) == reference.findall(subject), subject
