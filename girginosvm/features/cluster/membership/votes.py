"""Records which members vote, and says whether the cluster can lose one more of them.

Raft's configuration decides who votes. Commands cannot read it, so the leader copies it into the database.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.cluster.membership.voters import target_voter_count
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


@action(
    "POST /v1/membership/voters",
    permission="membership.report",
    summary="Report which members vote",
    audit="report which members vote",
    response=dict[str, int],
    levels=(3,),
)
class ReportVoters(Command, frozen=True, kw_only=True):
    """The leader reports this after each change."""

    voters: Annotated[tuple[str, ...], field("Member IDs of the voters.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, int]:
        voters = sorted(set(self.voters))
        tx.execute("DELETE FROM member_vote")
        for member in voters:
            tx.insert("member_vote", member=member)
        return {"voters": len(voters)}


class Votes(msgspec.Struct, frozen=True):
    """The number of voters, and the IDs of those that are unreachable, drained or removed."""

    count: int
    absent: tuple[str, ...]

    @property
    def has_quorum(self) -> bool:
        """Whether a majority of the voters is present."""
        return self.count - len(self.absent) > self.count // 2

    @property
    def has_spare(self) -> bool:
        """Whether a majority remains when one more voter fails."""
        return self.count - len(self.absent) - 1 > self.count // 2


def reported_voters(db: Database) -> tuple[str, ...]:
    """Return the IDs of the voters in order, or none if the leader has not reported them."""
    return tuple(db.column("SELECT member FROM member_vote ORDER BY member"))


def count_votes(db: Database) -> Votes:
    """Return the votes of the cluster. Until the leader has reported them, each absent member counts as a voter."""
    is_away = db.mapping(
        "SELECT id, id IN (SELECT node FROM node_away) FROM member WHERE state = 'member' AND drained = 0 ORDER BY id"
    )
    voters = reported_voters(db)
    absent = tuple(member for member in voters or is_away if is_away.get(member, True))
    return Votes(len(voters) or target_voter_count(len(is_away)), absent)
