"""What this node knows about its cluster at one moment; the input of all answers about the cluster's state."""

from __future__ import annotations

import msgspec

from girginosvm.daemon.cluster.identity import NodeAddresses
from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.raft.status import Status, has_leader, responsive_members


class ClusterSnapshot(msgspec.Struct, frozen=True):
    """This node, its view of the cluster, and the status of its Raft process."""

    addresses: NodeAddresses
    view: ClusterView
    status: Status | None  # None while the Raft process does not answer
    raft_error: str = ""  # why it does not answer
    notice: str = ""  # other members report that this node was removed, or that there are two clusters


def create_snapshot(
    addresses: NodeAddresses,
    rows: tuple[MemberRow, ...],
    status: Status | None,
    *,
    raft_error: str = "",
    notice: str = "",
) -> ClusterSnapshot:
    """Join what was collected. Before this node has a row of its own, one is made from its addresses."""
    if not any(row.id == addresses.member for row in rows):
        own_row = MemberRow(addresses.member, addresses.name, addresses.raft, addresses.api, "member", witness=False)
        rows = (*rows, own_row)
    view = (
        create_cluster_view(status, rows)
        if status
        else ClusterView(node=addresses.member, rows=rows, reachable=frozenset({addresses.member}))
    )
    return ClusterSnapshot(addresses, view, status, raft_error, notice)


def create_cluster_view(status: Status, rows: tuple[MemberRow, ...] = ()) -> ClusterView:
    """Join the status of this node's Raft process with the member rows."""
    own = frozenset({status.member})
    responsive = responsive_members(status)
    leader = ""
    if status.role == "leader":
        leader = status.member
    elif has_leader(status) and status.leader in responsive:  # without a connection, no request would arrive there
        leader = status.leader
    return ClusterView(
        node=status.member,
        rows=rows,
        leader=leader,
        leader_silent_ms=status.leader_silent_ms,
        members=frozenset(status.members),
        voters=frozenset(status.voters or status.latest_voters) or own,
        latest_voters=frozenset(status.latest_voters),
        nominated=frozenset(status.nominated),
        reachable=responsive | own,
        not_monitored=frozenset(status.not_monitored),
        lag={**status.lag, status.member: 0} if status.role == "leader" else status.lag,
        silent_ms=status.silent_ms,
    )


def is_isolated_observer(status: Status) -> bool:
    """An observer that reaches none of the members it knows.

    They may all have been replaced while it was off. Then it accepts none of the new ones, and has to join again. It
    has no vote to lose.
    """
    others = frozenset(status.members) - {status.member}
    return (
        status.role == "observer"
        and bool(others)
        and not has_leader(status)
        and not responsive_members(status) & others
    )
