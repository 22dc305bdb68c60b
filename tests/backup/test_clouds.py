"""Backups in the stores of Google and of Azure, played by programs on loopback."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

import pytest

from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.store import Store
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.preloaded import server_process
from testbed.process_cluster import address, ask, backup, outcome
from tests.backup.clouds import Cloud, azure, google


@pytest.mark.process
@pytest.mark.skipif(
    "REDOUBT_CLOUDS" not in os.environ, reason="the stand-ins take minutes to get: make proof"
)
@pytest.mark.parametrize("serve", [google, azure])
def test_backups_are_made_listed_verified_restored_and_deleted(
    serve: Callable[[Path], AbstractContextManager[Cloud]], tmp_path: Path
) -> None:
    directory = tmp_path / "store"
    directory.mkdir()
    with serve(directory) as cloud, server_process("--bind", "127.0.0.1") as server:
        place, known = ("--store", cloud.url, "--endpoint", cloud.endpoint), dict(cloud.credentials)
        for number in range(5):
            ask(server, "SET", f"key {number}", os.urandom(4_000_000))
        made = outcome("create", *place, "--from", address(server), "--name", "one", store=known)
        assert made["storedBytes"] > 20_000_000
        assert outcome("list", *place, store=known)["backups"] == [made]
        assert outcome("verify", *place, "one", store=known)["verifiedKeys"] == 5
        ask(server, "FLUSHALL")
        outcome("restore", *place, "one", "--to", address(server), store=known)
        assert ask(server, "DBSIZE") == 5
        if serve is azure:  # the other stand-in has no word for it
            missing = (*place[:1], cloud.url.replace("bucket", "nowhere"), *place[2:])
            assert "the bucket does not exist" in backup("list", *missing, store=known).stderr
        outcome("delete", *place, "one", store=known)
        assert outcome("list", *place, store=known)["backups"] == []


@pytest.mark.parametrize(
    ("url", "given", "needed"),
    [
        ("gs://bucket", {}, "GOOGLE_SERVICE_ACCOUNT_KEY must be set"),
        (
            "az://bucket",
            {"AZURE_STORAGE_ACCOUNT_NAME": "me"},
            "_ACCOUNT_KEY, or AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_SAS_TOKEN must be set",
        ),
    ],
)
def test_a_cloud_store_without_credentials_is_refused_before_any_request(
    url: str, given: dict[str, str], needed: str
) -> None:
    with pytest.raises(TransferError, match=needed) as caught:
        Store(StoreOptions(url, endpoint="http://127.0.0.1:1", credentials=given))
    assert caught.value.reason is Reason.STORE_FORBIDDEN


def test_an_unknown_store_scheme_is_refused() -> None:
    with pytest.raises(TransferError, match=r"expected a directory, or s3://BUCKET\[/PREFIX\], gs://BUCKET"):
        Store(StoreOptions("ftp://bucket"))
