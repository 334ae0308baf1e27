"""Chooses which members vote, and the next change towards that. Pure.

There are 1, 2, 3 or 5 voters. Two voters tolerate no failure. An even number above two needs more voters for each write
and tolerates no more failures than the odd number below it, so it exists only during a change: from three voters on,
the first of two is promoted only when the second is ready.

Voters are spread over failure domains. A voter that is unreachable for long gives its vote to a reachable member, but
at least three reachable voters have to stay: with fewer, the entries that they acknowledged may exist nowhere else.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

import msgspec

MAX_VOTERS: Final = 5
REPLACE_AFTER_MS: Final = 10 * 60_000  # a voter that is unreachable for so long is replaced
_MIN_VOTERS_AFTER_REPLACEMENT: Final = 3


class VoterCandidate(msgspec.Struct, frozen=True):
    """A member that may vote."""

    id: str
    name: str
    domain: str = ""  # failure domain; "" if it is unknown
    is_voter: bool = False
    is_nominated: bool = False
    is_ready: bool = True  # reachable and up to date: it could vote at once
    is_lost: bool = False  # unreachable for ``REPLACE_AFTER_MS``

    @property
    def failure_domain(self) -> str:
        """What fails together with this member; the member alone if its domain is unknown."""
        return f"domain {self.domain}" if self.domain else f"node {self.id}"


class Nominate(msgspec.Struct, frozen=True):
    """Announce that an observer will become a voter."""

    member: str
    reason: str


class Promote(msgspec.Struct, frozen=True):
    """Make a nominated member a voter."""

    member: str
    reason: str


class Demote(msgspec.Struct, frozen=True):
    """Make a voter an observer."""

    member: str
    reason: str


VoterChange = Nominate | Promote | Demote


def target_voter_count(members: int) -> int:
    """How many of ``members`` members vote: 1, 2, 3 or 5."""
    if members <= 2:
        return members
    return min(MAX_VOTERS, members if members % 2 else members - 1)


def next_voter_change(candidates: tuple[VoterCandidate, ...], *, leader: str) -> VoterChange | None:
    """Return the next change of voters that the leader should make, or None.

    ``candidates`` are the members that stay in the cluster. The leader keeps its vote.
    """
    available = [candidate for candidate in candidates if not candidate.is_lost]
    voters = [candidate for candidate in available if candidate.is_voter]
    ready = [candidate for candidate in available if candidate.is_ready and not candidate.is_voter]
    target = target_voter_count(len(available))
    voters_by_domain = Counter(voter.failure_domain for voter in voters)
    missing = target - len(voters)
    if missing > 0 and len(ready) >= (1 if len(voters) < 3 or len(voters) % 2 == 0 else 2):
        reason = f"{target} of {len(available)} members should vote, and {len(voters)} do"
        return _promote_next(ready, voters_by_domain, reason)
    lost = [candidate for candidate in candidates if candidate.is_lost and candidate.is_voter]
    if lost and len(voters) >= max(_MIN_VOTERS_AFTER_REPLACEMENT, target):
        minutes = REPLACE_AFTER_MS // 60_000
        return Demote(lost[0].id, f"{lost[0].name} was unreachable for {minutes} minutes; {len(voters)} others vote")
    demotable = [voter for voter in voters if voter.id != leader]
    if missing < 0 or (len(voters) > 2 and len(voters) % 2 == 0):
        surplus = max(
            demotable, key=lambda voter: (not voter.is_ready, voters_by_domain[voter.failure_domain], voter.id)
        )
        return Demote(surplus.id, f"{len(voters)} members vote, and {min(target, len(voters) - 1)} are enough")
    return _rebalance_domains(demotable, ready, voters_by_domain)


def _promote_next(ready: list[VoterCandidate], voters_by_domain: Counter[str], reason: str) -> VoterChange:
    """Promote a nominated member, else nominate the one whose failure domain has the fewest voters."""
    best = min(
        ready,
        key=lambda candidate: (not candidate.is_nominated, voters_by_domain[candidate.failure_domain], candidate.id),
    )
    return Promote(best.id, reason) if best.is_nominated else Nominate(best.id, reason)


def _rebalance_domains(
    demotable: list[VoterCandidate], ready: list[VoterCandidate], voters_by_domain: Counter[str]
) -> VoterChange | None:
    """Add a voter from a domain that has at least two voters fewer than the fullest one.

    That leaves one voter too many, and the next change demotes it.
    """
    most = max((voters_by_domain[voter.failure_domain] for voter in demotable), default=0)
    better = [candidate for candidate in ready if voters_by_domain[candidate.failure_domain] + 2 <= most]
    if not better:
        return None
    crowded = next(voter for voter in demotable if voters_by_domain[voter.failure_domain] == most)
    return _promote_next(better, voters_by_domain, f"{most} voters share {crowded.failure_domain}")
