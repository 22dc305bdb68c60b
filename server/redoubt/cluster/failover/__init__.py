"""Slot ownership and its changes: claims, elections and the write gate. Start with `election.py`."""
