"""Says whether the other members keep their quorum while one is away. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

_MAX_NAMES: Final = 3
Code = Literal[
    "vms-running",
    "voters-absent",
    "only-voter",
    "two-voters",
    "replica-needed",
    "replica-behind",
    "ceph-degraded",
    "ceph-quorum",
    "ceph-unknown",
    "pool-key-missing",
]


class Member(msgspec.Struct, frozen=True, kw_only=True):
    """A member as Raft sees it now."""

    id: str
    name: str
    is_voter: bool = False
    is_reachable: bool = True


class Obstacle(msgspec.Struct, frozen=True):
    """A reason why a host must not go down. Runs on the hosts do not wait for one that ``is_waived``."""

    code: Code
    why: Message
    is_waived: bool = False


def quorum_obstacle(node: Member, members: Sequence[Member]) -> Obstacle | None:
    """Return why the others would have no quorum without a member, or None. The only member has no others."""
    voters = [each for each in members if each.is_voter]
    absent = [each for each in voters if not each.is_reachable and each.id != node.id]
    if not node.is_voter or len(members) == 1 or 2 * (len(voters) - len(absent) - 1) > len(voters):
        return None
    if absent:
        why = phrase(
            "a restart of {node} would cost the quorum, since these voting nodes are unreachable: {names}",
            node=node.name,
            names=names(absent),
        )
        return Obstacle("voters-absent", why)
    if len(voters) == 1:
        why = phrase("a restart of {node} would cost the quorum, since no other node votes", node=node.name)
        return Obstacle("only-voter", why)
    return Obstacle(
        "two-voters", phrase("{node} is one of only two voting nodes, and has not handed over its vote", node=node.name)
    )


def names(members: Sequence[Member]) -> str:
    """Return the first few names."""
    return ", ".join([each.name for each in members[:_MAX_NAMES]] + ["..."] * (len(members) > _MAX_NAMES))
