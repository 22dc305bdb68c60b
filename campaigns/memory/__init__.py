"""The memory campaign: a full, busy shard under a hard memory limit.

Read `campaign.py` first. `phases/` has the workloads, `dataset.py` writes and keeps the model, and
`checks.py` compares the servers with the model. `python -m campaigns memory` runs the campaign.
"""
