"""Notice a master that is alive but sick, and hand its slots over. Read `sick_master.py` first."""
