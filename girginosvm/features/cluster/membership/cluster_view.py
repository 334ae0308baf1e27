"""Joins the member rows of a node with the status of its Raft process, which gives the cluster as this node sees it."""

from __future__ import annotations

from collections.abc import Mapping, Set

import msgspec

from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.cluster.node.placement import UNREACHABLE_AFTER_MS


class ClusterView(msgspec.Struct, frozen=True, kw_only=True):
    """Members, voters, leader and reachability from the position of ``node``. Members are named by their ids.

    While the Raft process does not answer, only ``node`` and ``rows`` are known, and no member is known to vote.
    """

    node: str
    rows: tuple[MemberRow, ...] = ()
    leader: str = ""  # "" while there is no leader, or this node has no connection to it
    leader_silent_ms: int | None = None  # since the last contact with a leader; None without any contact
    members: frozenset[str] = frozenset()  # of the committed Raft configuration; empty for a cluster of one
    voters: frozenset[str] = frozenset()  # of the committed Raft configuration
    latest_voters: frozenset[str] = frozenset()  # of the newest configuration in the log, committed or not
    nominated: frozenset[str] = frozenset()  # observers that may be promoted at any moment
    reachable: frozenset[str] = frozenset()  # includes this node
    not_monitored: frozenset[str] = frozenset()  # this node needs no connection to them: observers to each other
    lag: Mapping[str, int] = {}  # entries that a member lacks; only the leader knows it
    silent_ms: Mapping[str, int] = {}  # since the last message of a member, where it is known

    @property
    def is_leader(self) -> bool:
        """Whether this node is the leader."""
        return self.leader == self.node

    @property
    def is_isolated(self) -> bool:
        """Whether this node has had no leader for so long that its data about other nodes is out of date."""
        return self.leader_silent_ms is None or self.leader_silent_ms >= UNREACHABLE_AFTER_MS

    @property
    def names(self) -> dict[str, str]:
        """The names of the members by their IDs."""
        return {row.id: row.name for row in self.rows}

    @property
    def quorum_voters(self) -> frozenset[str]:
        """The voters that decide whether a change can be committed.

        While a change of voters is not committed, there are two configurations. Raft decides by the newest one in the
        log, but a promotion that is not committed yet does not add fault tolerance. So this is the configuration that
        tolerates fewer failures, or the newest one if that has no majority.
        """
        latest = self.latest_voters or self.voters
        committed_spare, latest_spare = self._count_spare(self.voters), self._count_spare(latest)
        return self.voters if 0 <= committed_spare <= latest_spare else latest

    @property
    def reachable_voters(self) -> frozenset[str]:
        """The voters of ``quorum_voters`` that this node can reach."""
        return self.quorum_voters & self.reachable

    @property
    def majority(self) -> int:
        """The number of voters that a change needs."""
        return _majority(self.quorum_voters)

    @property
    def tolerated_failures(self) -> int:
        """How many reachable voters may still fail; below 0 without a majority."""
        return self._count_spare(self.quorum_voters)

    def name_of(self, member: str) -> str:
        """Return the name of a member, or its id if it has no row."""
        return self.names.get(member, member)

    def is_reachable(self, member: str) -> bool | None:
        """Return whether a member answers this node, or None if this node does not monitor it."""
        return True if member in self.reachable else None if member in self.not_monitored else False

    def assumed_reachable(self, unreachable: Set[str]) -> frozenset[str]:
        """Return the members that answer this node, and those that it does not monitor.

        Of the latter, the ones that the leader reports as ``unreachable`` are left out.
        """
        return self.reachable | (self.not_monitored - unreachable)

    def has_majority_without(self, member: str) -> bool:
        """Return whether more than half of the other committed voters are reachable."""
        return has_majority(self.voters - {member}, self.reachable)

    def _count_spare(self, voters: Set[str]) -> int:
        return len(voters & self.reachable) - _majority(voters)


def has_majority(voters: Set[str], reachable: Set[str]) -> bool:
    """Return whether more than half of ``voters`` are reachable."""
    return 2 * len(voters & reachable) > len(voters)


def _majority(voters: Set[str]) -> int:
    return len(voters) // 2 + 1
