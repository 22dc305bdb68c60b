"""Registers this package's commands by importing their modules. `redoubt.node` imports this module.

COMMAND lists the commands in the order of their registration. The imports are therefore ordered by module
name instead of by package, so that moving a module to another package does not change the reply.
"""

# ruff: noqa: F401, I001
from redoubt.commands.administration import acl, acl_records, append_only
from redoubt.commands.arrays import array, array_reading, array_search
from redoubt.commands.strings import bitfield, bitmap
from redoubt.commands.probabilistic import bloom, bloom_inspection
from redoubt.commands.strings import bounded_counter
from redoubt.commands.connections import client, client_tracking
from redoubt.commands.administration import commandlog, configuration
from redoubt.commands.connections import connection
from redoubt.commands.strings import counter
from redoubt.commands.keys import database
from redoubt.commands.administration import debug
from redoubt.commands.keys import dump, expiry
from redoubt.commands.lua import function
from redoubt.commands.keys import generic
from redoubt.commands.sorted_sets import geo, geo_search
from redoubt.commands.hashes import hash, hash_expiry, hash_field_values, hash_reading
from redoubt.commands.administration import hot_keys
from redoubt.commands.probabilistic import hyperloglog
from redoubt.commands.administration import introspection
from redoubt.commands.keys import iteration
from redoubt.commands.administration import latency
from redoubt.commands.strings import lcs
from redoubt.commands.lists import list_blocking, list_index
from redoubt.commands.administration import lolwut, memory
from redoubt.commands.keys import migrate
from redoubt.commands.administration import module
from redoubt.commands.connections import monitor
from redoubt.commands.keys import objects
from redoubt.commands.administration import persistence
from redoubt.commands.connections import pubsub
from redoubt.commands.lua import script
from redoubt.commands.administration import server
from redoubt.commands.sets import set, set_algebra
from redoubt.commands.administration import slowlog
from redoubt.commands.keys import sort
from redoubt.commands.sorted_sets import (
    sorted_set,
    sorted_set_algebra,
    sorted_set_blocking,
    sorted_set_pop,
    sorted_set_range,
)
from redoubt.commands.streams import (
    stream,
    stream_deletion,
    stream_group,
    stream_idempotency,
    stream_info,
    stream_pending,
    stream_range,
    stream_reading,
    stream_release,
    stream_trimming,
)
from redoubt.commands.strings import string, string_deletion, string_digest, string_range
from redoubt.commands.connections import transaction
from redoubt.commands.lists import list as list_commands
from redoubt.commands.json import arrays, inspection, reading, scalars, writing
