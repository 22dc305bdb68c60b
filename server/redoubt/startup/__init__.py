"""The start of a server: which files have the newest data, and the load of those files.

`positions` reads how far each kind of file reaches, `choice` compares the two, and `start` acts.
"""
