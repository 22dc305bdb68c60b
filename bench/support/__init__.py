"""Code that the benchmark commands share: servers under test, workloads, platforms and reports.

Read `report.py` first. No module here imports a command.
The fault campaigns use the platforms and reports too.
"""
