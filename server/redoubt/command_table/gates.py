"""Gates: one bit for each rare condition that needs a check before a command runs.

A command's row has the gates that apply to the command. A session has the gates that are currently raised,
for the client or server-wide. The dispatcher ANDs the two masks once per command and runs the detailed checks
only if a bit remains.
"""

from __future__ import annotations

from typing import Final

# Each comment names the condition and, where not obvious, the affected commands.
GATE_AUTH: Final = 1 << 0  # not authenticated: all but AUTH, HELLO, QUIT, RESET
GATE_MULTI: Final = 1 << 1  # inside MULTI: queue the command
GATE_CLUSTER: Final = 1 << 2  # cluster mode: commands with keys are routed
GATE_MEMORY: Final = 1 << 3  # over maxmemory: DENYOOM commands
GATE_REPLICA: Final = 1 << 4  # read-only replica: writes
GATE_LOADING: Final = 1 << 5  # loading the dataset: all but LOADING commands
GATE_AWAITING: Final = 1 << 6  # managed node without a role: data commands
GATE_SUBSCRIBER: Final = 1 << 7  # RESP2 subscriber: all but the (P|S)SUBSCRIBE family, PING, QUIT, RESET
MONITORED: Final = 1 << 8  # not a check: MONITOR shows the command
GATE_STALE: Final = 1 << 9  # master link down and replica-serve-stale-data no
GATE_MIN_REPLICAS: Final = 1 << 10  # too few good replicas: writes
GATE_PAUSED: Final = 1 << 11  # CLIENT PAUSE, switchover, or a master that lost its majority
GATE_DISK: Final = 1 << 12  # stop-writes-on-bgsave-error
GATE_ACL: Final = 1 << 13  # a restricted user
GATE_HELD: Final = 1 << 14  # MIGRATE in progress: writes to the migrating keys
GATE_ASKING: Final = 1 << 15  # one of the two previous commands was ASKING
GATE_PUSHES: Final = 1 << 16  # pushes are waiting for the previous reply to be appended
GATE_BUSY: Final = 1 << 17  # busy script: all but ALLOW_BUSY commands
GATE_TRACKING: Final = 1 << 18  # CLIENT TRACKING: record the keys that are read
GATE_NO_TOUCH: Final = 1 << 19  # CLIENT NO-TOUCH: do not update LRU or LFU data
GATE_SYNCHRONOUS: Final = 1 << 20  # synchronous master: data commands record what their replies await
GATE_NO_QUORUM: Final = 1 << 21  # synchronous master that cannot commit: data commands
GATE_OVERFULL: Final = 1 << 22  # close to the hard memory limit: commands that accumulate memory
GATE_REDIRECT: Final = 1 << 24  # CLIENT CAPA redirect: a replica redirects reads and writes
GATE_HUNG_UP: Final = 1 << 25  # a waiting client has disconnected: pops

GATES_OF_EVERY_COMMAND: Final = GATE_PAUSED | GATE_ASKING | GATE_PUSHES | GATE_TRACKING | GATE_NO_TOUCH

# While one of these gates is raised, no background task may change the dataset. A partly loaded dataset has
# TTLs that later commands extend. A node without a role may become a replica. A pause freezes the offset.
# Without a quorum, a deletion would stay uncommitted.
GATES_FROZEN: Final = GATE_LOADING | GATE_AWAITING | GATE_PAUSED | GATE_NO_QUORUM
