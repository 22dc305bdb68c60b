"""A history proves containment exactly, and the operator reads it as the server does."""

from hypothesis import given
from hypothesis import strategies as st

from redoubt.replication.history import History, Verdict, parse_history
from redoubt_operator.model.member_status import MemberStatus, Phase, Role


@given(st.lists(st.tuples(st.integers(0, 9), st.integers(0, 9), st.integers(0, 3)), max_size=8))
def test_the_verdict_agrees_with_the_writes_themselves(forks):
    copies = [(History([]).extended("first", 1), ["first"])]
    for number, (parent, lag, added) in enumerate(forks):
        history, writes = copies[parent % len(copies)]
        shared = writes[: max(1, len(writes) - lag)]
        promoted = history.ancestors().extended(history.ends[-1].stream, len(shared))
        copies.append((promoted.extended(f"s{number}", len(shared) + added), shared + [f"s{number}"] * added))
    for history, writes in copies:
        status = MemberStatus("id", Phase.ASSIGNED, Role.MASTER, history=history.text())
        for other, others in copies:
            last, is_prefix = other.locate(len(others)), writes[: len(others)] == others
            assert parse_history(history.text()).judge(last) is (
                Verdict.CONTAINS if is_prefix else Verdict.LACKS
            )
            assert status.has_write(last.text()) is is_prefix


@given(st.text("a1@,\u00b2 "))
def test_any_text_is_a_history_or_proves_nothing(text):
    assert parse_history(text).text() in (text, "")
