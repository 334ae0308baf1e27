"""The log entry that makes a VM as protected as its setting says, and the hook that lets users go first."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Problem
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.failover.commands import CreateReplicas, UnprepareVm
from girginosvm.features.ha.reprotection.open_wishes import OpenWish, due_wishes
from girginosvm.features.replication.protection import wishes
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.migration.reports import cancel_first_copy
from girginosvm.features.vm.pause.commands import HibernateVm, PauseVm, ResumeVm
from girginosvm.features.vm.pause.records import find_pause
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@action(
    "POST /v1/vms/{vm}/ha/fulfil",
    permission="ha.report",
    summary="Begin or end the protection of a VM, as its setting says",
    audit="apply the setting for the protection of VM {vm}",
    response=dict[str, bool],
    levels=(5,),
)
class FulfilProtection(Command, frozen=True, kw_only=True):
    """Sent by the VM's node. It runs `ha protect` or `ha unprotect` with all their checks, and stores a refusal."""

    vm: Annotated[str, field("ID of the VM.", min_length=1, max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    secret: Annotated[str, field("Both nodes prove to each other that they know it.", max_length=400, secret="seal")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        due = due_wishes(tx, self.node, tx.log_time_ms, self.vm)
        if not due:
            return {"accepted": False}
        before = wishes.find_wish(tx, self.vm)
        try:
            self._run(tx, due[0])
        except Problem as problem:
            _record_refusal(tx, due[0], problem)
            return {"accepted": False}
        if before and before.is_wanted:
            wishes.record_attempt(tx, before)
        return {"accepted": True}

    def _run(self, tx: Tx, wish: OpenWish) -> None:
        command = CreateReplicas(vm=self.vm, secret=self.secret) if wish.is_wanted else UnprepareVm(vm=self.vm)
        with tx.savepoint(), tx.as_version(2 if wish.is_wanted else 1):
            tx.check_request(command)
            if not wish.is_wanted:
                tx.event("vm.protection-ends", "vm", self.vm, event_text("vm.protection-ends", name=wish.name))
            command.apply(tx)
            tx.check_changes(command)


def _record_refusal(tx: Tx, wish: OpenWish, problem: Problem) -> None:
    """Store the reason for `vm show` and `ha status`. Only the first refusal is an event."""
    reason = phrase("{reason}", reason=problem.cause) if isinstance(problem.cause, str) else problem.cause
    wishes.record_obstacle(tx, wish.vm, problem.code, reason)
    if not wish.code:
        kind = "vm.protection-waits" if wish.is_wanted else "vm.protection-stays"
        tx.event(kind, "vm", wish.vm, event_text(kind, name=wish.name, why=[reason]))


@since(level=5)
def give_way(tx: Tx, command: Command) -> None:
    """End a copy that the cluster has begun by itself, if this command would be refused because of the copy.

    The copy begins again afterwards, if the VM is still to be protected.
    """
    match command:
        case StopVm() | RebootVm() | DestroyVm() | UnprepareVm() | ChangeVm(protect=False):
            vm = command.vm
        case PauseVm() | HibernateVm():
            vm = command.vm
        case StartVm() | ResumeVm() if find_pause(tx, command.vm):
            vm = command.vm
        case StartVm() if tx.one("SELECT 1 FROM vm WHERE id = ? AND power = 'off'", (command.vm,)):
            vm = command.vm
        case _:
            return
    if (wish := wishes.find_wish(tx, vm)) and wish.copy_index:
        cancel_first_copy(tx, vm, wish.copy_index)
