"""Commands for many VMs. Each is made from the command for one VM, and has its options and its permission."""

from typing import Annotated, Any, ClassVar, Final, get_type_hints

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, Problem, field_error
from girginosvm.core.fields import field, field_metadata
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.state.tx import Tx

MAX_VMS: Final = 1000
MAX_MIGRATIONS: Final = 100  # each is placed among all nodes, and no other entry is applied meanwhile
_LEVEL: Final = 2


class BatchStarted(msgspec.Struct, frozen=True, omit_defaults=True):
    """``operation`` ends when all VMs are done, and fails if one has failed. ``refused``: the number of VMs for which
    the request was refused at once. `operation show --results` has the result for each VM. ``warned_vms`` start against
    a hard placement rule; ``warnings`` and ``warnings_said`` have an item for each of them."""

    operation: str
    accepted: int
    refused: int
    warned_vms: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    warnings_said: tuple[Message, ...] = ()


class BatchCommand(Command, frozen=True, kw_only=True):
    """Base class of the commands for many VMs.

    ``single`` is the command for one VM, and ``kind`` is the kind of that command's operation.
    """

    single: ClassVar[Any]
    kind: ClassVar[str]

    vms: Annotated[
        tuple[Annotated[str, msgspec.Meta(min_length=1, max_length=127)], ...],
        field("VMs, by name, project/name or ID.", resource="vm", min_length=1, max_length=MAX_VMS),
    ]

    def for_vm(self, vm: str) -> Any:
        """Return the command for one of the VMs, with the options of the batch."""
        return self.single(vm=vm, **{name: getattr(self, name) for name in self.__struct_fields__ if name != "vms"})

    def validate(self) -> None:
        if self.single is MigrateVm and len(self.vms) > MAX_MIGRATIONS:
            detail = phrase(
                "at most {max_migrations} VMs can be migrated in one batch, not {count}",
                max_migrations=MAX_MIGRATIONS,
                count=len(self.vms),
            )
            raise Invalid("body-invalid", detail, errors=(field_error("/vms", detail),))
        self.for_vm(self.vms[0]).validate()

    def apply(self, tx: Tx) -> BatchStarted:
        vms = tuple(dict.fromkeys(self.vms))
        subject, name = tx.new_id(), f"{len(vms)} VM{'s' * (len(vms) > 1)}"
        batch = operations.start(
            tx, kind=self.kind, resource="batch", subject_id=subject, name=name, node="", generation=1
        )
        accepted = [started for number, vm in enumerate(vms) if (started := self._start(tx, batch, number, vm))]
        if not accepted:
            problem = f"{len(vms)} of {len(vms)} VMs failed"
            operations.finish(tx, subject, 1, code="batch-failed", problem=problem)
        said = {each.vm: warning for each in accepted for warning in getattr(each, "warnings_said", ())}
        texts = tuple(warning.text for warning in said.values())
        return BatchStarted(batch, len(accepted), len(vms) - len(accepted), tuple(said), texts, tuple(said.values()))

    def _start(self, tx: Tx, batch: str, number: int, vm: str) -> OperationStarted | None:
        """Apply the command to one VM, record the result, and return the answer if it was accepted.

        A refused command changes nothing of its VM.
        """
        found = tx.one("SELECT name FROM vm WHERE id = ?", (vm,))
        row = {"batch": batch, "n": number, "vm": vm, "name": found["name"] if found else vm}
        row |= dict.fromkeys(("operation", "node", "problem_code", "problem", "refusal"), "")
        try:
            with tx.savepoint(), tx.as_version(tx.version + _versions_before_batches(self.single)):
                tx.check_request(self.for_vm(vm))
                started = self.for_vm(vm).apply(tx)
                tx.check_changes(self)
        except Problem as problem:
            row |= {"state": "failed", "problem_code": problem.code, "problem": problem.detail}
            row |= {
                "refusal": msgspec.json.encode(problem.stored_body(tx.level)).decode(),
                "finished_at_ms": tx.log_time_ms,
            }
        else:
            row |= {"state": "running", "operation": started.operation, "node": started.node}
        tx.insert("batch_result", **row)
        return started if row["state"] == "running" else None


def _versions_before_batches(single: type[Command]) -> int:
    """Return how many versions of a command are older than the first version of its batch."""
    return single.action.levels.index(_LEVEL)


def _for_many(route: str, name: str, single: type[Command], kind: str, summary: str) -> type[BatchCommand]:
    hints, older = get_type_hints(single, include_extras=True), _versions_before_batches(single)
    for option, metadata in field_metadata(single).items():
        if "since" in metadata:
            hints[option] = Annotated[hints[option], msgspec.Meta(extra={"since": metadata["since"] - older})]
    options = [
        (info.name, hints[info.name], info.default) for info in msgspec.structs.fields(single) if info.name != "vm"
    ]
    description = f"As `{single.action.cli}`. If it is refused or fails for one VM, the others continue."
    namespace = {"single": single, "kind": kind, "__doc__": description}
    command: Any = msgspec.defstruct(
        name, options, bases=(BatchCommand,), module=__name__, namespace=namespace, frozen=True, kw_only=True
    )
    action(
        route,
        permission=single.action.permission,
        summary=summary,
        audit=summary[0].lower() + summary[1:],
        response=BatchStarted,
        status=202,
        levels=single.action.levels[older:],
        destructive=single.action.destructive,
    )(command)
    return command  # type: ignore[no-any-return]


StartVms: Final = _for_many("POST /v1/batches/start", "StartVms", StartVm, "vm.start", "Start several VMs")
StopVms: Final = _for_many("POST /v1/batches/stop", "StopVms", StopVm, "vm.stop", "Shut down several VMs")
RebootVms: Final = _for_many("POST /v1/batches/reboot", "RebootVms", RebootVm, "vm.reboot", "Reboot several VMs")
DeleteVms: Final = _for_many("POST /v1/batches/delete", "DeleteVms", DestroyVm, "vm.destroy", "Delete several VMs")
MigrateVms: Final = _for_many("POST /v1/batches/migrate", "MigrateVms", MigrateVm, "vm.migrate", "Move several VMs")
SnapshotVms: Final = _for_many(
    "POST /v1/batches/snapshot", "SnapshotVms", CreateSnapshot, "vm.snapshot", "Create snapshots of several VMs"
)
COMMANDS: Final = (StartVms, StopVms, RebootVms, DeleteVms, MigrateVms, SnapshotVms)
