"""`kubectl redoubt rotate`: what it writes into which Secret, what it refuses, and what it says."""

from __future__ import annotations

import base64
import time
from typing import Any

import pytest

from redoubt_operator.kubectl.operations import Outcome
from redoubt_operator.kubectl.rotation import rotate
from redoubt_operator.model.names import password_valid_until, previous_password_key
from tests.redoubt_operator.event_loops import LOOP_CLOCK, run
from tests.redoubt_operator.fake_api import FakeApi, serve

CLUSTER = "/apis/redoubt.dev/v1alpha1/namespaces/shop/redoubtclusters/cart"
SECRETS = "/api/v1/namespaces/shop/secrets"
SPEC = {"users": [{"name": "app", "passwordSecretName": "app-password", "acl": ["+get"]}]}


@pytest.fixture(autouse=True)
def limit_on_the_loop_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redoubt_operator.kubectl.rotation.time", LOOP_CLOCK)


def encoded(**data: str) -> dict[str, str]:
    return {key: base64.b64encode(value.encode()).decode() for key, value in data.items()}


def rotated(
    user: str, secret: str = "", data: dict[str, str] | None = None, *, is_answered: bool = True, **spec: Any
) -> tuple[dict[str, str], Outcome]:
    """Rotate where an operator applies each version of the Secret at once; returns the Secret's passwords."""
    api = FakeApi()
    api.put(CLUSTER, {"spec": {**SPEC, **spec}})
    if secret:
        api.put(f"{SECRETS}/{secret}", {"data": data or {}})

    async def answer() -> None:
        if is_answered and secret:
            version = api.objects[f"{SECRETS}/{secret}"]["metadata"]["resourceVersion"]
            row = {"secretName": secret, "resourceVersion": version}
            status = {"auth": row} if user == "default" else {"users": [{"name": user, **row}]}
            api.objects[CLUSTER]["status"] = status

    async def scenario() -> Outcome:
        async with serve(api) as kube:
            api.gate = answer
            return await rotate(kube, "shop", "cart", user, limit_s=5.0 if is_answered else 0.3)

    outcome = run(scenario())
    live = api.objects.get(f"{SECRETS}/{secret}", {}).get("data") or {}
    return {key: base64.b64decode(value).decode() for key, value in live.items() if value}, outcome


def test_the_old_password_of_a_user_stays_beside_the_new_one_for_its_time() -> None:
    before_s = time.time()
    ended = previous_password_key(before_s - 5)
    found, outcome = rotated("app", "app-password", encoded(password="old") | encoded(**{ended: "older"}))
    [previous] = [key for key in found if key != "password"]
    assert found[previous] == "old" and found["password"] not in ("old", "")
    until_s = password_valid_until(previous)
    assert until_s is not None and int(before_s) <= until_s - 3600 <= time.time()
    assert outcome.is_success and found["password"] not in outcome.text
    assert outcome.text.startswith(
        "Rotated the password of user app in Secret app-password (key password). Every member "
        "accepts it. The previous password expires at 20"
    )


def test_only_the_value_under_secret_key_is_replaced() -> None:
    auth = {"secretName": "redis", "secretKey": "redis"}
    found, outcome = rotated("default", "redis", encoded(redis="old", password="other"), auth=auth)
    assert outcome.is_success and found.pop("redis") != "old" and found == {"password": "other"}


def test_after_a_leak_the_old_password_goes_at_once() -> None:
    data = encoded(password="old") | encoded(**{previous_password_key(time.time() + 600): "older"})
    found, outcome = rotated("app", "app-password", data, auth={"keepPreviousFor": "0"})
    assert list(found) == ["password"] and found["password"] != "old"
    assert outcome.text.endswith("Every member accepts it. The previous password is revoked.")


@pytest.mark.parametrize(("secret", "auth"), [("cart-auth", {}), ("mine", {"secretName": "mine"})])
def test_the_password_of_default_is_replaced_where_it_stands(secret: str, auth: dict[str, str]) -> None:
    found, outcome = rotated("default", secret, encoded(password="old"), auth=auth)
    assert list(found) == ["password"] and found["password"] != "old", "the operator keeps the old one valid"
    assert outcome.is_success and f"Secret {secret}" in outcome.text


def test_a_secret_with_other_keys_is_left_to_its_owner() -> None:
    data = encoded(blue="one", green="two")
    found, outcome = rotated("app", "app-password", data)
    assert found == {"blue": "one", "green": "two"}
    assert outcome == Outcome(
        "Secret app-password has keys other than password (blue, green). Rotate it manually: add the "
        "new password, then remove the old password when no client uses it",
        False,
    )


def test_a_concurrently_modified_secret_is_not_overwritten() -> None:
    api, path = FakeApi(), f"{SECRETS}/app-password"
    api.put(CLUSTER, {"spec": SPEC})
    api.put(path, {"data": encoded(password="old")})

    async def be_faster() -> None:
        if api.requests[-1][0] == "PATCH":
            api.put(path, {"data": encoded(password="theirs")})

    async def scenario() -> Outcome:
        async with serve(api) as kube:
            api.gate = be_faster
            return await rotate(kube, "shop", "cart", "app")

    text = "Secret app-password was modified concurrently and was not updated. Try again"
    assert run(scenario()) == Outcome(text, False)
    assert api.objects[path]["data"] == encoded(password="theirs")


def test_rotate_names_a_missing_user_or_secret() -> None:
    assert rotated("nobody")[1].text == "cart has no user nobody in spec.users. Known users: default, app"
    text = "Secret app-password not found. Create it with a password under the key password"
    assert rotated("app")[1] == Outcome(text, False)
    assert rotated("app", shards="many")[1].text.startswith("the spec of cart is invalid: spec.shards:")


def test_rotate_fails_until_the_members_accept_the_password() -> None:
    found, outcome = rotated("app", "app-password", encoded(password="old"), is_answered=False)
    assert not outcome.is_success and "but not every member accepts it yet" in outcome.text
    assert "old" in found.values(), "so clients go on"


def test_no_revocation_is_promised_while_clients_need_no_password() -> None:
    _, outcome = rotated("default", "cart-auth", encoded(password="old"), auth={"enabled": False})
    assert outcome.text.endswith("Clients still need no password, because spec.auth.enabled is false.")
