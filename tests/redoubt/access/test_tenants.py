"""What a RedoubtUser with `+@all` can do to another team through commands that name no key.

Key patterns do not limit such a command. Each one must be denied by the operator's default policy, or appear
in one of the tables below. Before you add a command to a table, check what its handler reads and changes.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

import redoubt.node  # noqa: F401 - registers the commands
from redoubt.access.user import User
from redoubt.command_table.declare import NO_MANDATORY_KEYS, TOUCHES_ARBITRARY_KEYS, Row, all_rows
from redoubt.command_table.keyspecs import NOT_KEY
from redoubt.resp.replies import OK, ErrorReply
from redoubt_operator.resource.user_policy import UserPolicy, limited_rules
from tests.redoubt.search.server import SearchClient, SearchServer

PAGE = Path(__file__).parents[3] / "docs/reference/isolation.md"

# These commands use only the caller's connection, or return nothing that a team has stored.
HARMLESS = """
acl|cat acl|genpass acl|whoami asking auth client|caching client|capa client|getname client|getredir client|id
client|import-source client|info client|no-touch client|reply client|setinfo client|setname
client|trackinginfo cluster|info cluster|keyslot cluster|links cluster|myid cluster|myshardid cluster|nodes
cluster|shards cluster|slots command command|count command|docs command|getkeys command|getkeysandflags
command|info command|list discard echo exec hello lolwut multi ping punsubscribe quit readonly readwrite
redoubt|challenge redoubt|nowait redoubt|reserve reset script|debug select sunsubscribe time unsubscribe
unwatch wait waitaof
"""
# These commands reveal names, statistics or scripts of other teams, or use a cache that all teams share.
# The manual must list each of them.
SHARED = """
clusterscan cluster|countkeysinslot cluster|getkeysinslot cluster|getslotmigrations cluster|slot-stats dbsize
ft._list info memory|doctor memory|malloc-stats memory|stats pubsub|channels pubsub|numpat pubsub|numsub
pubsub|shardchannels pubsub|shardnumsub randomkey scan script|exists script|kill script|load script|show
"""
# The server checks what these calls use. Each call aims at the team `billing`, and must be refused to `web`.
CHECKED = [
    "PUBLISH billing:news x",
    "SPUBLISH billing:news x",
    "SUBSCRIBE billing:news",
    "SSUBSCRIBE billing:news",
    "PSUBSCRIBE *",
    "CLIENT TRACKING ON REDIRECT {client}",
    "EVAL {source} 0",
    "EVAL_RO {source} 0",
    "EVALSHA {sha} 0",
    "EVALSHA_RO {sha} 0",
    "FCALL peek 0",
    "FCALL_RO peek 0",
    "FT.CREATE new PREFIX 1 billing: SCHEMA title TEXT",
    "FT._CREATEIFNX new PREFIX 1 billing: SCHEMA title TEXT",
    "FT.ALTER bills SCHEMA ADD more TAG",
    "FT._ALTERIFNX bills SCHEMA ADD more TAG",
    "FT.DROPINDEX bills",
    "FT.DROPINDEX bills DD",
    "FT._DROPINDEXIFX bills",
    "FT.ALIASADD other bills",
    "FT._ALIASADDIFNX other bills",
    "FT.ALIASUPDATE current pages",
    "FT.ALIASDEL current",
    "FT._ALIASDELIFX current",
    "FT.SYNUPDATE bills group a b",
    "FT.DICTADD billing:words new",
    "FT.DICTDEL billing:words secret",
    "FT.DICTDUMP billing:words",
    "FT.SPELLCHECK pages secre TERMS INCLUDE billing:words",
    "FT.SPELLCHECK pages secret TERMS EXCLUDE billing:words",
    "FT.SPELLCHECK bills secre",
    "FT.INFO bills",
    "FT.SEARCH bills *",
    "FT.AGGREGATE bills *",
    "FT.HYBRID bills SEARCH * VSIM @vector $v PARAMS 2 v abcd",
    "FT.EXPLAIN bills *",
    "FT.EXPLAINCLI bills *",
    "FT.PROFILE bills SEARCH QUERY *",
    "FT.TAGVALS bills tag",
    "FT.SYNDUMP bills",
    "FT.GET bills billing:1",
    "FT.MGET bills billing:1",
    "FT.CURSOR READ bills {cursor}",
    "FT.CURSOR DEL bills {cursor}",
]
SOURCE = "return(redis.call('HGET','billing:1','title'))"
LIBRARY = (
    "#!lua name=billing\n"
    "redis.register_function{function_name='peek', flags={'no-writes'}, "
    f"callback=function() {SOURCE} end}}"
)


def granted(*acl: str, policy: UserPolicy = UserPolicy()) -> set[str]:  # noqa: B008 - frozen
    user = User(b"web")
    for rule in limited_rules(policy, acl):
        user.apply(rule.encode())
    return user.root.allowed


def can_lack_keys(row: Row) -> bool:
    has_key = any(not spec.flags & NOT_KEY for spec in row.key_specs)
    return not has_key or bool(row.flags & (NO_MANDATORY_KEYS | TOUCHES_ARBITRARY_KEYS))


def log_in(server: SearchServer, name: str, *patterns: str) -> SearchClient:
    rules = limited_rules(UserPolicy(), [f"~{name}:*", f"&{name}:*", *patterns, "+@all", "+info"])
    assert server.connect().ask("ACL", "SETUSER", name, "reset", "on", "nopass", *rules) == OK
    client = server.connect()
    assert client.ask("AUTH", name, "any") == OK
    return client


def test_every_command_without_a_key_is_denied_or_classified() -> None:
    names = {row.name for row in all_rows()}
    checked = {"|".join(call.lower().split()[:words]) for call in CHECKED for words in (1, 2)} & names
    reachable = {row.name for row in all_rows() if can_lack_keys(row)} & granted("+@all", "+info")
    classified = [*HARMLESS.split(), *SHARED.split(), *checked]
    assert sorted(name for name in reachable if not name.endswith("|help")) == sorted(classified)


def test_the_manual_lists_the_commands_that_tenants_share() -> None:
    listed = {name.lower().replace(" ", "|") for name in re.findall("`([^`]+)`", PAGE.read_text())}
    assert set(SHARED.split()) <= listed


def test_a_tenant_cannot_use_the_resources_of_another_tenant() -> None:
    server = SearchServer()
    admin, billing, web = server.connect(), log_in(server, "billing"), log_in(server, "web")
    admin.ask("FUNCTION", "LOAD", LIBRARY)
    schema = "SCHEMA title TEXT tag TAG vector VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
    assert web.run(f"FT.CREATE pages PREFIX 1 web: {schema}") == OK
    assert billing.run(f"FT.CREATE bills PREFIX 1 billing: {schema}") == OK
    assert billing.pipeline("FT.ALIASADD current bills", "FT.DICTADD billing:words secret") == [OK, 1]
    billing.pipeline("HSET billing:1 title secret", "HSET billing:2 title secret")
    values = {
        "client": billing.run("CLIENT ID"),
        "source": SOURCE,
        "sha": billing.ask("SCRIPT", "LOAD", SOURCE).decode(),
        "cursor": billing.run("FT.AGGREGATE bills * LOAD 1 title WITHCURSOR COUNT 1")[1],
    }
    assert values["cursor"]
    before = admin.ask("FT._DUMP")
    replies = {call: web.ask(*call.format(**values).split()) for call in CHECKED}
    refusal = re.compile(b"NOPERM|ACL failure|Cursor (not found|does not exist)")
    assert {
        call: reply
        for call, reply in replies.items()
        if not (isinstance(reply, ErrorReply) and refusal.search(reply.text))
    } == {}
    assert (admin.ask("FT._DUMP"), admin.ask("DBSIZE")) == (before, 2)


def test_a_team_manages_its_own_indexes_dictionaries_and_connections() -> None:
    server = SearchServer()
    web, second = log_in(server, "web"), log_in(server, "web")
    lines = [
        *(
            "FT.CREATE pages PREFIX 1 web: SCHEMA title TEXT",
            "HSET web:1 title x",
            "FT.DICTADD web:words hello",
        ),
        *("FT.SPELLCHECK pages helo TERMS INCLUDE web:words", "FT.DICTDUMP web:words"),
        *("FT.DICTDEL web:words hello", f"CLIENT TRACKING ON REDIRECT {second.run('CLIENT ID')}"),
        "FT.DROPINDEX pages DD",
    ]
    assert [line for line in lines if isinstance(web.run(line), ErrorReply)] == []
    assert web.pipeline("FT._LIST", "DBSIZE") == [[], 0]


@pytest.mark.parametrize(
    "line",
    [
        "FT.DROPINDEX bills",
        "FT.ALTER bills SCHEMA ADD a TAG",
        "FT.ALIASADD a bills",
        "FT.DICTADD billing:words a",
    ],
)
def test_read_permission_changes_no_definition(line: str) -> None:
    server = SearchServer()
    assert log_in(server, "billing").run("FT.CREATE bills PREFIX 1 billing: SCHEMA title TEXT") == OK
    reader = log_in(server, "web", "%R~billing:*")
    assert reader.pipeline("FT.SEARCH bills *", "FT.DICTDUMP billing:words") == [[0], []]
    assert reader.run(line).text.startswith(b"NOPERM")


def test_the_policy_can_allow_script_flush_like_any_dangerous_command() -> None:
    assert "script|flush" not in granted("+@all", "+script", "+script|flush")
    assert "script|flush" in granted("+script|flush", policy=UserPolicy(commands=("@all", "script|flush")))
    assert "script|flush" in granted("+@all", policy=UserPolicy(denied_commands=()))
