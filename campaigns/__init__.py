"""Fault campaigns: runs that inject faults under load and check that Redoubt keeps its guarantees.

Read `chaos.py` first. `workloads/` has the clients that record a history, and `checkers/` verifies it.
`truth/` checks the operator's status and alerts. `crash.py` and `soak.py` test one server process, `memory/`
tests one shard, and `mutation/` tests the tests. The other campaigns need Kubernetes.

`python -m campaigns --help` lists the campaigns. The options and the report of a campaign are in its
function `main`, which a larger campaign keeps in a module such as `memory/command.py`.
The end-to-end tests run most campaigns once, and `make proof` repeats them.
"""
