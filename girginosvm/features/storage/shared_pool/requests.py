"""The requests of users about shared pools. Each tries the storage before anything is stored."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.storage.shared import SharedPoolState
from girginosvm.features.storage.shared_pool.records import FoundClient
from girginosvm.features.storage.shared_pool.responses import CheckedPool

_Pool = Annotated[NameOrId, field("Storage pool, by name or ID.", resource="pool")]


@action(
    "POST /v1/pools/{pool}/check",
    cli="storage pool check",
    permission="pool.create",
    summary="Test a storage pool on Ceph, NFS or a LUN from every node, including its fence",
    response=CheckedPool,
    examples=("girginosvm storage pool check ceph", "girginosvm storage pool check san --prove-fence"),
)
class CheckPool(AgentRequest, frozen=True, kw_only=True):
    """Two nodes open a scratch disk, and the storage must let only one of them write. No VM is disturbed. If the fence
    fails this test, the pool's VMs have no failover until the test passes. The answer also lists the guests that still
    use a former user of Ceph.

    On a LUN, each node writes on each of its paths, and one node fences another one. In a pool with guests, that fence
    is tried only with `--prove-fence`. The answer is a report on the array.
    """

    pool: _Pool
    prove_fence: Annotated[
        bool, field("On a LUN: fence a node without guests even if others have some. That resets the LUN.")
    ] = False


@action(
    "PATCH /v1/pools/{pool}",
    cli="storage pool set",
    permission="pool.create",
    summary="Change the monitors, user or key of a pool on Ceph, or the fence of a LUN",
    response=dict[str, str],
    examples=(
        "girginosvm storage pool set ceph --ceph-user gvm2 --key-file gvm2.keyring",
        "girginosvm storage pool set san --trust-abort",
    ),
)
class SetPool(AgentRequest, frozen=True, kw_only=True):
    """The new settings are tested from every node first; if the test fails, the pool keeps its old settings. A running
    guest uses the old user and key until it is started again or migrates, so keep them valid until then. `storage pool
    check` lists the guests that have the old user.

    With `--trust-abort`, a fence does not reset the LUN. Use it only if the maker of the array confirms that PREEMPT
    AND ABORT waits for the writes of the fenced host. No test can show that, and otherwise a late write damages a disk.
    """

    pool: _Pool
    ceph_monitors: Annotated[str, field("Monitors of Ceph: a list, or the file ceph.conf.", max_length=65536)] = ""
    ceph_user: Annotated[str, field("User of Ceph, with or without `client.`.", max_length=100)] = ""
    key: Annotated[str, field("Key or keyring of that user.", secret="seal", max_length=65536)] = ""
    trust_abort: Annotated[bool | None, field("On a LUN: fence without a reset of the LUN.")] = None


@action(
    "POST /v1/pools/{pool}/claim",
    cli="storage pool claim",
    permission="pool.create",
    summary="Declare that only this cluster uses a storage pool on Ceph, NFS or a LUN",
    response=dict[str, str],
    destructive=True,
    preview_path="/v1/pools/{pool}",
    examples=("girginosvm storage pool claim ceph",),
)
class ClaimPool(AgentRequest, frozen=True, kw_only=True):
    """After a restore of the center or `cluster recover`, nothing starts, is fenced or is deleted in a shared pool
    until it is claimed. First let each former host join, or switch it off. The claim is refused while a client that the
    cluster does not know has a disk open. On Ceph, the claim fences unknown clients that have only left a lock behind.
    The command cannot detect an idle guest on a host that is cut off from the storage.

    On a LUN, the claim fences all hosts that are not nodes of this cluster, even if their guests run.
    """

    pool: _Pool


@action(
    "POST /v1/disks/retain",
    cli="storage disk retain",
    permission="pool.create",
    summary="Make an orphan in a shared storage pool a retained disk",
    response=dict[str, str],
    positionals=("path",),
    examples=("girginosvm storage disk retain rbd:ceph/ID-0",),
)
class RetainOrphan(AgentRequest, frozen=True, kw_only=True):
    """An orphan is a disk of girginosvm that belongs to no VM; `storage pool show` lists them. Afterwards, attach it
    to a VM, or delete it with `storage disk delete`. The command is refused while a client has the disk open."""

    path: Annotated[str, field("Path of the disk.", min_length=1, max_length=400)]


class PoolTrialAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """What a node has found in one step of a trial. Each step sets only some of the fields."""

    state: SharedPoolState | None = None
    marker: str = ""
    space_problem: str = ""
    address: str = ""
    has_written: bool = False
    took_ms: int = 0
    clients: tuple[FoundClient, ...] = ()
    size_bytes: int | None = None
    guest_users: dict[str, tuple[str, ...]] | None = None  # by the ID of the VM; None if the node cannot tell


@action(
    "GET /v1/shared-pools/trial",
    permission="pool.create",
    summary="Do one step of the test of a shared pool on the connected node",
    response=PoolTrialAnswer,
)
class TryPool(AgentRequest, frozen=True, kw_only=True):
    """Only nodes may send this request; users are refused."""

    step: Annotated[str, field("The step, encrypted with the cluster key.", max_length=7000)]
