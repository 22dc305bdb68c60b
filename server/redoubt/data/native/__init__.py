"""Cython kernels. Each `.pyx` file has a Python twin that documents the interface and runs when interpreted.

Start with `buckets/entries.py`. Each kernel needs a test that compares it with its twin
(`tests/redoubt/twins.py`).
"""
