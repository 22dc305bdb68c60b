"""Arrays compared with Redis 8.8. `test_migration_matrix.py` covers files and replication."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from redoubt.resp.doubles import stored_text
from tests.differential.contexts import compare_in_every_context
from tests.differential.pair import Pair, fresh_pair
from tests.differential.test_conditional_strings import Servers, events_of, lines_of
from tests.effort import effort

pytestmark = [pytest.mark.differential, pytest.mark.process]

REFERENCE = "redis-8.8"
LAST = 2**64 - 2
NOT_SHORTEST = ["-0.042917576555348697", "-0.0054807011023043466"]  # Redis stores these as doubles.
EVERY_COMMAND = """
    ARGET k 0; ARMGET k 0 1; ARGETRANGE k 2 0; ARSCAN k 0 9; ARLEN k; ARCOUNT k; ARNEXT k; ARINFO k
    ARLASTITEMS k 1; ARGREP k - + MATCH a; AROP k 0 9 SUM; AROP k 0 9 USED; AROP k 0 9 MATCH a; ARSEEK k 1
    ARDEL k 0; ARDELRANGE k 0 9; ARSET k 1 a b; ARMSET k 7 c; ARINSERT k d; ARRING k 3 e; ARGET k x
"""
SCRIPTS = {
    "missing key": EVERY_COMMAND + "ARSEEK k 5; TYPE k; OBJECT ENCODING k; ARDEL k 0; ARDELRANGE k 9 0",
    "wrong type": "SET k v" + EVERY_COMMAND,
    "indexes": f"""
        ARSET k {LAST} a b; ARSET k {LAST + 1} a; ARSET k -1 a; ARSET k '' a; ARSET k 1.0 a; ARSET k '1 ' a
        ARMSET k 007 a +8 b ' 9' c -0 d; ARMSET k 1 a x b; ARDEL k 7 x; ARDELRANGE k 0 9 0 x; ARSET k {LAST} z
        ARGETRANGE k {LAST} {LAST - 2}; ARGETRANGE k 0 1000000; ARSEEK k {LAST + 2}; ARSEEK k {LAST}
        ARNEXT k; ARINSERT k a b; ARINSERT k a; ARNEXT k; ARINSERT k a; ARLASTITEMS k 3; ARRING k 4 a
    """,
    "syntax": """
        ARMSET k 1 a 2; ARDELRANGE k 1 2 3; ARRING k 0 a; ARRING k x a; ARSCAN k 0 1 LIMIT; ARSCAN k 0 1 x 1
        ARSCAN k 0 1 LIMIT 0; ARSCAN k 0 1 LIMIT x; ARSCAN k - +; ARLASTITEMS k x; ARLASTITEMS k 0 x
        ARLASTITEMS k 1 x; ARLASTITEMS k 1 REV x; ARINFO k x; ARINFO k FULL x; AROP k 0 1 x; AROP k 0 1 MATCH
        AROP k 0 1 SUM x; AROP k 0 1 MATCH a b; ARGREP k x + RE a; ARGREP k - + AND OR; ARGREP k - + OR RE
        ARGREP k - + RE a LIMIT 0; ARGREP k - + RE a LIMIT; ARGREP k - + RE a x; ARGREP k - + RE ''
    """,
    "limits": f"ARGREP k - + RE {'a' * 2049}; ARGREP k - + {'EXACT a ' * 251}",
}
NUMBERS = ["0", "-0.0", "1", "-7", "255", "007", "+3", "1.5", "0.1", "-2.75", "1e3", "1e-7", "0x1F", ".5"]
NUMBERS += ["9223372036854775807", "1e30", "1e5000", "nan"]
TEXTS = ["", " 1", "a", "Ab", "aab", "a\nb", "a.b", "a b", "é", "\\", "]", ")", "a\0b", "long text " * 20]
REGEXES = r"""
    a.b ^b b$ ^.$ \d+ \<b a\> [\d] a{,2}b a{2} a{1,}b (?i)A ) a| \x61 []] [^]a] \y [^a]b \s \W *a (a|b)+$ a\.b
    [[:upper:]] [a-c]{2} (a*)*c \Qa.b\E é ( [ [] a{2,1} a{x} a{ a{300} \ (a)\1 [[:foo:]] [b-a] [[.a.]]
"""


@pytest.mark.parametrize("name", SCRIPTS)
def test_replies_and_notifications_match_redis(servers: Servers, name: str) -> None:
    compare_in_every_context(servers, lines_of(SCRIPTS[name]))
    assert events_of(servers[1], SCRIPTS[name]) == events_of(servers[0], SCRIPTS[name])


def test_command_info_matches_redis(servers: Servers) -> None:
    with fresh_pair(servers, 2) as pair:
        for line in lines_of(EVERY_COMMAND).splitlines():
            pair.compare("COMMAND", "INFO", line.split()[0])


def random_call(random: Random) -> tuple[Any, ...]:
    start, end, count = random.randrange(12), random.randrange(12), random.randint(1, 12)
    far = random.choice([end, end, 5000, LAST])
    values = random.choices(NUMBERS + TEXTS, k=random.randint(1, 5))
    options = random.sample(["AND", "OR", "NOCASE", "WITHVALUES"], 2)
    predicates = (random.choice(["EXACT", "MATCH"]), values[0], "GLOB", random.choice(["*", "a*", "?[b5]"]))
    calls = [
        ("ARSET", start, *values),
        ("ARMSET", start, values[0], far, values[-1]),
        ("ARINSERT", *values),
        ("ARRING", count, *values),
        ("ARSEEK", far),
        ("ARDEL", start, far),
        ("ARDELRANGE", far, start),
        ("ARGETRANGE", start, end),
        ("ARSCAN", far, start, "LIMIT", count),
        ("ARLASTITEMS", count, *["REV"] * (start % 2)),
        ("AROP", start, far, random.choice(["SUM", "MIN", "MAX", "AND", "OR", "XOR", "USED"])),
        ("AROP", far, start, "MATCH", values[0]),
        ("ARGREP", *random.sample(["-", "+", start, far], 2), *predicates, *options, "LIMIT", count),
        (random.choice(["ARLEN", "ARCOUNT", "ARNEXT"]),),
    ]
    return random.choice(calls)


@pytest.mark.parametrize("resp", [2, 3])
def test_random_commands(servers: Servers, resp: int) -> None:
    random = Random(resp)
    with fresh_pair(servers, resp) as pair:
        for _ in range(effort(test=1500, proof=30_000)):
            name, *arguments = random_call(random)
            pair.compare(name, "k", *arguments)


@pytest.mark.parametrize("regex", REGEXES.split())
def test_regular_expressions(servers: Servers, regex: str) -> None:
    with fresh_pair(servers, 2) as pair:
        # In Redis, $ also matches before a zero byte.
        pair.compare(
            "ARINSERT", "k", *[text for text in TEXTS if "\0" not in text or "$" not in regex], *NUMBERS
        )
        pair.compare("ARGREP", "k", "-", "+", "RE", regex)
        pair.compare("ARGREP", "k", "-", "+", "RE", regex, "NOCASE")


def test_arinfo_has_the_same_fields_and_differs_only_in_the_memory_layout(servers: Servers) -> None:
    with fresh_pair(servers, 2) as pair:
        pair.compare("ARINSERT", "k", "a", "b")
        expected, found = pair.both([b"ARINFO", b"k", b"FULL"])
        assert (found[::2], found[:8]) == (expected[::2], expected[:8])


@pytest.mark.parametrize("cursor", [0, 1, LAST + 1])
def test_each_server_restores_the_payload_of_the_other(servers: Servers, cursor: int) -> None:
    """Redis stores some numbers as doubles, from which Redoubt must recover the same text."""
    random = Random(cursor)
    doubles = [
        random.uniform(-1, 1) * 10 ** random.randint(-8, 20) for _ in range(effort(test=500, proof=30_000))
    ]
    texts = [
        text for one in doubles for text in (repr(one), f"{one:.17g}", f"{one:.{random.randint(1, 9)}f}")
    ]
    with fresh_pair(servers, 2) as pair:
        pair.compare("ARINSERT", "k", *TEXTS, *NUMBERS, *NOT_SHORTEST, *texts)
        pair.compare("ARSET", "k", LAST, "last")
        pair.compare("ARSEEK", "k", cursor)
        expected = content(pair)
        for payload in pair.both([b"DUMP", b"k"]):
            assert pair.compare("RESTORE", "k", 0, payload, "REPLACE").text == b"OK"
            assert content(pair) == expected


def test_a_stored_double_of_any_magnitude_has_the_digits_that_redis_prints(servers: Servers) -> None:
    random = Random(0)
    values = [2.0**exponent for exponent in range(-1074, 1024)]
    for _ in range(effort(test=3_000, proof=100_000)):
        values.append(random.uniform(-1, 1) * 2.0 ** random.randint(-1020, 1023))
        values.append(random.uniform(-1, 1) * 2.0 ** random.randint(-20, 80))
        values.append(float(f"{random.randint(1, 10**7)}e{random.randint(-12, 25)}"))
    members = [repr(value).encode() for value in values]
    with fresh_pair(servers, 2) as pair:
        pair.compare("ZADD", "k", *[word for member in members for word in (member, member)])
        printed, ours = pair.both([b"ZMSCORE", b"k", *members])
    assert [text for value, text in zip(values, printed, strict=True) if stored_text(value) != text] == []
    assert list(map(float, ours)) == values


def content(pair: Pair) -> list[Any]:
    return [pair.compare("ARNEXT", "k"), pair.compare("ARSCAN", "k", 0, LAST)]
