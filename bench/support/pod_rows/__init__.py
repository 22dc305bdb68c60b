"""The rows of `bench.pod`: requests and snapshots in the configuration that the operator deploys.

Read `row.py` first. The profile-guided build trains on `tuned.py`, and never on `held_out.py`.
"""
