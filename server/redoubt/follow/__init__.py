"""`redoubt-follow`: copies a running server or cluster to a target, then applies every later write.

It is a replica of the source and a client of the target. A migration runs it until the cutover. A standby
cluster runs it permanently.

`program.py` is the command line and `follower.py` the main loop. `feeds.py` has the two ways to get writes:
the replication stream (`applying.py`) and keyspace notifications (`passes.py`). `lanes.py` writes to the
target. `compare.py` verifies every key for `cutover.py`.
"""
