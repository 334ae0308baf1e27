"""The command that recovers one VM. The one for a whole node is a batch."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import VmRef, field
from girginosvm.features.backup.recovery.records import RecoveryRequest
from girginosvm.features.backup.recovery.responses import RecoveryStarted
from girginosvm.features.backup.recovery.service import start_recovery
from girginosvm.features.backup.vm_restore.commands import TargetPool
from girginosvm.state.tx import Tx

Backup = Annotated[
    str,
    field(
        "ID of the backup, or its first characters; empty: the newest usable.",
        flag="from-backup",
        former_flag="backup",
        resource="vm-backup",
        max_length=63,
    ),
]
FailedNode = Annotated[str, field("The node whose host is down.", resource="node", min_length=1, max_length=253)]
Target = Annotated[
    str,
    field(
        "Node to restore on; empty: the cluster chooses one.",
        flag="node",
        former_flag="target",
        resource="node",
        max_length=253,
    ),
]
Live = Annotated[bool, field("Start at once where that is possible, and read from the backup until all data is there.")]
Avoided = Annotated[
    tuple[Annotated[str, msgspec.Meta(min_length=1, max_length=63)], ...],
    field(
        "Use this destination only if no other destination has a backup. Destinations that do not "
        "answer are treated in the same way.",
        resource="destination",
        flag="avoid-destination",
        max_length=100,
    ),
]


@action(
    "POST /v1/vms/{vm}/recover",
    cli="vm recover",
    permission="restore.vms",
    summary="Bring a VM whose host is down back on another node",
    audit="recover VM {vm} from its failed node",
    response=RecoveryStarted,
    status=202,
    levels=(4,),
    destructive=True,
    preview_path="/v1/vms/{vm}/recover",
    examples=(
        "girginosvm vm recover web01 --dry-run",
        "girginosvm vm recover web01 --from-backup 5d0c9a1e --node node2",
    ),
)
class RecoverVm(Command, frozen=True, kw_only=True):
    """MAKE SURE THAT THE FAILED HOST IS OFF. Otherwise the VM and its addresses are on two hosts. A replicated VM
    starts from the other copy of its disks. Any other VM is restored from its newest usable backup, and keeps its ID,
    its name, its addresses and its settings. Its old disks are retained on the failed node. A VM that was stopped stays
    off. If the restore fails before the VM has run, the VM is back on its old node with its old disks. A VM in a shared
    pool needs no backup: it starts with all its writes, once the old host can no longer write there."""

    vm: VmRef
    backup: Backup = ""
    node: Target = ""
    pool: TargetPool = ""
    live: Live = True
    avoided: Avoided = ()

    def apply(self, tx: Tx) -> RecoveryStarted:
        request = RecoveryRequest(
            backup=self.backup, node=self.node, pool=self.pool, live=self.live, avoided=self.avoided
        )
        return start_recovery(tx, self.vm, request)
