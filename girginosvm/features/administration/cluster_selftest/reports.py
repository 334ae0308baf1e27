"""Commands with which the nodes carry the acceptance test out."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster_selftest import progress, records
from girginosvm.features.administration.cluster_selftest.records import OwnObject, Run, Step
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.vm_restore.request import RestoreRequest
from girginosvm.features.backup.vm_restore.service import start_restore
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.state.tx import Tx

# Less than users can choose, because each move, replication and backup of a logical volume reads all of it.
_DISK_BYTES: Final = 64 * MIB
_Id = Annotated[str, field("An ID.", max_length=64)]
_Run = Annotated[str, field("ID of the run.", max_length=64)]
_Node = Annotated[str, field("ID of the reporting node.", max_length=64)]
_Target = Annotated[str, field("ID of the node for the VM.", max_length=64)]


def _require_part(tx: Tx, run: str, node: str) -> Run:
    """Refuse a command that arrives after the part of its node has ended: nobody would delete what it creates."""
    nodes.require_own_node(tx, node)
    row = records.last_run(tx)
    if row is None or not records.has_part(tx, run, node):
        raise Conflict("overtaken", phrase("this node's part of the acceptance test has ended"))
    tx.execute("UPDATE selftest_part SET heard_ms = ? WHERE node = ?", (tx.log_time_ms, node))
    return row


@action(
    "POST /v1/selftest/cluster/vms",
    permission="selftest.report",
    summary="Create a VM of the acceptance test",
    audit="create a VM of the acceptance test",
    response=OperationStarted,
    status=202,
    levels=(4,),
)
class CreateSelftestVm(Command, frozen=True, kw_only=True):
    """It is `vm create`, and records in the same log entry that the VM belongs to the test."""

    run: _Run
    node: _Node
    target: _Target
    pool: _Id
    network: _Id
    uefi: Annotated[bool, field("Give it UEFI and a TPM.")] = False
    destination: Annotated[str, field("ID of the destination for its backup, if it gets one.", max_length=64)] = ""

    def apply(self, tx: Tx) -> OperationStarted:
        setup = _require_part(tx, self.run, self.node).setup
        name = f"{setup.project}-{tx.index}"
        command = CreateVm(
            name=name,
            image=setup.image,
            memory_mb=256 if self.uefi else 64,
            network=self.network,
            firewall="open",
            pool=self.pool,
            firmware="uefi" if self.uefi else "bios",
            tpm=self.uefi,
            project=setup.project,
            node=self.target,
        )
        with tx.as_version(3):
            started = command.apply(tx)
        rows.resize_disk(tx, started.vm, 0, _DISK_BYTES)
        records.store_object(tx, OwnObject(id=started.vm, kind="vm", run=self.run, name=name))
        if self.destination:
            place = f"{name} ({get_destination(tx, self.destination).name})"
            repository = {"node": self.target, "destination": self.destination}
            records.store_object(
                tx, OwnObject(id=started.vm, kind="repository", run=self.run, name=place, **repository)
            )
        return started


@action(
    "POST /v1/selftest/cluster/restores",
    permission="selftest.report",
    summary="Restore a backup of the acceptance test",
    audit="restore a backup of the acceptance test",
    response=OperationStarted,
    status=202,
    levels=(4,),
)
class RestoreSelftestBackup(Command, frozen=True, kw_only=True):
    """It is `vm backup restore`, and records in the same log entry that the new VM belongs to the test."""

    run: _Run
    node: _Node
    target: _Target
    backup: _Id

    def apply(self, tx: Tx) -> OperationStarted:
        name = f"{_require_part(tx, self.run, self.node).setup.project}-{tx.index}"
        started = start_restore(tx, RestoreRequest(backup=self.backup, name=name, node=self.target, start=True))
        if not records.is_own_vm(tx, started.vm):  # a VM that was deleted gets its ID back
            records.store_object(tx, OwnObject(id=started.vm, kind="vm", run=self.run, name=name))
        return OperationStarted(started.vm, started.operation, started.node)


@action(
    "POST /v1/selftest/cluster/steps",
    permission="selftest.report",
    summary="Report a step of the acceptance test",
    audit="report a step of the acceptance test",
    response=dict[str, str],
    levels=(4,),
)
class ReportSelftestStep(Command, frozen=True, kw_only=True):
    """Sent when the step begins, and when it has ended."""

    run: _Run
    node: _Node
    number: Annotated[int, field("Its position among the steps of the node.", ge=0, le=100_000)]
    step: Annotated[Step, field("What is tried, and its result.")]

    def apply(self, tx: Tx) -> dict[str, str]:
        _require_part(tx, self.run, self.node)
        is_known = tx.one(
            "SELECT 1 FROM selftest_step WHERE run = ? AND node = ? AND n = ?", (self.run, self.node, self.number)
        )
        if not (is_known and self.step.state == "running"):  # a late report must not replace the result
            records.store_step(tx, self.run, self.node, self.number, self.step)
        return {"run": self.run}


@action(
    "POST /v1/selftest/cluster/parts",
    permission="selftest.report",
    summary="Report that a node has ended its part of the acceptance test",
    audit="end a part of the acceptance test",
    response=dict[str, str],
    levels=(4,),
)
class EndSelftestPart(Command, frozen=True, kw_only=True):
    """A node does not continue its part after a restart."""

    run: _Run
    node: _Node
    is_interrupted: Annotated[bool, field("It has not done all its steps.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        run = _require_part(tx, self.run, self.node)
        if self.is_interrupted:
            says = phrase("the node was interrupted, as by a restart of its service")
            advice = phrase("girginosvm node log shows why; then run the test again")
            progress.break_off(tx, run, self.node, "failed", says, advice)
        else:
            progress.end_part(tx, run, self.node)
        return {"run": self.run}


@action(
    "POST /v1/selftest/cluster/repositories",
    permission="selftest.report",
    summary="Report that a repository of the acceptance test was deleted",
    audit="forget a repository of the acceptance test",
    response=dict[str, str],
    levels=(4,),
)
class ForgetSelftestRepository(Command, frozen=True, kw_only=True):
    """Sent when the destination has no file of the VM any more."""

    id: Annotated[str, field("ID of its VM.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, str]:
        tx.execute("DELETE FROM selftest_object WHERE id = ? AND kind = 'repository'", (self.id,))
        return {"id": self.id}


@action(
    "POST /v1/selftest/cluster/advance",
    permission="selftest.report",
    summary="Let the acceptance test go on without lost nodes, or end it",
    audit="advance the acceptance test",
    response=dict[str, str],
    levels=(4,),
)
class AdvanceClusterSelftest(Command, frozen=True, kw_only=True):
    """The rows decide what happens, so any node may send it."""

    def apply(self, tx: Tx) -> dict[str, str]:
        progress.advance(tx)
        return {}
