"""Plans the leader's next change, so that the Raft configuration matches the member rows. It changes nothing itself."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Set
from typing import Literal

import msgspec

from girginosvm.features.cluster.membership import leader_preference
from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.membership.records import Ca, CaTrust, MemberRow
from girginosvm.features.cluster.membership.voters import (
    REPLACE_AFTER_MS,
    Demote,
    VoterCandidate,
    VoterChange,
    next_voter_change,
)
from girginosvm.features.cluster.node.placement import UNREACHABLE_AFTER_MS


class OpenRaftPort(msgspec.Struct, frozen=True):
    """Make a cluster of one listen for other members."""

    reason: str


class AddObserver(msgspec.Struct, frozen=True):
    """Add a member as an observer."""

    member: str
    address: str
    reason: str


class RemoveObserver(msgspec.Struct, frozen=True):
    """Remove a member that does not vote."""

    member: str
    reason: str


class TransferLeadership(msgspec.Struct, frozen=True):
    """Let another voter lead: this node leaves or is drained, or the other one is preferred."""

    member: str
    reason: str


Step = OpenRaftPort | AddObserver | RemoveObserver | TransferLeadership | VoterChange


def plan_step(
    view: ClusterView, removed: Set[str], domains: Mapping[str, str], *, no_transfer_to: Set[str] = frozenset()
) -> Step | None:
    """Return the next step, or None. Only a leader changes the members, one change at a time.

    ``removed``: ids of former members. ``domains``: failure domains by node. ``no_transfer_to``: members that were
    offered leadership a moment ago or have given it away. They are not preferred, so that it does not go in circles.
    """
    others = [row for row in view.rows if row.id != view.node]
    if not view.members:
        return OpenRaftPort(f"{others[0].name} joins") if others else None
    if not view.is_leader:
        return None
    for row in others:
        if row.id not in view.members:
            return AddObserver(row.id, row.address, f"{row.name} was admitted")
    return (
        _plan_removal(view, removed)
        or next_voter_change(_voter_candidates(view, removed, domains), leader=view.node)
        or _plan_preferred_leader(view, removed | draining_members(view.rows).keys() | no_transfer_to)
    )


def draining_members(rows: tuple[MemberRow, ...]) -> dict[str, str]:
    """Return the names of the members that give their vote and leadership away, by their IDs.

    There are none if no other member stays: a vote that no member can take over would stay with a removed member for
    ever.
    """
    has_successor = any(row.state == "member" and not row.drained for row in rows)
    return {row.id: row.name for row in rows if row.drained and has_successor}


def _plan_removal(view: ClusterView, removed: Set[str]) -> Step | None:
    """Take the votes of drained members, then the votes and the membership of removed ones."""
    draining = draining_members(view.rows)
    successor = leader_preference.pick_successor(view, without=removed | draining.keys())
    for member in sorted(draining.keys() & view.voters):
        if not view.voters - draining.keys() - removed:
            break  # it keeps its vote until another member has one
        if member != view.node and view.has_majority_without(member):
            return Demote(member, f"{draining[member]} is drained")
        if member == view.node and successor:
            return TransferLeadership(successor, "this node is drained")
    for member in sorted(view.members & removed):
        if member == view.node:
            return TransferLeadership(successor, "this node was removed") if successor else None
        if member not in view.voters:
            return RemoveObserver(member, "it was removed")
        # Without a majority of the others, the cluster would stop as soon as this vote is taken, with no way back.
        if view.has_majority_without(member):
            return Demote(member, "it was removed")
    return None


def _plan_preferred_leader(view: ClusterView, without: Set[str]) -> Step | None:
    leader = leader_preference.preferred_leader(view, without=without)
    return TransferLeadership(*leader) if leader else None


def _voter_candidates(view: ClusterView, removed: Set[str], domains: Mapping[str, str]) -> tuple[VoterCandidate, ...]:
    draining = draining_members(view.rows)
    return tuple(
        VoterCandidate(
            row.id,
            row.name,
            domains.get(row.id, ""),
            is_voter=row.id in view.voters,
            is_nominated=row.id in view.nominated,
            is_lost=view.silent_ms.get(row.id, 0) >= REPLACE_AFTER_MS,
            is_ready=row.state == "member" and row.id in view.reachable,
        )
        for row in view.rows
        if row.id in view.members and row.id not in removed and row.id not in draining
    )


def reachability_changes(
    nodes: Set[str], unreachable: Set[str], silent_ms: Mapping[str, int], unheard: Iterable[str]
) -> tuple[str, ...]:
    """Return the nodes whose recorded reachability differs from what the leader observes.

    ``unreachable`` has the nodes that are recorded as unreachable. A new leader counts silence from its election,
    so these stay unreachable while they are ``unheard``.
    """
    return tuple(
        node
        for node in sorted(nodes - (unreachable & set(unheard)))
        if node in silent_ms and (silent_ms[node] >= UNREACHABLE_AFTER_MS) != (node in unreachable)
    )


def next_ca_phase(cas: tuple[Ca, ...], trusts: tuple[CaTrust, ...]) -> tuple[int, Literal["used", "alone"]] | None:
    """Return the next phase of the newest CA, with its generation, or None if a member is not ready or there is nothing
    to do.

    It signs once every member trusts it. The older ones are removed once no member uses a certificate of theirs.
    """
    if not cas:
        return None
    newest = cas[-1]
    if newest.phase == "offered":
        return (newest.generation, "used") if all(trust.trusts >= newest.generation for trust in trusts) else None
    if len(cas) > 1 and all(trust.shows >= newest.generation for trust in trusts):
        return newest.generation, "alone"
    return None
