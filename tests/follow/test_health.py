"""`redoubt-follow status --check` succeeds only while the target keeps up with the source."""

from __future__ import annotations

import json
from typing import Any

import pytest

from redoubt.follow.health import check_health
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.follow import following
from testbed.process_cluster import AT_ONCE, address
from testbed.processes import redis_process

NOW_S = 1_000.0
HEALTHY = {"step": "Following", "trouble": "", "behindMs": 4_000, "ageMs": 100, "at": NOW_S - 0.5}


@pytest.mark.parametrize("fields", [{}, {"behindMs": None}])
def test_a_small_or_unmeasured_lag_is_healthy(fields: dict[str, Any]) -> None:
    check_health(HEALTHY | fields, 5, NOW_S)


@pytest.mark.parametrize(
    ("fields", "reason", "text"),
    [
        ({"step": "Copying"}, Reason.TOO_FAR_BEHIND, "the step is Copying"),
        ({"step": "Refreshing"}, Reason.TOO_FAR_BEHIND, "the step is Refreshing"),
        ({"step": "Waiting", "trouble": "stalled"}, Reason.TOO_FAR_BEHIND, "stalled"),
        ({"trouble": "the link is down"}, Reason.TOO_FAR_BEHIND, "the link is down"),
        ({"behindMs": 6_000}, Reason.TOO_FAR_BEHIND, "6.6 s behind"),
        ({"ageMs": 1_000}, Reason.TOO_FAR_BEHIND, "5.5 s behind"),
        ({"at": NOW_S - 2}, Reason.TOO_FAR_BEHIND, "6.1 s behind"),
        ({"step": "Done"}, Reason.NOT_RUNNING, "Done"),
        ({"step": "Stopped"}, Reason.NOT_RUNNING, "Stopped"),
    ],
)
def test_any_other_status_fails_with_its_cause(fields: dict[str, Any], reason: Reason, text: str) -> None:
    with pytest.raises(TransferError, match=text) as raised:
        check_health(HEALTHY | fields, 5, NOW_S)
    assert raised.value.reason is reason


@pytest.mark.process
def test_only_the_check_changes_the_exit_code_of_a_stalled_follower() -> None:
    with (
        redis_process(*AT_ONCE) as source,
        redis_process(*AT_ONCE) as target,
        following(address(source), target) as follow,
    ):
        follow.wait_until_following()
        follow.wait_for(lambda: follow.run("status", "--check").returncode == 0, "a successful check")
        follow.wait_for(
            lambda: "--max-lag is 0 s" in follow.run("status", "--max-lag", "0").stderr, "the lag"
        )
        assert follow.run("status", "--max-lag", "nan").returncode == 2
        source.kill()
        follow.wait_for(lambda: follow.status().get("trouble"), "the report")
        plain, checked = follow.run("status"), follow.run("status", "--check")
        assert (plain.returncode, checked.returncode) == (0, 75)
        assert json.loads(checked.stdout)["trouble"] and "is not following the source" in checked.stderr
