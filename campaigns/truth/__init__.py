"""The truth check: the status and the alerts must agree with what an independent client sees.

Read `verdict.py` first, which states the rules. `probe.py` is the client, and `recorder.py` takes a sample of
both sides every second. The alerts come from a real Prometheus with the chart's unchanged rules.

The chaos campaign runs the check from its first round to its last. One brief fault in five lasts long enough
for the rules to apply, and the last lines of a run count such periods.
"""
