"""Continuous archiving and point-in-time recovery (PITR).

A timeline is one directory in the store: a base backup, the replication stream of every shard since then
(logs), and checkpoints that describe the logs. Objects are only ever added. docs/decisions/0026 explains why.

    writing    archiver -> timeline_writer -> shard_reader (probe, scanner), discovery, retention
    format     checkpoints, logs, legacy (the timelines of older releases)
    rules      cut_points (where to cut each log for a given time), ranges
    reading    inventory -> selection -> replay
"""
