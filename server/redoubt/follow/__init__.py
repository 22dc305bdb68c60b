"""`redoubt-follow`: copy a running server or cluster to a target, then apply every later write.

The tool is a replica of the source and a client of the target. A migration runs the tool until the cutover. A
standby cluster runs it permanently.

Start with `follower.py`, the main loop. `replicators.py` has the two ways to get writes: the replication
stream (`applier.py`) and keyspace notifications (`key_scanner.py`). `target_shards.py` writes to the target.
`refresh.py` copies all keys again without emptying the target. `status.py` reports the progress.
`compare.py` verifies every key for `cutover.py`. `program.py` is the command line.
"""
