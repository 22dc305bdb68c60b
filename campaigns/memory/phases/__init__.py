"""The phases of the memory campaign. A phase is one workload on a shard that is 80 to 100% full.

A phase starts with the data and the heap that the previous phase left. The phase raises `Violation` for a
failure that only the phase can see. The campaign runs the common checks afterwards.
"""
