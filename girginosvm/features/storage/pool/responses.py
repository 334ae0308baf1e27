"""Answers of the REST API about storage pools and retained disks."""

from typing import Literal

import msgspec

from girginosvm.core.storage.pool_keys import KeyPlace
from girginosvm.features.storage.shared_pool.responses import SharedPoolDetails

FenceState = Literal["", "fencing", "fenced"]


class PoolOnNode(msgspec.Struct, frozen=True, kw_only=True):
    """A storage pool on one node. ``booked_bytes``: provisioned to disks. ``problem_code`` is pool-unavailable if the
    pool is not mounted, or its disk was replaced. ``heard``: false if the figures are only the last known ones.

    ``encryption``: where the host keeps the key of an encrypted pool (tpm or file), or missing if it has none that
    works. While the pool is locked, ``problem_code`` is pool-locked.

    ``fence``: a LUN refuses the writes of the node (fenced), or is about to (fencing), until its next admission.
    """

    node: str
    capacity_bytes: int
    free_bytes: int
    booked_bytes: int
    problem: str
    problem_code: str = ""
    heard: bool = True
    lost_at: str | None = None  # since when the node does not reach a shared pool
    paths: int | None = None  # to a LUN
    paths_up: int | None = None
    encryption: KeyPlace = ""
    fence: FenceState = ""


class Pool(msgspec.Struct, frozen=True, kw_only=True):
    """A storage pool. ``kind``: directory, lvm (a volume group) or lvm-thin (a thin pool). Its sizes are the sums over
    all nodes that have reported; ``nodes`` shows each node.

    ``booked_bytes``: provisioned to disks. ``available_bytes``: what new disks can still get on each node, by name of
    the node. That is less than the free space, because the reserve and the full size of existing disks are subtracted.
    It is 0 on an unreachable node. ``largest_disk_bytes``: the largest of these values, since a disk is on one node.

    The kinds ceph, nfs and lun are ``shared``, and their sizes count once. Only they have ``health`` (ok, warning,
    error, unknown or unclaimed), ``reached_by`` (nodes), ``failover_ms`` (an estimate, if the fence is proved), and
    ``waiting_vms``: guests that have lost the pool, or whose node has, or all if it is full.
    """

    id: str
    name: str
    kind: str
    path: str
    reserve_percent: int
    overcommit_percent: int = 100
    encrypted: bool = False  # on all nodes that have it
    capacity_bytes: int
    free_bytes: int
    booked_bytes: int
    reserved_bytes: int
    problem: str
    nodes: list[PoolOnNode]
    available_bytes: dict[str, int]
    largest_disk_bytes: int
    health: str = ""
    reached_by: tuple[str, ...] = ()
    failover_ms: int | None = None
    waiting_vms: tuple[str, ...] = ()
    shared: SharedPoolDetails | None = None


class Pools(msgspec.Struct, frozen=True):
    """A page of pools."""

    items: list[Pool]
    next: str
    applied_index: int


class DiskAtRisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk in a storage pool. ``kind``: disk, copy (of a replicated disk) or retained."""

    vm: str
    kind: str
    path: str


class AcceptancePreview(msgspec.Struct, frozen=True, kw_only=True):
    """What `storage pool accept` would affect on a node. ``refused``: set if the pool has no problem there."""

    name: str
    node: str
    lost_unless_on_new_disk: list[DiskAtRisk]
    refused: str


class RetainedDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk that was kept when its VM was deleted. ``image``: the image that it is a linked clone of. ``node``: where
    its file is, at ``path``. ``state``: retained, deleting, or snapshot if it holds snapshots of its VM.
    ``problem``: that of its pool on that node, for which a deletion may wait. ``project``: empty if it is not known.
    ``purge_at``: when it is deleted by itself. ``shared``: a VM on any node can get it; ``node`` is then empty."""

    id: str
    path: str
    pool: str
    vm: str
    size_gb: int
    image: str
    node: str
    since: str
    state: str
    problem: str = ""
    project: str = ""
    purge_at: str | None = None
    shared: bool = False


class RetainedDisks(msgspec.Struct, frozen=True):
    """A page of retained disks."""

    items: list[RetainedDisk]
    next: str
    applied_index: int
