"""A value is as compact after any command that can create it as after a load of the same content.

`bench.capacity` compares some of these commands with Redis and Valkey. This test extends that to the others.
"""

from __future__ import annotations

import pytest

from redoubt.data.types.value import size_of
from tests.redoubt.harness import Harness
from tests.redoubt.twins import needs_kernels

pytestmark = needs_kernels

# A command with # runs once for each element. The result is the key `made`.
SORTED = "ZADD from # member-of-a-sorted-set-#"
MEMBERS = "SADD from member-#"
ITEMS = "RPUSH from item-#"
PLACES = "GEOADD from 1.# 2 place-#"
WAYS = [
    *("SETBIT made # 1", "SETRANGE made # x", "APPEND made x", "BITFIELD made SET u8 # 1"),
    *("INCRBYFLOAT made 1.5", "SETBIT from # 1; BITOP NOT made from", "SETBIT from # 1; COPY from made"),
    *("PFADD made #", "PFADD from #; PFMERGE made from"),
    *("HSET made f# v", "HSETNX made f# v", "HINCRBY made f# 1", "HINCRBYFLOAT made f# 1.5"),
    *("HSETEX made EX 9# FIELDS 1 f# v", "HSETEX from EX 9# FIELDS 1 f# v; COPY from made"),
    *(f"HSET made f# v; {words} 9# FIELDS 1 f#" for words in ("HEXPIRE made", "HGETEX made EX")),
    *("LPUSH made item-#", "RPUSH made a; LINSERT made AFTER a item-#", "RPUSH made #; LSET made # item-#"),
    *(
        f"{ITEMS}; SORT from ALPHA STORE made",
        f"{ITEMS}; COPY from made",
        f"{ITEMS}; BRPOPLPUSH from made 1#",
    ),
    *(f"{MEMBERS}; S{name}STORE made from" for name in ("UNION", "INTER", "DIFF")),
    *(f"{MEMBERS}; SMOVE from made member-#", f"{MEMBERS}; COPY from made", "SADD made #"),
    *(f"{SORTED}; Z{name}STORE made 1 from" for name in ("UNION", "INTER", "DIFF")),
    *(f"{SORTED}; ZRANGESTORE made from 0 -1", f"{SORTED}; COPY from made", "ZINCRBY made -# member-#"),
    f"{PLACES}; GEOSEARCHSTORE made from FROMLONLAT 1 2 BYRADIUS 999 km",
    f"{PLACES}; GEORADIUS from 1 2 999 km STOREDIST made",
    *("XADD made 1-# f v", "XADD from 1-# f v; COPY from made"),
]


@pytest.mark.parametrize("way", WAYS)
def test_the_size_does_not_depend_on_the_creating_command(way):
    harness = Harness()
    client, db = harness.connect(), harness.node.state.keyspaces[0]
    for count in (5, 60, 400 if way.startswith("PF") else 600):
        client.ask("FLUSHALL")
        for line in way.split("; "):
            client.pipeline(*[line.replace("#", str(at)) for at in range(count if "#" in line else 1)])
        client.ask("RESTORE", "loaded", 0, client.ask("DUMP", "made"))
        # A value that has grown keeps some headroom, and an inline value has a type byte.
        assert size_of(db.get(b"made")) <= 1.1 * size_of(db.get(b"loaded")) + 1, count
