"""The handlers of the vector set commands that need numpy.

`redoubt.search.commands.vector_sets` declares the commands, and imports these modules at first use. The
commands are in this layer because long searches use the time slices of the search service.
"""
