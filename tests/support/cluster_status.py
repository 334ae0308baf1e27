"""A cluster of three nodes as its Raft process reports it: as leader, as follower, and without any contact."""

from __future__ import annotations

from typing import Any

import msgspec

from girginosvm.daemon.cluster.identity import NodeAddresses
from girginosvm.daemon.cluster.snapshot import ClusterSnapshot, create_snapshot
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.raft.status import Status

ROWS = tuple(
    MemberRow(f"id-n{n}", f"n{n}", f"192.0.2.{n}:1995", f"192.0.2.{n}:1996", "member", witness=False) for n in (1, 2, 3)
)
ADDRESSES = NodeAddresses("id-n1", "c1", "n1", "192.0.2.1:1995", "192.0.2.1:1996")
MEMBERS = ("id-n1", "id-n2", "id-n3")
LEADER = Status(
    "id-n1",
    4,
    90,
    91,
    1,
    0,
    "",
    0,
    role="leader",
    leader="id-n1",
    voters=MEMBERS,
    members=MEMBERS,
    connected=("id-n2", "id-n3"),
    lag={"id-n2": 0, "id-n3": 7},
    silent_ms={"id-n2": 20, "id-n3": 90},
    leader_silent_ms=0,
)
FOLLOWER = msgspec.structs.replace(LEADER, role="follower", leader="id-n2", lag={}, silent_ms={}, leader_silent_ms=60)
ISOLATED = msgspec.structs.replace(
    FOLLOWER, leader="", leader_silent_ms=9_000, silent_ms={"id-n2": 9_000, "id-n3": 9_000}
)
SINGLE_NODE = Status("id-n1", 1, 5, 5, 1, 0, "", 0)


def snapshot(
    status: Status | None, *, rows: tuple[MemberRow, ...] = ROWS, addresses: NodeAddresses = ADDRESSES, **more: Any
) -> ClusterSnapshot:
    """What n1, or the node at ``addresses``, knows about the cluster."""
    return create_snapshot(addresses, rows, status, **more)
