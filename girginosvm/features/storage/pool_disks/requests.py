"""The requests about the disks of hosts. Each asks the nodes what their disks hold now."""

from typing import Annotated

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import Name, NameOrId, field
from girginosvm.core.storage.pool_disks import DiskSurvey
from girginosvm.features.storage.pool.commands import DiskChoices
from girginosvm.features.storage.pool_disks.responses import NodeDisks, PoolDiskPlan


@action(
    "GET /v1/node-disks",
    cli="node disks",
    permission="pool.create",
    summary="List the disks of nodes, and say which are empty",
    response=NodeDisks,
    positionals=("node",),
    examples=("girginosvm node list --disks", "girginosvm node list --disks node2"),
)
class ListNodeDisks(AgentRequest, frozen=True, kw_only=True):
    """Empty disks can be given to `storage pool create --empty-disk`. For each other disk or RAID array, the list says
    why it cannot be used. The nodes read their disks now, which wakes disks in standby.
    """

    node: Annotated[str, field("Only this node.", resource="node", max_length=63)] = ""


@action(
    "GET /v1/host/disks",
    permission="pool.create",
    summary="Examine the disks of the connected node",
    response=DiskSurvey,
)
class SurveyDisks(AgentRequest, frozen=True, kw_only=True):
    """Nodes ask each other this for `node list --disks`."""


@action(
    "GET /v1/pool-disks/plan",
    permission="pool.create",
    summary="Show which disks a storage pool would get",
    response=PoolDiskPlan,
)
class PreviewPoolDisks(AgentRequest, frozen=True, kw_only=True):
    """Changes nothing, and fails as the request itself would. `--dry-run` of `storage pool create` and of
    `storage pool extend` shows this."""

    disks: Annotated[str, field("Disks as NODE:DISK, separated by commas.", min_length=1, max_length=8000)]
    name: Annotated[Name, field("Name of the new pool, without `pool`.")] = "new"
    pool: Annotated[str, field("Existing pool, by name or ID.", resource="pool", max_length=63)] = ""
    encrypt: Annotated[bool, field("The new pool is to be encrypted.")] = False


@action(
    "POST /v1/pools/{pool}/disks",
    cli="storage pool extend",
    permission="pool.create",
    summary="Add empty disks to a storage pool",
    response=dict[str, str],
    status=202,
    examples=("girginosvm storage pool extend vms --empty-disk node4:sdb",),
)
class ExtendPool(AgentRequest, frozen=True, kw_only=True):
    """This works for a pool that was created with `--empty-disk`. A node that already has the pool enlarges it while
    its VMs run; any other node creates the pool. A disk cannot be removed from the pool again. The pool's present disks
    are not changed. New disks of an encrypted pool are encrypted, too.
    """

    pool: Annotated[NameOrId, field("Storage pool, by name or ID.", resource="pool")]
    disks: Annotated[DiskChoices, field("", flag="empty-disk", former_flag="disk", min_length=1)]


@action(
    "GET /v1/removed-pools/{name}",
    permission="pool.create",
    summary="Show which disks of a removed storage pool would be released",
    response=PoolDiskPlan,
)
class PreviewDiskRelease(AgentRequest, frozen=True, kw_only=True):
    """Changes nothing, and fails as the request itself would. `storage pool release --dry-run` shows this."""

    name: Annotated[Name, field("Name of the removed pool.")]


@action(
    "POST /v1/removed-pools/{name}/release",
    cli="storage pool release",
    permission="pool.create",
    summary="Make the disks of a removed storage pool empty again",
    response=dict[str, str],
    status=202,
    destructive=True,
    preview_path="/v1/removed-pools/{name}",
    examples=("girginosvm storage pool release vms",),
)
class ReleasePoolDisks(AgentRequest, frozen=True, kw_only=True):
    """This works for a pool that was created with `--empty-disk`. Each reachable node deletes the pool's volume group.
    A node refuses that while the volume group has a logical volume besides the thin pool. The data is not securely
    erased. The disks of an encrypted pool are released when it is deleted; use this if that has failed.
    """

    name: Annotated[Name, field("Name of the removed pool.")]
