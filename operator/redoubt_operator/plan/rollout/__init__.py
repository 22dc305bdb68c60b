"""Planned changes to members, such as updates, drains and hibernation. Read rolling_update.py first."""
