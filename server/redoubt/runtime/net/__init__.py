"""Listeners, connections and the HTTP port.

Read `poller`, `transport` and `stream` first: they are the read and write path of every command.
"""
