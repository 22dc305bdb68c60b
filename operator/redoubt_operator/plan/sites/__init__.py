"""Standby sites: the servers' directives, promotion and status. Read `group.py` first."""
