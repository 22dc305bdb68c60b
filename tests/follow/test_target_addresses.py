"""The order in which the follower looks for its target. No test resolves a name or opens a connection."""

from __future__ import annotations

import socket

import pytest

from redoubt.follow.target_addresses import candidates

RECORDS = {
    "members": [(socket.AF_INET, "127.0.0.2"), (socket.AF_INET, "127.0.0.8"), (socket.AF_INET, "127.0.0.9")],
    "localhost": [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")],
}


def test_the_members_behind_a_name_come_before_further_old_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    def resolve(host: str, *_: object, **__: object) -> list[tuple[object, ...]]:
        if host not in RECORDS:
            raise socket.gaierror
        return [(family, socket.SOCK_STREAM, 0, "", (ip, 0)) for family, ip in RECORDS[host]]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    found = candidates(["127.0.0.2:1", "127.0.0.3:1", "members:1", "localhost:1", "unknown:1"])
    assert " ".join(found) == "127.0.0.2:1 127.0.0.8:1 127.0.0.9:1 localhost:1 unknown:1 127.0.0.3:1"
