"""Rehearses disaster recovery between two sites that operators manage.

Read `rehearsal.py` first. `load_balancers.py` is the network between the sites.
"""
