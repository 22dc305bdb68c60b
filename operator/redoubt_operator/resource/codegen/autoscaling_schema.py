"""The schema of `status.autoscaling`, which is also the autoscaler's memory across restarts of the operator.

The modules in `plan/scaling/` write these fields.
"""

from typing import Any

from redoubt_operator.resource.codegen.scalar_schemas import number, text

Schema = dict[str, Any]


def autoscaling_schema() -> Schema:
    """Return the schema for `status_schema.py`."""
    return {
        "type": "object",
        "description": "State of the autoscaler.",
        "properties": {
            "shards": number("Shard count in effect."),
            "memory": text("Memory limit in effect for each member."),
            "previousMemory": text("Earlier limit, until a growth has reached every member."),
            "message": text("Reason for the last scaling step, or the recommendation in mode `Recommend`."),
            "warning": text("Why scaling cannot relieve the current load."),
            "changedAt": text("Time of the last scaling step."),
            "calmSince": text("Start of the current `scaleDownDelay` window."),
            "peak": _peak_schema(),
            "lastStep": _last_step_schema(),
            "scaleDownAfter": text("End of the pause after a scale-down that was reversed."),
            "evictingSince": text("Start of evictions that may cause a scale-up."),
            "rebalancedAt": text("Time of the last automatic rebalance."),
            "rebalancePending": {"type": "boolean", "description": "That rebalance is not planned yet."},
            "askedFor": text(
                "Size that the spec requests. When the requested size changes, autoscaling restarts "
                "from the new size."
            ),
        },
    }


def _peak_schema() -> Schema:
    return {
        "type": "object",
        "description": "Highest load since `calmSince`.",
        "properties": {
            "memoryPercent": number("Needed percentage of `maxmemory`."),
            "shards": number("Shards needed for the commands."),
            "lookupsPerSecond": number("Approximate lookup rate."),
            "observedAt": text("Time of a recent observation."),
        },
    }


def _last_step_schema() -> Schema:
    measure = "Miss ratio, eviction rate or largest share of one master before the step."
    return {
        "type": "object",
        "description": "Prediction and result of the last step.",
        "properties": {
            "trigger": text("`Memory`, `Commands`, `Evictions`, `HitRatio` or `Surplus`."),
            "fromShards": number("Previous shard count."),
            "fromMemory": text("Previous memory limit."),
            "before": {"type": "number", "description": measure},
            "expected": {"type": "number", "description": "Predicted value after the step."},
            "result": text("`Pending`, `Confirmed` or `NoGain`."),
        },
    }
