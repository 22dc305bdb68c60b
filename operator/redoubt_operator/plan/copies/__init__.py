"""Keep every copy that may have writes of its own, and report it. Read `guard.py` first."""
