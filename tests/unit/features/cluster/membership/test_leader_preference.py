"""Which member should lead, and which one takes over from a leader."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from girginosvm.features.cluster.membership import leader_preference, plan
from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.membership.records import MemberRow

NAMES = ("n1", "n2", "n3")
Rows = tuple[MemberRow, ...]


def row(name: str, preference: str = "", *, witness: bool = False, drained: bool = False) -> MemberRow:
    return MemberRow(name, name, f"{name}:1", f"{name}:2", "member", witness, drained, preference)  # type: ignore[arg-type]


def rows_with(preferences: tuple[str, ...] | list[str]) -> Rows:
    return tuple(row(name, preference) for name, preference in zip(NAMES, preferences, strict=True))


def view(rows: Rows = (), leader: str = "n1", reachable: tuple[str, ...] = NAMES, **lag: int) -> ClusterView:
    """The leader's view of n1, n2 and n3."""
    names = frozenset(NAMES)
    return ClusterView(
        node=leader, leader=leader, rows=rows, members=names, voters=names, reachable=frozenset(reachable), lag=lag
    )


@pytest.mark.parametrize(
    ("preferences", "ranks"),
    [
        (("", "", ""), (0, 0, 0)),
        (("", "last", ""), (0, 2, 0)),
        (("first", "", "last"), (0, 1, 2)),
        (("any", "last", "first"), (1, 2, 0)),
    ],
)
def test_election_rank_without_first_member_is_lowest_for_any(
    preferences: tuple[str, ...], ranks: tuple[int, ...]
) -> None:
    rows = rows_with(preferences)
    assert tuple(leader_preference.election_rank(rows, name) for name in NAMES) == ranks


def test_preference_of_witness_defaults_to_last() -> None:
    assert leader_preference.preference_of(row("w1", witness=True)) == "last"
    assert leader_preference.preference_of(row("w1", "any", witness=True)) == "any"


def test_pick_successor_orders_by_preference_then_lag_then_id() -> None:
    rows = (row("n1"), row("n2", "last"), row("n3"))
    assert leader_preference.pick_successor(view(rows, n2=0, n3=9)) == "n3"
    assert leader_preference.pick_successor(view(n2=9, n3=0)) == "n3"
    assert leader_preference.pick_successor(view()) == "n2"
    assert leader_preference.pick_successor(view(rows, n2=0, n3=9), without={"n3"}) == "n2"
    assert leader_preference.pick_successor(view(rows, reachable=("n1",))) == ""


@pytest.mark.parametrize(
    ("preferences", "lag", "expected"),
    [
        (("", "first", ""), {"n2": 0}, ("n2", "n2 has the leader preference first")),
        (("", "first", ""), {"n2": 1_001}, None),  # it will lead once it has caught up
        (("", "first", ""), {}, None),
        (("first", "first", ""), {"n2": 0}, None),
        (("last", "", ""), {"n2": 5, "n3": 0}, ("n3", "n1 has the leader preference last")),
        (("last", "last", "last"), {"n2": 0, "n3": 0}, None),
    ],
)
def test_preferred_leader_has_better_rank_and_small_lag(
    preferences: tuple[str, ...], lag: dict[str, int], expected: tuple[str, str] | None
) -> None:
    assert leader_preference.preferred_leader(view(rows_with(preferences), **lag)) == expected


def test_plan_follows_preference_after_member_changes_and_only_once() -> None:
    rows = (row("n1"), row("n2", "first"), row("n3"))
    state = view(rows, n2=0, n3=0)
    transfer = plan.TransferLeadership("n2", "n2 has the leader preference first")
    assert plan.plan_step(state, frozenset(), {}) == transfer
    with_newcomer = replace(state, rows=(*rows, row("n4")))
    assert plan.plan_step(with_newcomer, frozenset(), {}) == plan.AddObserver("n4", "n4:1", "n4 was admitted")
    assert plan.plan_step(state, frozenset(), {}, no_transfer_to=frozenset({"n2"})) is None
    drained = replace(state, rows=(rows[0], row("n2", "first", drained=True), rows[2]))
    assert plan.plan_step(drained, frozenset(), {}, no_transfer_to=frozenset({"n2"})) != transfer


@given(
    st.lists(st.sampled_from(["", "first", "any", "last"]), min_size=3, max_size=3),
    st.dictionaries(st.sampled_from(NAMES), st.integers(0, 2_000)),
    st.sampled_from(NAMES),
)
def test_preferred_leader_keeps_leadership(preferences: list[str], lag: dict[str, int], leader: str) -> None:
    """Leadership only moves on to a member with a strictly better rank, so it never goes in circles."""
    rows = rows_with(preferences)
    first = leader_preference.preferred_leader(view(rows, leader, **lag))
    if first:
        second = leader_preference.preferred_leader(view(rows, first[0], **dict.fromkeys(NAMES, 0)))
        ranks = [leader_preference.election_rank(rows, name) for name in (leader, first[0])]
        assert ranks[1] < ranks[0]
        assert second is None or leader_preference.election_rank(rows, second[0]) < ranks[1]
