"""Secondary indexes over hashes and JSON documents, and the `FT.*` commands that query them.

Start with `operation`, which defines how a query runs on each shard and how the results merge. The server
imports only `commands` at startup. The other modules and their libraries load with the first index.

Long computations are generators (`redoubt.data.work`), and clients can write at every `yield`. Three rules
keep a paused query correct. No document id is reused while the query runs (`Index.pinned`). Documents that
change during matching are matched again. Later steps must tolerate an id that has lost its key.

A query passes through these packages:

    commands   the handlers of the command table
    sharding   in a cluster, asks every shard and proves that each slot is covered once
    service    admits the query, brings the index up to date, and runs the time slices
    query      parses the query string, finds the matching ids and scores them
    index      maps words, tags, numbers and vectors to document ids
    pipeline   ranks, groups and loads the matches, and merges the results of the shards
"""
