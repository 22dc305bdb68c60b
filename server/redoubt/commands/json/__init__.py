"""The JSON.* commands. Read `access.py` first.

A JSONPath gives one result for each match, and null for a match of the wrong type. A legacy path gives a
single result, or an error. All writes are deterministic, and most propagate unchanged (`propagation.py`).

Reference: https://redis.io/docs/latest/commands/?group=json
"""
