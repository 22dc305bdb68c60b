"""The declarations of the `FT.*` commands, and the commands of vector sets.

The server imports the declarations at startup. Their handlers therefore import the rest of search at first
use. That includes `vadd`, `vsim` and `vector_argument`, which need numpy. The vector set commands are in this
layer because long searches use the time slices of the search service.
"""
