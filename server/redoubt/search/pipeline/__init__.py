"""Turn the documents that match a query into the reply of FT.SEARCH, FT.AGGREGATE or FT.HYBRID.

Each command has a module that parses its request, and a module with its `Operation`. The operation reduces
the matches on every shard, and then merges the partial results. Read `search` first, then `aggregate`.
"""
