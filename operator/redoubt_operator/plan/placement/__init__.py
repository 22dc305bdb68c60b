"""Where the members run, and how they return to their spread. Read member_moves.py first."""
