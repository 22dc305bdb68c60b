"""The login thread records refusals, and keeps running while the API server fails."""

from __future__ import annotations

import time
from typing import Any

import pytest

from campaigns.passwords import Logins
from testbed.processes import PROCESS_TIMEOUT_S, server_process

PASSWORD = "sesame"


class Members:
    """A cluster of one server whose first API request fails."""

    def __init__(self, port: int) -> None:
        self.asked = 0
        self._port = port

    def addresses(self) -> list[tuple[str, int]]:
        self.asked += 1
        if self.asked == 1:
            raise RuntimeError("the API is busy")
        return [("127.0.0.1", self._port)]


@pytest.mark.process
def test_the_login_checker_records_refusals_and_survives_a_busy_api() -> None:
    with server_process("--requirepass", PASSWORD) as server:
        found = []
        for password in (PASSWORD, "wrong"):
            members: Any = Members(server.port)
            with Logins(members, password) as logins:
                until_s = time.monotonic() + PROCESS_TIMEOUT_S
                while members.asked < 3 and time.monotonic() < until_s:
                    time.sleep(0.01)
            found.append(logins.refused[:1])
    assert found == [[], ["127.0.0.1: invalid username-password pair or user is disabled."]]
