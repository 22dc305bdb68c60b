"""The gates that may stand before a command: rare conditions, one bit each.

A command's row has the bits for which it must stop; a session has those that are raised now, its own and the
server's. The dispatcher compares both once a command, and only where a bit fits it asks for the particulars.
"""

from __future__ import annotations

from typing import Final

# Gate bits. A row's `gates` holds the bits it must stop for; a session's the bits that are raised.
GATE_AUTH: Final = 1 << 0  # not authenticated: all but AUTH, HELLO, QUIT, RESET
GATE_MULTI: Final = 1 << 1  # MULTI is open: queue
GATE_CLUSTER: Final = 1 << 2  # cluster mode: commands with keys are routed
GATE_MEMORY: Final = 1 << 3  # over maxmemory: DENYOOM commands
GATE_REPLICA: Final = 1 << 4  # read-only replica: writes
GATE_LOADING: Final = 1 << 5  # loading the dataset: all but LOADING commands
GATE_AWAITING: Final = 1 << 6  # managed mode without a role: data commands
GATE_SUBSCRIBER: Final = 1 << 7  # RESP2 subscriber: all but the (P|S)SUBSCRIBE family, PING, QUIT, RESET
MONITORED: Final = 1 << 8  # no gate: MONITOR shows the command
GATE_STALE: Final = 1 << 9  # replica without its master and replica-serve-stale-data no
GATE_MIN_REPLICAS: Final = 1 << 10  # too few good replicas: writes
GATE_PAUSED: Final = 1 << 11  # CLIENT PAUSE, handover, or a master that lost its majority
GATE_DISK: Final = 1 << 12  # stop-writes-on-bgsave-error
GATE_ACL: Final = 1 << 13  # a restricted user
GATE_HELD: Final = 1 << 14  # a MIGRATE is under way: writes to its keys
GATE_ASKING: Final = 1 << 15  # the command before was ASKING, which counts for this one only
GATE_PUSHES: Final = 1 << 16  # pushes wait until the reply of the command before has been appended
GATE_BUSY: Final = 1 << 17  # a script has been running for too long: all but what may end it
GATE_TRACKING: Final = 1 << 18  # CLIENT TRACKING: what is read is remembered
GATE_NO_TOUCH: Final = 1 << 19  # CLIENT NO-TOUCH: what is read does not count as used

# While one of these gates is raised, no background task may change the dataset. A partly loaded dataset has
# TTLs that later commands extend. A node without a role may become a replica. A pause freezes the offset.
GATES_FROZEN: Final = GATE_LOADING | GATE_AWAITING | GATE_PAUSED
