"""The datasets of `bench.capacity` and `bench.capacity_snapshots`. Start with `shape.py`."""
