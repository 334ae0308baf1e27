"""Requests for the disks of VMs and the space that they occupy, and their answers."""

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import AgentRequest, ListParameters, action
from girginosvm.core.fields import NameOrId, VmRef, field

DiskKind = Literal["disk", "copy", "snapshot", "retained"]


class DiskUsage(msgspec.Struct, frozen=True, kw_only=True):
    """A disk on one node. ``kind``: `disk` of a VM; `copy` of a replicated disk on another node; `snapshot`, a volume
    that holds snapshots; or `retained`. The last two have no ``vm_id`` and no ``number``.

    ``size_bytes``: what is provisioned. ``used_bytes``: what it occupies in its pool, with the snapshots inside it and
    without the image that it is a linked clone of. It is null if the node or the pool does not answer, or if the disk
    is in no pool."""

    id: str
    kind: DiskKind
    vm: str
    vm_id: str
    project: str
    number: int | None
    node: str
    pool: str
    path: str
    size_bytes: int
    used_bytes: int | None


class DiskUsages(msgspec.Struct, frozen=True):
    """Disks with the space that they occupy."""

    items: list[DiskUsage]


class DiskUsagePage(DiskUsages, frozen=True):
    """A page of disks with the space that they occupy."""

    next: str
    applied_index: int


class NodeDiskUsage(msgspec.Struct, frozen=True):
    """``used_bytes``: the space that each volume in the pools of a node occupies, by its path."""

    used_bytes: dict[str, int]


@action(
    "GET /v1/vm-disks",
    cli="vm disk list --all",
    permission="disk.read",
    summary="List the disks of all VMs with the space that they use",
    response=DiskUsagePage,
    examples=("girginosvm vm disk list --all --filter pool=default --sort -used_bytes --limit 10",),
)
class ListAllVmDisks(ListParameters, AgentRequest, frozen=True, kw_only=True):
    """The list also has the copies of replicated disks, the volumes of snapshots, and retained disks. The nodes measure
    the space for the first page, and the following pages use the same figures."""


@action(
    "GET /v1/vms/{vm}/disks",
    cli="vm disk list",
    permission="disk.read",
    summary="List the disks of a VM with the space that they use",
    response=DiskUsages,
)
class ListVmDisks(AgentRequest, frozen=True, kw_only=True):
    """A replicated disk is listed for each of its nodes. `vm disk list --all` lists the disks of all VMs."""

    vm: VmRef


@action(
    "GET /v1/nodes/{node}/disk-usage",
    permission="disk.read",
    summary="Measure the space that the disks on a node use",
    response=NodeDiskUsage,
)
class ShowNodeDiskUsage(AgentRequest, frozen=True, kw_only=True):
    """The answer leaves out the volumes of a pool that does not respond."""

    node: Annotated[NameOrId, field("Node, by name or ID.", resource="node")]
