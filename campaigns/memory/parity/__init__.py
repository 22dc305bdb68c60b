"""The parity check: a workload that Redis completes in a Pod also completes on Redoubt in the same Pod.

Read `verdict.py` first. `workloads.py` lists the commands, `sources.py` builds their data, and `cases.py`
combines both. `check.py` runs the cases, as a phase of the memory campaign or for `command.py`.
"""
