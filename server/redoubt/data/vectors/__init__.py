"""Nearest-neighbor search, for the VECTOR fields of indexes and for vector sets.

Start with `store`. The modules `options`, `libraries` and `builder` are light. The others import numpy and
faiss, so call `libraries.load` before you import them.
"""
