"""Kernels that find and change keys in the buckets of a hash table. Start with `entries.py`."""
