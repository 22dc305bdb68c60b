"""Kernels for Bloom filters (`bloom_ops.py`) and HyperLogLogs (`hll_ops.py`)."""
