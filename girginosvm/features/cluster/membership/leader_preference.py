"""Decides which member should lead, by the operators' preference, and who follows a leader that steps down.

A preference never excludes a member: one that should lead last still leads when no other can.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Final, Literal

from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.membership.records import MemberRow

LeaderPreference = Literal["first", "any", "last"]
_RANKS: Final[Mapping[str, int]] = {"first": 0, "any": 1, "last": 2}
_MAX_LAG: Final = 1_000  # entries that are sent while the transfer waits
_UNKNOWN_LAG: Final = 2**63 - 1


def preference_of(row: MemberRow) -> LeaderPreference:
    """Return the leader preference of a member.

    Unless an operator has set one, it is ``last`` for a witness, which is the smallest host, and ``any`` for others.
    """
    return row.lead or ("last" if row.witness else "any")


def election_rank(rows: tuple[MemberRow, ...], member: str) -> int:
    """Return how long a member waits before it stands for election: from 0 (not at all) to 2 (after the others).

    If no member should lead first, the preference ``any`` counts as ``first``.
    """
    preferences = {row.id: preference_of(row) for row in rows}
    rank = _RANKS[preferences.get(member, "any")]
    return 0 if rank == 1 and "first" not in preferences.values() else rank


def pick_successor(view: ClusterView, *, without: Set[str] = frozenset()) -> str:
    """Return the reachable voter that should lead instead of this node, or an empty text if there is none.

    The preference decides, and then the smallest lag. The members in ``without`` are never chosen.
    """
    candidates = (view.voters & view.reachable) - {view.node} - without
    return min(
        sorted(candidates),
        key=lambda member: (election_rank(view.rows, member), view.lag.get(member, _UNKNOWN_LAG)),
        default="",
    )


def preferred_leader(view: ClusterView, *, without: Set[str] = frozenset()) -> tuple[str, str] | None:
    """Return the voter that should lead instead of this leader, and the reason, or None if there is no better one."""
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
