"""Redis's vector sets: named vectors with JSON attributes, on top of a `VectorStore`.

Start with `value`. The server imports `value` and `shape` at startup. The other modules need the libraries of
the `search` extra, and load with the first vector set.
"""
