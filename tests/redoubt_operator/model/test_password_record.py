"""The operator's record of the passwords, its keyring, and durations, as they are written and read."""

from __future__ import annotations

import base64
import json

import pytest

from redoubt_operator.model.keyring import Keyring, digest_of
from redoubt_operator.model.password_record import (
    RECORD_KEY,
    ManagedUser,
    Password,
    PasswordRecord,
    PasswordState,
    read_record_secret,
    render_record_secret,
)
from redoubt_operator.resource.duration import seconds_of

OWNER = {"kind": "RedoubtCluster", "name": "cache", "uid": "uid-1"}
OF_ANOTHER = {"app.kubernetes.io/managed-by": "redoubt-operator", "redoubt.dev/cluster": "another"}


def secret(**changes: object) -> dict[str, object]:
    keyring = Keyring(["new", "old"])
    record = PasswordRecord(
        (
            Password(digest_of("new"), PasswordState.WORKING, used_since_s=1_700_000_000.0),
            Password(digest_of("old"), PasswordState.PREVIOUS, 1_700_000_000.0),
        ),
        mounted="mine",
        is_generated=True,
    )
    return {**render_record_secret("cache", "ns", OWNER, record, keyring), **changes}


def test_a_record_is_read_as_it_was_written_and_its_passwords_join_the_keyring() -> None:
    keyring = Keyring()
    kept = read_record_secret(secret(), "cache", keyring)
    assert kept.record is not None and kept.owner_uid == "uid-1"
    assert (kept.record.working, kept.record.next, kept.record.ended) == (digest_of("new"), "", ())
    assert kept.record.valid == (digest_of("new"), digest_of("old"))
    assert (kept.record.mounted, kept.record.is_generated) == ("mine", True)
    assert kept.record.used_since_s == 1_700_000_000
    assert list(keyring) == ["new", "old"]


def test_a_record_without_the_age_of_its_passwords_is_read() -> None:
    """As operators wrote it before `auth.rotateEvery`."""
    rows = [{"password": "new", "use": "working", "replacedAt": 0.0}]
    written = json.dumps({"passwords": rows, "mounted": "", "generated": True})
    data = {RECORD_KEY: base64.b64encode(written.encode()).decode()}
    record = read_record_secret(secret(data=data), "cache", Keyring()).record
    assert record == PasswordRecord((Password(digest_of("new"), PasswordState.WORKING),), is_generated=True)
    assert record.used_since_s == 0


def test_the_record_secret_has_the_working_password_under_its_own_key() -> None:
    manifest = render_record_secret(
        "cache",
        "ns",
        None,
        PasswordRecord((Password(digest_of("é"), PasswordState.WORKING),)),
        Keyring(["é"]),
    )
    assert base64.b64decode(manifest["data"]["password"]).decode() == "é"
    assert manifest["metadata"]["ownerReferences"] is None


def test_users_are_kept_by_digest_and_a_record_without_any_is_as_before() -> None:
    users = (
        ManagedUser("app", ("d1", "d2"), ("~*", "+get"), is_preexisting=True),
        ManagedUser("reader", ("d1",)),
    )
    password = Password(digest_of("new"), PasswordState.WORKING)
    written = render_record_secret(
        "cache", "ns", None, PasswordRecord((password,), users=users), Keyring(["new"])
    )
    kept = read_record_secret(written, "cache", Keyring())
    assert kept.record is not None and kept.record.users == users
    plain = render_record_secret("cache", "ns", None, PasswordRecord((password,)), Keyring(["new"]))
    record = json.loads(base64.b64decode(plain["data"][RECORD_KEY]))
    assert sorted(record) == ["generated", "mounted", "passwords"]


@pytest.mark.parametrize(
    "changes",
    [
        {"metadata": {"name": "cache-auth-in-use"}},  # somebody else's
        {"metadata": {"name": "cache-auth-in-use", "labels": OF_ANOTHER}},
        {"data": {}},
        {"data": None},
        {"data": {RECORD_KEY: "!"}},
        {"data": {RECORD_KEY: base64.b64encode(b"[]").decode()}},
        {
            "data": {
                RECORD_KEY: base64.b64encode(
                    json.dumps({"passwords": [], "mounted": "", "generated": True}).encode()
                ).decode()
            }
        },
    ],
)
def test_an_invalid_password_record_is_ignored(changes: dict[str, object]) -> None:
    assert read_record_secret(secret(**changes), "cache", Keyring()).record is None


def test_no_password_and_no_digest_is_shown_by_repr() -> None:
    keyring = Keyring(["sesame"])
    record = PasswordRecord((Password(digest_of("sesame"), PasswordState.WORKING),))
    for shown in (repr(keyring), repr(record)):
        assert "sesame" not in shown and digest_of("sesame") not in shown


def test_the_keyring_ignores_an_empty_password() -> None:
    keyring = Keyring(["", "a", "a"])
    assert (len(keyring), digest_of("")) == (1, "")


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("1h", 3600),
        ("1h30m", 5400),
        ("45s", 45),
        ("0", 0),
        ("90", 90),
        ("", None),
        ("90d", 7_776_000),
        ("1d12h", 129_600),
        ("1w", None),
        ("-1", None),
        ("1.5h", None),
    ],
)
def test_durations_parse_to_seconds(text: str, seconds: int | None) -> None:
    assert seconds_of(text) == seconds
