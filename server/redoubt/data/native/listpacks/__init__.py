"""Kernels for the listpacks and intsets of hashes, sets, lists and streams. Start with `listpack_ops.py`."""
