"""The kernel that stores arrays. Start with `sparse_slots.py`."""
