"""The truth check: the status and the alerts must agree with what an independent client sees.

Read `verdict.py` first, which states the rules. `probe.py` is the client, and `recorder.py` takes a sample of
both sides every second. The chaos campaign runs the check from its first round to its last.
"""
