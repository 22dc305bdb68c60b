"""The RBAC audit reports unused permissions and forbidden requests, and nothing else."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.rights_in_use import Right, complaints, main, requests

OPERATOR = "system:serviceaccount:redoubt-system:redoubt-operator"
GET_PODS = Right("get", "pods", "")
GET_NODES = Right("get", "nodes", "")
PATCH_STATUS = Right("patch", "redoubtclusters/status", "redoubt.dev")


def event(number: int, right: Right, decision: str = "allow", **more: Any) -> dict[str, Any]:
    """Return an audit event with only the fields that the check reads."""
    resource, _, subresource = right.resource.partition("/")
    about = {"resource": resource, "apiGroup": right.group, "subresource": subresource, "namespace": "shop"}
    return {
        "auditID": str(number),
        "verb": right.verb,
        "user": {"username": OPERATOR},
        "objectRef": {name: value for name, value in about.items() if value},
        "annotations": {"authorization.k8s.io/decision": decision},
        **more,
    }


def write(directory: Path, *events: dict[str, Any], end: str = "") -> None:
    (directory / "1.log").write_text("".join(f"{json.dumps(one)}\n" for one in events) + end)


def test_only_operator_requests_are_counted_and_each_only_once(tmp_path: Path) -> None:
    write(
        tmp_path,
        event(1, PATCH_STATUS),
        event(2, GET_PODS, stage="ResponseStarted"),
        event(2, GET_PODS, stage="ResponseComplete"),
        event(3, GET_NODES, user={"username": "system:serviceaccount:shop:default"}),
        event(4, GET_NODES, annotations={}, responseStatus={"code": 429}),
        end='{"auditID": "5", "ver',
    )
    assert [one.right for one in requests(tmp_path)] == [PATCH_STATUS, GET_PODS]


def test_rights_without_use_and_requests_without_a_right_are_named(tmp_path: Path) -> None:
    write(tmp_path, event(1, GET_PODS), event(2, GET_NODES, decision="forbid"))
    assert complaints(list(requests(tmp_path)), {PATCH_STATUS}) == [
        "not used: patch redoubtclusters/status.redoubt.dev",
        "allowed by a role that is not the operator's: get pods",
        "refused: get nodes in shop",
    ]


def test_a_revoked_permission_does_not_count_as_a_forbidden_request(tmp_path: Path) -> None:
    rights = {GET_PODS, PATCH_STATUS}
    write(tmp_path, event(1, GET_PODS), event(2, PATCH_STATUS), event(3, GET_PODS, decision="forbid"))
    assert complaints(list(requests(tmp_path)), rights) == []
    write(tmp_path, event(1, GET_PODS), event(2, PATCH_STATUS), event(3, GET_NODES, decision="forbid"))
    assert complaints(list(requests(tmp_path)), rights) == ["refused: get nodes in shop"]


def test_an_empty_directory_and_a_foreign_log_give_clear_errors(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(str(tmp_path)) == 1
    assert "set REDOUBT_AUDIT" in capsys.readouterr().out
    write(tmp_path, event(1, GET_PODS), end="kernel: all is well\n")
    with pytest.raises(ValueError, match=r"1\.log:2 is no line of an audit log"):
        main(str(tmp_path))
