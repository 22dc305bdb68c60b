"""Kernels that allocate, measure and release memory. Start with `heap.py`."""
