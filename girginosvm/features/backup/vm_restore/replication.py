"""Replicates the disks of a VM again after a restore in place."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Problem, Unavailable
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.shared import activity
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_DUE: Final = f"""SELECT vm.id FROM restore_replication r JOIN vm ON vm.id = r.vm JOIN vm_found f ON f.vm = vm.id
  WHERE vm.node = ? AND vm.doomed = '' AND f.generation >= vm.generation
  AND NOT EXISTS (SELECT 1 FROM replica WHERE replica.vm = vm.id AND removing)
  AND NOT {activity.has_work("vm.id", *activity.CHANGES, activity.RUNNING_BACKUP)} ORDER BY vm.id"""


def due_vms(db: Database, node: str) -> list[str]:
    """Return the restored VMs of a node whose old copies have left DRBD, and that have no other work."""
    return db.column(_DUE, (node,))


@action(
    "POST /v1/vms/{vm}/restore/replicate",
    permission="ha.report",
    summary="Replicate the disks of a VM again after its restore",
    audit="replicate the restored disks of VM {vm}",
    response=dict[str, bool],
    levels=(3,),
)
class ReplicateRestoredVm(Command, frozen=True, kw_only=True):
    """Sent by the VM's node. The former standby node is preferred. If no node fits, an event has the reason."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    secret: Annotated[str, field("Both nodes prove to each other that they know it.", max_length=400, secret="seal")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        if self.vm not in due_vms(tx, self.node):
            return {"started": False}
        standby = tx.value("SELECT standby FROM restore_replication WHERE vm = ?", (self.vm,))
        tx.execute("DELETE FROM restore_replication WHERE vm = ?", (self.vm,))
        return {"started": not replicas.replica_nodes(tx, self.vm) and self._replicate(tx, standby)}

    def _replicate(self, tx: Tx, standby: str) -> bool:
        problems = []
        for target, failover_only in ((standby, False), (standby, True), ("", False), ("", True)):
            try:
                with tx.savepoint():
                    CreateReplicas(vm=self.vm, target=target, secret=self.secret, failover_only=failover_only).apply(tx)
            except Unavailable:  # the node sends this again
                raise
            except Problem as problem:
                problems.append(problem)
            else:
                return True
        reason = phrase("{reason}", reason=problems[-1].cause)
        text = event_text("vm.restore-unreplicated", name=get_vm(tx, self.vm).name, why=[reason])
        tx.event("vm.restore-unreplicated", "vm", self.vm, text)
        return False
