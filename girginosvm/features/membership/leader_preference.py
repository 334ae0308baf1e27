"""Which member should lead: the operators' preference, and the successor of a leader that steps down. Pure.

A preference never excludes a member: one that should lead last still leads when no other can.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Final, Literal

from girginosvm.features.membership.cluster_view import ClusterView
from girginosvm.features.membership.records import MemberRow

LeaderPreference = Literal["first", "any", "last"]
_RANKS: Final[Mapping[str, int]] = {"first": 0, "any": 1, "last": 2}
_MAX_LAG: Final = 1_000  # entries that are sent while the transfer waits
_UNKNOWN_LAG: Final = 2**63 - 1


def preference_of(row: MemberRow) -> LeaderPreference:
    """The preference that an operator set. Default: last for a witness, since it is the smallest host; else any."""
    return row.lead or ("last" if row.witness else "any")


def election_rank(rows: tuple[MemberRow, ...], member: str) -> int:
    """0: the member stands for election at once; 2: after the others. Without a member that should lead first, any
    counts as first."""
    preferences = {row.id: preference_of(row) for row in rows}
    rank = _RANKS[preferences.get(member, "any")]
    return 0 if rank == 1 and "first" not in preferences.values() else rank


def pick_successor(view: ClusterView, *, without: Set[str] = frozenset()) -> str:
    """The reachable voter that should lead instead of this node: by preference, then by the smallest lag.

    ``without``: members that must not be chosen. Empty if there is no candidate.
    """
    candidates = (view.voters & view.reachable) - {view.node} - without
    return min(
        sorted(candidates),
        key=lambda member: (election_rank(view.rows, member), view.lag.get(member, _UNKNOWN_LAG)),
        default="",
    )


def preferred_leader(view: ClusterView, *, without: Set[str] = frozenset()) -> tuple[str, str] | None:
    """The voter that should lead instead of this leader, and the reason; None if there is no better one."""
    successor = pick_successor(view, without=without)
    if (
        not successor
        or election_rank(view.rows, successor) >= election_rank(view.rows, view.node)
        or view.lag.get(successor, _UNKNOWN_LAG) > _MAX_LAG
    ):
        return None
    preferences = {row.id: preference_of(row) for row in view.rows}
    if preferences[successor] == "first":
        return successor, f"{view.names[successor]} has the leader preference first"
    return successor, f"{view.names[view.node]} has the leader preference last"
