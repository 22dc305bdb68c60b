"""The client matrix: eight client libraries with default options, through maintenance and failures.

Read `matrix.py` first. `programs/` has the client code, and `verdict.py` says what a client may notice.
"""
