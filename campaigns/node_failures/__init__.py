"""Node failures under clients that open a new connection through the Service for every write.

`python -m campaigns node-failures` runs the campaign on real nodes. Start with `rounds.py`.
"""
