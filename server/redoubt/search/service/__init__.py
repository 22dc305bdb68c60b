"""Keeps the indexes of one server equal to its data, and runs operations on them in time slices.

Start with `service`. `catalog` holds the definitions, and `live_index` follows the keys of one index.
"""
