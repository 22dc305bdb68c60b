"""Replication between sites: one cluster accepts writes, and the others are read-only standbys.

Read `messages.py` first for the model, and then `service.py`, which composes the parts.

    transitions   founds a group, and changes the primary site when the `switchover_checks` pass
    upstream      a standby master's link to the primary site, with `replica_stream` and `full_sync`
    containment   decides whether the primary has a standby's data, with `removed_shards`
    downstream    a primary master's links to its standbys
    slots         makes a standby's slot map follow the primary's
    directory     the reports that the masters of one site exchange
    probes        looks for a newer term at the other sites

docs/decisions/0045 has the safety argument, and `tests/sim/life/group.py` checks it.
"""
