"""The members of a cluster, which of them vote, and the rules for changing them.

Every member joins as an observer: it receives the log and is not counted. An observer that has caught up is nominated,
and promoted only after that. So when it is promoted, a majority of the old voters already knows that it may request
votes, even if the leader fails before they receive the promotion.

Only one change may be uncommitted, and only after the leader has committed an entry of its own term. So the voters
before and after a change always share a majority (Raft thesis, section 4.1).
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Final

import msgspec

from girginosvm.core.log_entries import ConfChange
from girginosvm.core.parsing.host_port import unreachable_reason

MAX_LAG_TO_PROMOTE: Final = 200  # entries


class Member(msgspec.Struct, frozen=True):
    """A member of the cluster."""

    id: str
    address: str  # IP address and port on which it listens
    voter: bool
    nominated: bool = False


class ConfState(msgspec.Struct, frozen=True):
    """All members, sorted by id. Immutable: a change returns a new `ConfState`."""

    members: tuple[Member, ...]

    @property
    def voters(self) -> frozenset[str]:
        """Members whose votes and acknowledgements count."""
        return frozenset(member.id for member in self.members if member.voter)

    @property
    def electable(self) -> frozenset[str]:
        """Members that may lead: voters, and nominated observers, which may have been promoted already."""
        return frozenset(member.id for member in self.members if member.voter or member.nominated)

    @property
    def member_ids(self) -> frozenset[str]:
        """The ids of all members."""
        return frozenset(member.id for member in self.members)

    def with_change(self, change: ConfChange) -> ConfState:
        """The members after a change.

        A change that does not fit has no effect, because a log may be read from an entry before its `ConfState`.
        """
        members = {member.id: member for member in self.members}
        match change.kind:
            case "add":
                members.setdefault(change.member, Member(change.member, change.address, voter=False))
            case "nominate" | "promote" | "demote" if change.member in members:
                members[change.member] = msgspec.structs.replace(
                    members[change.member], voter=change.kind == "promote", nominated=change.kind == "nominate"
                )
            case "remove":
                members.pop(change.member, None)
            case "survive":
                members = {change.member: Member(change.member, change.address, voter=True)}
        return ConfState(tuple(members[member_id] for member_id in sorted(members)))

    def reject_reason(self, change: ConfChange, *, leader: str, lag: Mapping[str, int]) -> str:
        """Why the leader must not make this change, "" if it may. `lag`: missing entries of each connected member."""
        member = next((member for member in self.members if member.id == change.member), None)
        if change.kind == "survive":
            return "this change cannot be requested"
        if change.kind == "add":
            if member:
                return "it is already a member"
            return unreachable_reason(change.address) if change.address else ""  # simulated hosts have no address
        if member is None:
            return "it is not a member"
        if change.kind in ("nominate", "promote"):
            if member.voter:
                return "it already votes"
            if member.nominated != (change.kind == "promote"):
                return "it is already nominated" if member.nominated else "nominate it first"
            missing_entries = lag.get(member.id)
            if missing_entries is None:
                return "it is unreachable"
            return f"it is {missing_entries} log entries behind" if missing_entries > MAX_LAG_TO_PROMOTE else ""
        if change.member == leader:
            return "it is the leader: transfer leadership first"
        if change.kind == "demote":
            return "" if member.voter else "it does not vote"
        return "it votes: demote it first" if member.voter else ""


def initial_conf_state(members: Mapping[str, str], voters: Set[str]) -> ConfState:
    """The members of a new cluster. `members` maps ids to addresses."""
    return ConfState(tuple(Member(member_id, members[member_id], member_id in voters) for member_id in sorted(members)))
