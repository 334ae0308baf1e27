"""The state of a resource, read from lines that ``drbdsetup events2`` has written."""

from __future__ import annotations

import pytest

from girginosvm.core.host.replica_types import (
    ObservedDisk,
    ObservedPeer,
    ObservedReplica,
    ReplicaDisk,
    ReplicaNode,
    ReplicaSpec,
)
from girginosvm.core.parsing.units import KIB
from girginosvm.hypervisor.drbd.status import describe, parse_status

SPEC = ReplicaSpec(
    vm="r0",
    node="n1",
    nodes=(ReplicaNode("n1", 0, "192.0.2.1"), ReplicaNode("n2", 1, "192.0.2.2")),
    port=7801,
    secret="x",
    disks=(ReplicaDisk(0, 100, "/srv/0.raw", 262100 * KIB),),
)
SYNC_TARGET = """\
exists resource name:r0 role:Secondary suspended:no write-ordering:flush
exists connection name:r0 peer-node-id:0 conn-name:peer connection:Connected role:Primary congested:no
exists device name:r0 volume:0 minor:100 disk:Inconsistent size:262100 read:0 written:64 al-writes:0 bm-writes:0 \
upper-pending:0 lower-pending:0 al-suspended:no blocked:no
exists peer-device name:r0 peer-node-id:0 conn-name:peer volume:0 replication:SyncTarget peer-disk:UpToDate \
resync-suspended:no received:64 sent:0 out-of-sync:24512 pending:0 unacked:0
exists -
"""
SPLIT_BRAIN = """\
exists resource name:r0 role:Primary suspended:no write-ordering:flush
exists device name:r0 volume:0 minor:100 disk:UpToDate size:262100 read:0 written:25600 blocked:no
exists -
"""
# DRBD 9 names connections after the node in the resource file, and keeps those that have given up.
PEER_LOST_9 = """\
exists resource name:r0 role:Secondary suspended:no may_promote:yes promotion_score:10101
exists connection name:r0 peer-node-id:1 conn-name:n2 connection:Connecting role:Unknown congested:no
exists device name:r0 volume:0 minor:100 disk:UpToDate client:no size:262100 quorum:yes
exists peer-device name:r0 peer-node-id:1 conn-name:n2 volume:0 replication:Off peer-disk:DUnknown out-of-sync:8
exists -
"""


@pytest.mark.parametrize(
    ("output", "primary", "disk", "peer"),
    [
        (
            SYNC_TARGET,
            False,
            "inconsistent",
            ObservedPeer(
                node="n2",
                connection="connected",
                primary=True,
                disk="up-to-date",
                synced_percent=90,
                out_of_sync_bytes=24512 * KIB,
            ),
        ),
        (SPLIT_BRAIN, True, "up-to-date", ObservedPeer(node="n2", connection="off")),
        (PEER_LOST_9, False, "up-to-date", ObservedPeer(node="n2", connection="connecting", out_of_sync_bytes=8192)),
    ],
    ids=["resync", "split brain", "peer lost"],
)
def test_status_describes_resource(output: str, primary: bool, disk: str, peer: ObservedPeer) -> None:
    resources = parse_status(output)
    disks = (ObservedDisk(number=0, size_bytes=262100 * KIB, is_attached=True, is_spare=False),)
    expected = ObservedReplica(vm="r0", primary=primary, disk=disk, disks=disks, peers=(peer,))
    assert describe(SPEC, resources["r0"]) == expected
