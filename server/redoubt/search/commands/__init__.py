"""The declarations of the `FT.*` commands.

The server imports these modules at startup. Their handlers therefore import the rest of search at first use.
"""
