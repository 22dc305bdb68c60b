"""`redoubt-backup`: back up a cluster to an object store, archive its writes, and restore it.

The tool runs outside the server and connects as a replica and as a client. It needs the `backup` extra, whose
libraries are not in the server image.

Start with `program.py`. From the bottom up, the packages are `stores/`, `format/`, `create/` and `restore/`,
and `archive/`. `export.py` writes a shard's RDB file for another server.
"""
