"""Run commands with keys in many slots atomically on a master of a Redis Cluster or Valkey Cluster.

The writes and the progress key must take effect together (`target_shards.py`). Those servers limit a
transaction to one slot, but a script with the flag `allow-cross-slot-keys` may use all slots of its master.
The replicas and the AOF receive the script's writes as one transaction. `transactions.py` therefore sends
the commands as arguments of one such script. The flag needs Redis 7.0. The functions are pure.

Every command with a key goes into the script, even one for the progress key. A server caches the slot of
the running transaction, and a script overwrites that slot.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from redoubt.follow.calls import EVERYWHERE, Call

# ARGV has each command's number of words, followed by the words. The reply lists the commands' replies.
#
# A script has no rollback. If it ended before the progress key, a restart would repeat its writes, so no
# error may escape. `redis.pcall` catches the server's errors, and `pcall` catches the error of `unpack` for
# more than about 8,000 words. The keys of such a command are copied, as for any refused command.
SCRIPT: Final = b"""#!lua flags=allow-cross-slot-keys
local function run(first, last) return redis.pcall(unpack(ARGV, first, last)) end
local replies, at = {}, 1
while ARGV[at] do
  local last = at + ARGV[at]
  local has_run, reply = pcall(run, at + 1, last)
  replies[#replies + 1] = reply
  if not has_run then replies[#replies] = {err = 'ERR too many arguments for a script'} end
  at = last + 1
end
return replies"""
# A script gets these errors in place of MOVED, ASK, TRYAGAIN and CLUSTERDOWN.
REDIRECTS: Final = (
    "ERR Script attempted to access a non local key",
    "ERR Script attempted to access a slot not served",
    "ERR Script attempted to access a key while the cluster is down",
    "ERR Script attempted to execute a write command while the cluster is down",
    "ERR Unable to execute multiple keys command in script",
)


def can_run(call: Call) -> bool:
    """Return whether a script may run a command. The other commands have no keys and change none."""
    return call[0].upper() not in EVERYWHERE


def script_call(calls: Iterable[Call], progress_key: bytes) -> Call:
    """Return the EVAL that runs these commands.

    The script declares the progress key. A server that has lost that key or its slot, such as after a
    failover, then redirects the whole script before the first write.
    """
    words = [b"EVAL", SCRIPT, b"1", progress_key]
    for call in calls:
        words.append(b"%d" % len(call))
        words += call
    return words
