"""The time limits of the self-test.

The plugin's help reads them without importing the test.
"""

from typing import Final

# An autoscaler can need two minutes to add a node. Most faults stall the cluster, which ends a step sooner.
STEP_TIMEOUT_S: Final = 180.0
POLL_INTERVAL_S: Final = 0.5  # Adds to a step's time, but not to the write pause that the client measures.
PROGRESS_INTERVAL_S: Final = 30.0  # A step that takes longer prints what it waits for.

assert POLL_INTERVAL_S < PROGRESS_INTERVAL_S < STEP_TIMEOUT_S
