"""Benchmarks, and the options and reports of the fault campaigns.

Every module at this level is a command, and `python -m bench.NAME --help` lists its options. A command prints
its results, and `--write` stores them in docs/reference/benchmarks.md. Read `server.py` first. `support/` has
the code that several commands share.

A module such as `chaos.py` only parses the options of a fault campaign and reports its results. The campaign
itself is in campaigns/, and starts as `python -m campaigns chaos`.
"""
