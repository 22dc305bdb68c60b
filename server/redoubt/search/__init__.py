"""Secondary indexes over hashes and JSON documents, and the `FT.*` commands that query them.

Start with `operation`, which defines how a query runs on each shard and how the results merge. The server
imports only `commands` at startup. The other modules and their libraries load with the first index.
"""
