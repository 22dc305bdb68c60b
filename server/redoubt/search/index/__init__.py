"""The in-memory structures of one search index. Start with `index.py`."""
