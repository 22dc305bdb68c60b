"""The command handlers. Read `strings/string.py` first as an example.

A handler takes the session and argv, and returns a reply or raises CommandError. Its `command` decorator
(`redoubt.command_table.declare`) registers it on import, so `registration` must import each new module. The
dispatcher checks arity, permissions and gates before the handler runs. A write propagates unchanged to the
replicas and the AOF, unless the handler calls `ctx.rewrite`.

- Value types: `strings`, `lists`, `hashes`, `sets`, `sorted_sets`, `streams`, `arrays`, `json` and
  `probabilistic`.
- Other commands: `keys`, `connections`, `lua` and `administration`.
- Shared by the handlers: `arguments`, `lookup`, `timeouts`, `reply_size` and `hash_replicas`.

The cluster and replication commands are in `redoubt.cluster.commands` and `redoubt.replication.commands`.
The search and vector set commands are in `redoubt.search.commands`.
"""
