"""`kubectl redoubt memory`: one report on what fills the shards of a cluster.

Start with `command.py`. It reads a `profile.py` from each master, and `report.py` merges the profiles into
the JSON document. `findings.py` interprets that document, and `page.py` prints it.
"""
