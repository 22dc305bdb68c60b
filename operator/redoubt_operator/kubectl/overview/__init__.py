"""The lines that `kubectl redoubt status` and the console share: backups, archive, users and rebuilds.

Read `entry.py` first. `status_entries.py` needs only the cluster's status. `related.py` lists the other
resources of a cluster, and `related_entries.py` summarizes those resources.
"""
