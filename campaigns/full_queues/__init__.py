"""Job queues on a full server, compared with Redis. Read `trial.py` first, and then `verdict.py`."""
