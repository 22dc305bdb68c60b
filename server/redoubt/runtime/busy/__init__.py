"""Socket I/O while a long script, a long transaction or an atomic MIGRATE blocks the event loop.

Read `redoubt.runtime.busy.clients` first.
"""
