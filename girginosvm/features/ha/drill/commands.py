"""Commands that begin drills, and with which nodes carry them on."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import VmRef, field
from girginosvm.core.texts.messages import Message
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.ha.drill import proof_service as proofs
from girginosvm.features.ha.drill.plan import due_comparison, is_obsolete, may_move
from girginosvm.features.ha.drill.proof_records import Result, find_run
from girginosvm.features.vm.migration.evacuation import return_later
from girginosvm.features.vm.migration.planning.companions import companions_of
from girginosvm.features.vm.migration.start import start_migration
from girginosvm.features.vm.schedule.attached_actions import Depth
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

_Vm = Annotated[str, field("ID of the VM.", max_length=64)]
_Node = Annotated[str, field("ID of the reporting node.", max_length=64)]
_Drill = Annotated[int, field("Index of the log entry that has begun the drill.", ge=0, le=2**63 - 1)]


@action(
    "POST /v1/vms/{vm}/drills",
    cli="ha test",
    permission="ha.change",
    summary="Run a failover drill of a VM now, and record its result",
    audit="run a drill of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(3,),
    examples=("girginosvm ha drill --run web01 --depth boot",),
)
class StartDrill(Command, frozen=True, kw_only=True):
    """`check` tests the conditions of a failover. `boot` starts a snapshot of the standby node's copy without network,
    and waits for its guest agent. `switch` migrates the VM to the standby node and back. `compare` reads both copies.
    The VM keeps running. `ha status` shows the results, and `vm schedule create --action drill` repeats a drill.

    On Ceph and NFS, `boot` starts an instant copy of the disks, and there is nothing to compare. A VM on a LUN
    has only `check` and `switch`."""

    vm: VmRef
    depth: Annotated[Depth, field("What the drill does.")] = "check"

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm(tx, self.vm, allow_deleting=False)
        return OperationStarted(row.id, proofs.begin_drill(tx, row, self.depth), row.node)


@action(
    "POST /v1/vms/{vm}/drills/monthly",
    permission="ha.report",
    summary="Begin the monthly comparison of the copies of a VM",
    audit="compare the copies of VM {vm}",
    response=dict[str, bool],
    levels=(3,),
)
class BeginComparison(Command, frozen=True, kw_only=True):
    """Sent by the VM's node when the comparison is due."""

    vm: _Vm
    node: _Node

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        if due_comparison(tx, self.node) != self.vm:
            return {"accepted": False}
        proofs.begin_drill(tx, get_vm(tx, self.vm), "compare")
        return {"accepted": True}


@action(
    "POST /v1/vms/{vm}/drills/move",
    permission="ha.report",
    summary="Migrate a VM to its standby node for a drill",
    audit="move VM {vm} for a drill",
    response=dict[str, bool],
    levels=(3,),
)
class MoveForDrill(Command, frozen=True, kw_only=True):
    """Sent by the VM's node. The VM returns as it does after maintenance, even if the drill ends first."""

    vm: _Vm
    node: _Node
    drill: _Drill

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        run = find_run(tx, self.vm, self.drill)
        if run is None or run.home != self.node or not may_move(tx, run):
            return {"accepted": False}
        companions = companions_of(tx, get_vm(tx, self.vm))
        start_migration(tx, self.vm, target=run.standby)
        for vm in (self.vm, *(other.id for other in companions)):
            return_later(tx, vm, run.home)
        proofs.record_move(tx, run)
        return {"accepted": True}


@action(
    "POST /v1/vms/{vm}/drills/report",
    permission="ha.report",
    summary="Report the end of a drill",
    audit="report a drill of VM {vm}",
    response=dict[str, bool],
    levels=(3,),
)
class ReportDrill(Command, frozen=True, kw_only=True):
    """Sent by the VM's node or its standby node. A drill whose VM has changed meanwhile has no result."""

    vm: _Vm
    node: _Node
    drill: _Drill
    result: Annotated[Result, field("How it has ended.")]
    reason: Annotated[Message | None, field("Why it has not passed.")] = None

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        run = find_run(tx, self.vm, self.drill)
        if run is None or self.node not in (run.standby, get_vm(tx, self.vm).node):
            return {"accepted": False}
        proofs.end_drill(tx, run, "skipped" if is_obsolete(tx, run) else self.result, self.reason)
        return {"accepted": True}
