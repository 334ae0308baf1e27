"""The leader's next change of the members, and the next phase of a CA rotation."""

from __future__ import annotations

import msgspec
import pytest

from girginosvm.features.cluster.membership import plan, voters
from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.membership.records import Ca, CaTrust, MemberRow

N1, N2, N3 = (
    MemberRow(f"m{n}", f"n{n}", f"192.0.2.{n}:1995", f"192.0.2.{n}:1996", "member", witness=False) for n in "123"
)
M1, M12, M13, M123 = (frozenset(ids) for ids in (("m1",), ("m1", "m2"), ("m1", "m3"), ("m1", "m2", "m3")))


def view(**changes: object) -> ClusterView:
    """m1 leads m1, m2 and m3, and reaches both."""
    usual = ClusterView(node="m1", leader="m1", members=M123, voters=M123, reachable=M123)
    return msgspec.structs.replace(usual, **changes)


def drained(row: MemberRow) -> MemberRow:
    return msgspec.structs.replace(row, drained=True)


def joining(row: MemberRow) -> MemberRow:
    return msgspec.structs.replace(row, state="joining")


SINGLE_NODE = view(members=frozenset(), voters=M1, reachable=M1)


@pytest.mark.parametrize(
    ("rows", "removed", "state", "step"),
    [
        ((N1,), (), SINGLE_NODE, None),
        ((N1, N2), (), SINGLE_NODE, plan.OpenRaftPort("n2 joins")),
        ((N1, N2, N3), (), view(), None),
        ((N1, N2), (), view(members=M1), plan.AddObserver("m2", "192.0.2.2:1995", "n2 was admitted")),
        ((N1, N2), (), view(members=M1, leader="m2"), None),
        ((N1, N2), ("m3",), view(), voters.Demote("m3", "it was removed")),
        ((N1, N2), ("m3",), view(voters=M12), plan.RemoveObserver("m3", "it was removed")),
        ((N2, N3), ("m1",), view(), plan.TransferLeadership("m2", "this node was removed")),
        ((N2, N3), ("m1",), view(reachable=M1), None),
        (  # m2 is drained, but no other member can take the vote of the removed one
            (drained(N2),),
            ("m1",),
            view(voters=M1, members=M12),
            voters.Nominate("m2", "1 of 1 members should vote, and 0 do"),
        ),
        (
            (drained(N2),),
            ("m1",),
            view(voters=M12, members=M12),
            plan.TransferLeadership("m2", "this node was removed"),
        ),
        ((drained(N2), joining(N3)), ("m1",), view(), plan.TransferLeadership("m2", "this node was removed")),
        (
            (N1, N2),
            (),
            view(members=M12, voters=M1),
            voters.Nominate("m2", "2 of 2 members should vote, and 1 do"),
        ),
        (
            (N1, N2),
            (),
            view(members=M12, voters=M1, nominated=frozenset({"m2"})),
            voters.Promote("m2", "2 of 2 members should vote, and 1 do"),
        ),
        ((N1, N2), (), view(members=M12, voters=M1, reachable=M1), None),
        ((N1, joining(N2)), (), view(members=M12, voters=M1), None),
        ((N1, drained(N2), N3), (), view(), voters.Demote("m2", "n2 is drained")),
        ((N1, drained(N2), N3), (), view(reachable=M12), None),  # without m2 there would be no majority
        ((N1, N3), ("m2",), view(reachable=M12), None),
        ((N1, drained(N2)), ("m3",), view(reachable=M12), voters.Demote("m3", "it was removed")),
        ((drained(N1), N2, N3), (), view(), plan.TransferLeadership("m2", "this node is drained")),
        ((drained(N1), drained(N2), N3), (), view(), plan.TransferLeadership("m3", "this node is drained")),
        ((drained(N1), N2), (), view(voters=M1, members=M12, reachable=M1), None),
        (
            (drained(N1), N2),
            (),
            view(voters=M1, members=M12),
            voters.Nominate("m2", "1 of 1 members should vote, and 0 do"),
        ),
    ],
)
def test_plan_step_returns_next_change_with_reason(
    rows: tuple[MemberRow, ...], removed: tuple[str, ...], state: ClusterView, step: plan.Step | None
) -> None:
    assert plan.plan_step(msgspec.structs.replace(state, rows=rows), frozenset(removed), {}) == step


def test_plan_step_replaces_voter_that_is_unreachable_for_long() -> None:
    rows = (N1, N2, N3, MemberRow("m4", "n4", "192.0.2.4:1995", "192.0.2.4:1996", "member", witness=False))
    members = M123 | {"m4"}
    state = view(rows=rows, members=members, reachable=members - {"m3"})
    assert plan.plan_step(state, frozenset(), {}) is None
    lost = msgspec.structs.replace(state, silent_ms={"m3": voters.REPLACE_AFTER_MS})
    assert isinstance(plan.plan_step(lost, frozenset(), {}), voters.Nominate)


def test_reachability_changes_follow_the_leader() -> None:
    nodes = {"m1", "m2", "m3", "m4"}
    silent_ms = {"m1": 0, "m2": 4_999, "m3": 5_000, "w1": 60_000}
    assert plan.reachability_changes(nodes, set(), silent_ms, ()) == ("m3",)
    assert plan.reachability_changes(nodes, {"m1", "m3", "m4"}, silent_ms, ()) == ("m1",)


def test_new_leader_calls_no_node_reachable_before_it_has_heard_it() -> None:
    nodes, silent_ms = {"m1", "m2", "m3"}, {"m1": 20, "m2": 900, "m3": 5_000}
    assert plan.reachability_changes(nodes, {"m1", "m2"}, silent_ms, ("m2", "m3")) == ("m1", "m3")


def ca(generation: int, phase: str) -> Ca:
    return Ca(generation, f"PEM{generation}", "", "", phase)


@pytest.mark.parametrize(
    ("cas", "trusts", "phase"),
    [
        ((), (), None),
        ((ca(1, "used"),), ((1, 1), (0, 0)), None),
        ((ca(1, "used"), ca(2, "offered")), ((2, 1), (1, 1)), None),
        ((ca(1, "used"), ca(2, "offered")), ((2, 1), (2, 1)), (2, "used")),
        ((ca(1, "old"), ca(2, "used")), ((2, 2), (2, 1)), None),
        ((ca(1, "old"), ca(2, "used")), ((2, 2), (2, 2)), (2, "alone")),
        ((ca(1, "used"), ca(2, "offered"), ca(3, "offered")), ((3, 1), (2, 1)), None),
        ((ca(1, "used"), ca(2, "offered"), ca(3, "offered")), ((3, 1), (3, 1)), (3, "used")),
    ],
)
def test_next_ca_phase_waits_for_every_member(
    cas: tuple[Ca, ...], trusts: tuple[tuple[int, int], ...], phase: tuple[int, str] | None
) -> None:
    member_trusts = tuple(CaTrust(f"m{n}", *generations) for n, generations in enumerate(trusts))
    assert plan.next_ca_phase(cas, member_trusts) == phase
