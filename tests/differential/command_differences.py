"""Where COMMAND INFO and COMMAND DOCS differ from those of real servers, and why; which commands are missing.

Redoubt declares what Redis 7.4 declares. The judges are a version before it and one after it, so that a
difference from only one of them is mostly a change between the two. Names are those of COMMAND LIST; a test
fails for a difference that is not listed, and for an entry that is no longer one.
"""

from __future__ import annotations

from typing import Final

BOTH: Final = ("redis-7.0", "redis-8.0")
BEFORE: Final = ("redis-7.0",)
AFTER: Final = ("redis-8.0",)

_ONE_GROUP = "a usage line has one way to group: a token in front of several arguments is the group's own"
_LOADING = "8.8 answers while it loads"
_TOKEN_NAME = "a literal is named as it is written"

# Names, fields, judges, reason.
DIFFERENCES: Final[list[tuple[str, str, tuple[str, ...], str]]] = [
    # What 7.2 changed.
    ("zrank zrevrank", "arity arguments", BEFORE, "7.2 has WITHSCORE"),
    ("acl|deluser acl|save acl|setuser", "tips", BEFORE, "7.2 sends them to all nodes"),
    ("acl|cat cluster|meet xclaim", "arguments", BEFORE, "7.2 names an argument otherwise"),
    ("xgroup|createconsumer xgroup|delconsumer xgroup|destroy xinfo|consumers", "arguments", BEFORE,
     "7.2 says group and consumer, 7.0 groupname and consumername"),
    ("command|getkeys command|getkeysandflags", "arguments", BEFORE, "7.0 names none"),
    ("geohash geopos pfmerge", "arguments", BEFORE, "7.2 says that members and sources may be left out"),
    ("config|get psubscribe", "arguments", BEFORE, "7.0 has a group of one"),
    ("latency|reset", "tips", BEFORE, "the sum of the nodes' answers since 7.2"),
    ("wait", "flags categories", BEFORE, "it is blocking since 7.2, and scripts may call it"),
    ("blmove blpop brpop brpoplpush bzpopmax bzpopmin", "flags", BEFORE,
     "scripts may call them, where they answer at once, since 7.2"),
    ("hscan", "arguments", BEFORE, "7.4 has NOVALUES"),
    ("client|setname config|resetstat config|rewrite msetnx randomkey scan", "tips", BEFORE,
     "7.4 says more of clusters"),
    ("client|pause", "since", BEFORE, "7.4 corrects the version"),
    ("command|getkeys command|getkeysandflags", "arity", BEFORE, "7.4 takes commands without arguments"),
    ("sinterstore", "specs", BEFORE, "7.4 corrects what happens to the destination"),
    # What came after 7.2.
    ("cluster|shards cluster|slots", "flags", BEFORE, "8.0 answers while it loads"),
    ("cluster|info cluster|keyslot cluster|links cluster|myid cluster|nodes", "flags", BOTH, _LOADING),
    ("cluster|count-failure-reports cluster|replicas cluster|slaves", "flags", BOTH, _LOADING),
    ("cluster|myshardid", "flags", AFTER, _LOADING),
    ("xinfo|stream", "arguments", AFTER, "8.0 describes the alternatives otherwise"),
    ("cluster|setslot", "arguments", BOTH, "Valkey 8 has TIMEOUT"),
    ("cluster|replicate", "arity arguments", BOTH, "Valkey 9 has NO ONE"),
    ("georadius georadiusbymember xread xreadgroup", "specs", AFTER, "8.0 calls the places incomplete"),
    ("bitop", "arguments", BOTH, "Redis 8.2 has DIFF, DIFF1, ANDOR and ONE"),
    ("bitcount zscan", "arguments", BOTH, "Valkey has BITCOUNT without an end, and ZSCAN NOSCORES"),
    ("xreadgroup", "arguments", BOTH, "8.4 has CLAIM"),
    ("set", "arguments", BOTH, "8.4 adds IFEQ, IFNE, IFDEQ and IFDNE"),
    # What is ours.
    ("bgsave client|list shutdown", "arguments", BOTH, "Redoubt has Valkey's options"),
    ("debug replconf", "arguments", BOTH, "Redis documents none"),
    ("geoadd zadd xgroup|create xgroup|setid", "arguments", BOTH, _TOKEN_NAME),
    ("georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch geosearchstore", "arguments",
     BOTH, _ONE_GROUP),
    ("client|kill xadd xtrim zinter zinterstore zunion zunionstore", "arguments", BOTH, _ONE_GROUP),
    ("module|loadex", "arguments", BOTH, "nothing that stands behind is looked at"),
    ("migrate", "arguments", BOTH, "in Redis AUTH is optional inside its own option"),
    ("lcs", "arguments", BOTH, "Redis counts its two keys as one place in one and as two in the other"),
    ("sort sort_ro", "arguments", BOTH, "Redis counts patterns among the keys"),
    ("hsetex", "arguments", AFTER, "NX and XX come from Valkey 9.1"),
    ("xsetid", "arguments", BOTH, "numbers and ids have their types"),
]  # fmt: skip

# Commands of Redis 7.2, modules aside, and of the hash-field expiry family that are not here, and why.
MISSING: Final[dict[str, str]] = {}
