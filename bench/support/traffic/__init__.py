"""The workloads of `bench.unpipelined`: what surrounds commands, such as connections and wake-ups.

Read `workload.py` first. The profile-guided build trains on `tuned.py`, and never on `held_out.py`.
"""
