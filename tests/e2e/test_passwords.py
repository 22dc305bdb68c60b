"""No client is refused while the password Secret is changed, renamed and deleted."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from campaigns.passwords import login
from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.faults import Fault
from tests.e2e.conftest import RESOURCES, wait_for_writes
from tests.e2e.guide_commands import commands_by_section, run_as_printed
from tests.effort import effort

pytestmark = pytest.mark.cluster
SHARED_SPEC = {"shards": effort(test=1, proof=3)}


def is_accepted(deployment: Deployment, password: str) -> bool:
    """Return whether no member refuses a password."""
    return not any(login(*address, password) for address in deployment.addresses())


def test_the_commands_of_the_page_run_as_printed(serving: Deployment) -> None:
    """Run the guide's part on the password, and check which sections change the password."""
    changes_password = {
        "Read the password": False,
        "Rotate the password": True,
        "Rotate the password without the plugin": True,
        "Scheduled rotation": False,
        "Revoke a leaked password": True,
        "Use your own Secret": True,
    }
    sections = commands_by_section("authentication.md", "The cluster's password")
    assert list(sections) == list(changes_password)
    earlier: set[str] = set()
    for heading, commands in sections.items():
        before = serving.password
        run_as_printed(serving, commands)
        serving.forget_password()
        assert (serving.password != before) == changes_password[heading], heading
        earlier.add(before)
        if heading == "Revoke a leaked password":
            serving.wait_until(
                lambda: all(login(*address, one) for address in serving.addresses() for one in earlier),
                TIMEOUT_S,
                "the passwords before the leak are refused",
            )
        else:
            assert is_accepted(serving, before), heading
        assert is_accepted(serving, serving.password), heading


def test_a_cluster_moves_to_another_secret_and_survives_its_deletion(
    serving: Deployment, needs: Callable[..., None]
) -> None:
    """`python -m campaigns passwords` repeats this with random kills."""
    needs(Fault.KILL)
    secret, new = f"{serving.name}-own", "a-new-password"
    old = serving.password

    def write_secret() -> Callable[[], bool]:
        version = serving.write_secret(secret, password=new)
        return lambda: serving.status("auth").get("resourceVersion") == version

    with serving.cluster_writer() as writer:
        wait_for_writes(serving, writer)
        is_applied = write_secret()
        auth = {"secretName": secret, "keepPreviousFor": "1h"}
        serving.apply(**SHARED_SPEC, replicasPerShard=1, resources=RESOURCES, auth=auth)
        serving.wait_until(is_applied, TIMEOUT_S, "the new password is valid")
        assert is_accepted(serving, old) and is_accepted(serving, new)
        serving.wait_settled()
        serving.delete_secret(secret)
        serving.wait_until(lambda: serving.condition("PasswordApplied") == "False", TIMEOUT_S, "the report")
        serving.kill_master(0, TIMEOUT_S)
        serving.wait_synced()
        assert is_accepted(serving, old) and is_accepted(serving, new)
        serving.wait_until(write_secret(), TIMEOUT_S, "the Secret is back")
        wait_for_writes(serving, writer)
    assert serving.missing_keys(writer) == []
    assert [error for error in writer.errors if "uthentication" in error] == []
    serving.delete_secret(secret)
