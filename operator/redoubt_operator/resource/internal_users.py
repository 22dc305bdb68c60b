"""The ACL users of the operator and the members, for use while `default` is disabled or has no password.

Each user has only the commands that it needs, and neither can use ordinary data commands. However, a member
can read all data with PSYNC, and the operator can change directives and users. Their password, from
`spec.auth`, therefore remains an administrator's password.

The rules must cover the operator's commands in act/, observe/ and console/, and the commands that servers
send to each other for replication, failover, search and slot migration.
"""

from typing import Final

from redoubt_operator.model.names import MEMBER_USER, OPERATOR_USER
from redoubt_operator.resource.users import User

_MEMBER_RULES: Final = (
    "+ping",
    "+info",  # Backups check whether a replica is in sync.
    "+replconf",
    "+psync",
    "+cluster|nodes",
    "+cluster|failover",
    "+cluster|syncslots",
)
_OPERATOR_RULES: Final = (
    "+redoubt",
    *("+acl|getuser", "+acl|list", "+acl|setuser", "+acl|deluser", "+config|get", "+config|set"),
    *("+cluster|nodes", "+cluster|slot-stats", "+cluster|getslotmigrations"),
    *("+cluster|meet", "+cluster|forget", "+cluster|set-config-epoch", "+cluster|failover"),
    *("+cluster|addslotsrange", "+cluster|migrateslots", "+cluster|cancelslotmigrations"),
    "+slowlog|get",
    # Closing an open slot returns its keys to the owner.
    *("~*", "+cluster|setslot", "+cluster|getkeysinslot", "+migrate", "+restore-asking", "+select"),
)

INTERNAL_USERS: Final = (User(OPERATOR_USER, acl=_OPERATOR_RULES), User(MEMBER_USER, acl=_MEMBER_RULES))
