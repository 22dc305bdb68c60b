"""The overview's lines about RedoubtUsers."""

from __future__ import annotations

from redoubt_operator.kubectl.overview.entry import Detail, Entry, Tone
from redoubt_operator.kubectl.overview.related import Listing
from redoubt_operator.kubectl.overview.users import user_state, users_entry
from redoubt_operator.model.user_requests import UserReason
from tests.redoubt_operator.related_resources import user

READY = tuple(user(f"shop/app-{number}") for number in range(100))


def test_no_users_take_no_line() -> None:
    assert users_entry(Listing()) is None


def test_ready_users_take_one_line_and_only_a_few_are_named() -> None:
    assert users_entry(Listing(READY)) == Entry("RedoubtUsers", Tone.GOOD, "100 of 100 ready.")
    assert users_entry(Listing(READY[:2])) == Entry(
        "RedoubtUsers", Tone.GOOD, "2 of 2 ready (shop/app-0, shop/app-1)."
    )


def test_many_users_with_one_mistake_hide_no_other_mistake() -> None:
    waiting = user("a/new", UserReason.PENDING, "Waiting.")
    foreign = [user(f"b/app-{number}", UserReason.NAMESPACE_NOT_ALLOWED, "Add b.") for number in range(300)]
    refused = user("z/app", UserReason.RULES_REFUSED, "Unknown command.")
    assert users_entry(Listing((waiting, *foreign, *READY, refused), "Some are missing.")) == Entry(
        "RedoubtUsers",
        Tone.BAD,
        "100 of 402 ready.",
        (
            Detail(Tone.BAD, "b/app-0 and 299 more: NamespaceNotAllowed: Add b."),
            Detail(Tone.BAD, "z/app: RulesRefused: Unknown command."),
            Detail(Tone.WAITING, "a/new: Pending: Waiting."),
            Detail(Tone.NEUTRAL, "Some are missing."),
        ),
    )


def test_a_user_is_not_ready_before_its_latest_spec_is_reconciled() -> None:
    edited = user("shop/app")
    edited["metadata"]["generation"] += 1
    for one in (edited, user("shop/app") | {"status": {}}):
        assert (user_state(one).tone, user_state(one).state) == (Tone.WAITING, "Pending")
