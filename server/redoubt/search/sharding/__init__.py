"""Search in cluster mode: any node answers for all shards, and every shard has all index definitions.

Start with `router.py`. `coverage.py` states the rule that keeps a result exact while slots migrate.
docs/decisions/0041 gives the reasons for the design.
"""
