"""Commands that take a prepared VM over by hand, and replace the standby node of one on shared pools."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.fields import VmRef, field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.ha.failover.commands import PromoteReplica
from girginosvm.features.ha.failover.failover import stays_online
from girginosvm.features.ha.failover.standby import best_standby
from girginosvm.features.ha.shared_standby.replacement import better_standbys, find_needs, find_silent, find_unfit
from girginosvm.features.ha.shared_standby.service import promote
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.protection.commands import Node, Vm
from girginosvm.features.replication.shared_disks import service as shared_disks
from girginosvm.features.replication.shared_disks.records import has_only_fenced_disks
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx


@action(
    "POST /v1/vms/{vm}/ha/promote",
    cli="ha promote",
    permission="ha.promote",
    summary="Fail a VM over by hand after its node has failed",
    audit="take VM {vm} over from its failed node",
    response=OperationStarted,
    status=202,
    levels=(4,),
    destructive=True,
    preview_path="/v1/vms/{vm}",
    examples=("girginosvm vm recover --failover web01", "girginosvm vm recover --failover web01 --node node4"),
)
class PromoteVm(Command, frozen=True, kw_only=True):
    """MAKE SURE THAT THE FAILED HOST IS OFF, or cut off from the VM's networks. Otherwise two hosts can answer for its
    addresses. On a shared pool the VM has all its writes, and starts when the old host can no longer write there. For a
    VM with replicated disks, this command is the same as `vm recover --from-replica`. A VM that was stopped stays
    off."""

    vm: VmRef
    node: Annotated[
        str,
        field(
            "New node of the VM; empty: its standby node, or else any suitable node.", resource="node", max_length=253
        ),
    ] = ""

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm(tx, self.vm, allow_deleting=False)
        if not fences.can_fail_over(tx, self.vm):
            raise _not_prepared(row.name, is_shared=has_only_fenced_disks(tx, self.vm))
        if protections.has_shared_standby(tx, self.vm):
            if not nodes.unreachable_name(tx, row.node):
                raise stays_online(tx, row)
            return promote(tx, row, self.node)
        if self.node not in ("", protections.standby_node(tx, self.vm, row.node)):
            detail = phrase("VM {name} can start only on the node with the other copy of its disks", name=row.name)
            raise Conflict("replica-elsewhere", detail, hint=f"girginosvm vm recover --failover {row.name}")
        return PromoteReplica(vm=self.vm).apply(tx)


def _not_prepared(name: str, *, is_shared: bool) -> NotFound:
    """Return the error for a VM without a standby node. Its code was released for shared pools, too."""
    if is_shared:
        detail = phrase("VM {name} is in shared storage, but has no standby node for a failover", name=name)
        hint = phrase("to start it on another node, with all its data: girginosvm vm recover {name}", name=name)
        return NotFound("not-replicated", detail, hint=hint)
    detail = phrase("VM {name} is not prepared for a failover", name=name)
    return NotFound("not-replicated", detail, hint=f"girginosvm vm recover {name}")


@action(
    "POST /v1/vms/{vm}/ha/standby",
    permission="ha.report",
    summary="Give a VM on shared pools another standby node",
    audit="replace the standby node of VM {vm}",
    response=dict[str, bool],
    levels=(4,),
)
class ReplaceStandby(Command, frozen=True, kw_only=True):
    """Only the VM's own node sends it. It ends the protection, which a failed node could not begin again."""

    vm: Vm
    node: Node
    silent: Annotated[tuple[Node, ...], field("Nodes that have lately granted it no lease.", max_length=1000)] = ()

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        node, vm = self.node, self.vm
        needs = (
            (find_silent(tx, node, self.silent, vm) or find_unfit(tx, node, vm) or find_needs(tx, node, vm))
            if vm
            else []
        )
        if not needs or not (suitable := better_standbys(tx, needs[0], self.silent)):
            return {"accepted": False}
        row = get_vm(tx, self.vm)
        standby = best_standby(tx, row, suitable)
        pinnings.book(tx, self.vm, standby, pinnings.demand_of(tx, row))
        shared_disks.set_standby(tx, row, standby)
        return {"accepted": True}
