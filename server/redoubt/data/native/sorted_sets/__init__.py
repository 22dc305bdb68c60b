"""Kernels for both encodings of a sorted set, and for geospatial scores. Start with `score_index.py`."""
