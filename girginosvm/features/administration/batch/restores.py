"""Restores all VMs that are missing, or that a destination has, as one batch."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, Query, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, Problem, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.administration.batch.commands import BatchStarted
from girginosvm.features.backup.cluster_restore.lines import Lines, OtherLines
from girginosvm.features.backup.recovery.plan import for_batch
from girginosvm.features.backup.recovery.records import RecoveryRequest
from girginosvm.features.backup.recovery.responses import RecoveryStarted
from girginosvm.features.backup.recovery.service import start_recovery
from girginosvm.features.backup.second_site import absent_vms, existing_vms
from girginosvm.features.backup.second_site.absent_vms import LeftOut, Networks, Pools
from girginosvm.features.backup.second_site.left_out import to_ids
from girginosvm.features.backup.second_site.order import RestoreOrder, Step
from girginosvm.features.backup.second_site.records import Mapping, find_site
from girginosvm.features.backup.second_site.restore_plan import Action, Plan, PlannedVm, plan_restores
from girginosvm.features.backup.vm_restore.commands import DESPITE_DISKS
from girginosvm.features.backup.vm_restore.from_disks import ReturnPlan
from girginosvm.features.backup.vm_restore.new_vm_plan import NewVmPlan
from girginosvm.features.backup.vm_restore.request import Remark, as_remarks
from girginosvm.features.backup.vm_summary.restores import summary_of_restore
from girginosvm.features.cluster.chore.runner import Chore, Findings, LookAgain
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.network.network.leases import former
from girginosvm.features.shared.timestamps import parse_time_ms, rfc3339
from girginosvm.features.shared.vm_summary import VmSummary
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

VMS_IN_AN_ENTRY: Final = 10  # each is placed among all nodes, and no other entry is applied meanwhile
_NAMED_IN_AN_ERROR: Final = 5
Source = Annotated[
    str,
    field(
        "Restore the VMs of the cluster that backs up to this destination; empty: this cluster's lost VMs.",
        resource="destination",
        max_length=63,
    ),
]
_REPLACE_HELP: Final = "Replace VMs that exist here if their cluster has newer backups. Their disks are retained."
Before = Annotated[str, field("Take only backups from before this time, such as 2026-05-18T03:00:00Z.", max_length=40)]


class RecoveryOrder(msgspec.Struct, frozen=True, kw_only=True, tag="recover"):
    """The same for a batch that recovers the VMs of a node."""

    failed_node: str
    request: RecoveryRequest

    def begin(self, tx: Tx, vm: str) -> RecoveryStarted:
        """Begin the recovery of one VM. Nobody has vouched for another node that it may be on by now."""
        if (row := get_vm(tx, vm)).node != self.failed_node:
            raise Conflict("overtaken", phrase("VM {name} is on another node already", name=row.name))
        return start_recovery(tx, vm, for_batch(tx, vm, self.request))


def _parse_before(text: str) -> int:
    """Return the time in milliseconds, or 0 for an empty text. Without a zone it is UTC."""
    try:
        return max(1, parse_time_ms(text)) if text else 0
    except ValueError as error:
        detail = phrase("{value} is not a valid time; example: 2026-05-18T03:00:00Z", value=repr(text))
        raise Invalid("body-invalid", detail, errors=(field_error("/before", detail),)) from error


def _to_order(db: Reader | Tx, request: RestoreVms | PreviewRestores) -> RestoreOrder:
    """Return the options of a request on top of those that a second site has stored."""
    site = find_site(db, request.destination)
    stored = site.settings if site else Mapping()
    networks, pools, left_out = (_as_tuple(value) for value in (request.networks, request.pools, request.left_out))
    left_out = absent_vms.parse_names(left_out)
    absent_vms.require_known(db, request.destination, left_out)
    with_deleted = stored.with_deleted if request.with_deleted is None else request.with_deleted
    return RestoreOrder(
        destination=request.destination,
        networks=stored.networks | absent_vms.parse_pairs("/networks", networks),
        pools=stored.pools | absent_vms.parse_pairs("/pools", pools),
        left_out=(*stored.left_out, *to_ids(db, request.destination, left_out)),
        other_lines=request.other_lines or stored.other_lines,
        with_deleted=with_deleted or msgspec.UNSET,
        before_ms=_parse_before(request.before),
        despite_disks=request.despite_disks or msgspec.UNSET,
    )


def _as_tuple(value: str | tuple[str, ...] | None) -> tuple[str, ...]:
    return tuple(value.split(",")) if isinstance(value, str) else value or ()


def _plan(db: Reader | Tx, order: RestoreOrder, request: RestoreVms | PreviewRestores) -> Plan:
    """Raises NotFound if there is no VM to restore, or if a VM that the user has named would be left out."""
    only = absent_vms.parse_names(_as_tuple(request.only))
    absent_vms.require_known(db, order.destination, only, "/only")
    plan = plan_restores(db, order, only, may_replace=request.replace)
    if plan.wanted:
        if plan.refusal:
            raise plan.refusal
        return plan
    if present := [each for each in plan.vms if each.action == "present"][:_NAMED_IN_AN_ERROR]:
        why = clauses(phrase("{name}: {reason}", name=each.vm.name, reason=each.remarks[0]) for each in present)
        detail = phrase("there is no VM to restore: {reason}", reason=why)
        listing = "girginosvm backup site status" if find_site(db, order.destination) else "girginosvm vm list"
        raise NotFound("vm-backup-missing", detail, hint=listing)
    if deleted := [each.vm.name for each in plan.vms if each.action == "deleted"]:
        why = phrase("all missing VMs were deleted or are excluded, such as {name}", name=deleted[0])
        detail = phrase("there is no VM to restore: {reason}", reason=why)
        hint = phrase("if a VM was deleted by mistake, add --with-deleted --vm NAME")
        raise NotFound("vm-backup-missing", detail, hint=hint)
    raise absent_vms.nothing_to_restore(db, order.destination)


@action(
    "POST /v1/batches/restore",
    cli="vm backup restore-all",
    permission="restore.vms",
    summary="Restore all VMs that were lost, or that a destination has",
    audit="restore all VMs",
    response=BatchStarted,
    status=202,
    levels=(4, 5),
    destructive=True,
    preview_path="/v1/batches/restore/preview",
    examples=(
        "girginosvm vm backup restore --all --dry-run",
        "girginosvm vm backup restore --all --map-pool fast=default --map-network public=lan",
        "girginosvm vm backup restore --all --destination s3-prod --start",
        "girginosvm vm backup restore --all --destination s3-prod --with-deleted --vm web01",
    ),
)
class RestoreVms(Command, frozen=True, kw_only=True):
    """A VM whose disks are still in a shared pool gets them back and loses no data. Every other VM is restored
    from its newest intact backup at any destination. Each VM keeps its ID, its name, its settings and, where they are
    free, its addresses. Deleted VMs are left out. If two VMs had the same name or address, the VM with the newer backup
    gets it. All nodes work at once. If one VM fails, the others continue, and the command can be repeated. A second
    site adds its stored networks and pools. Make sure that the originals are off, or the VMs run twice."""

    destination: Source = ""
    networks: Networks = None
    pools: Pools = None
    left_out: LeftOut = None
    other_lines: Annotated[OtherLines | None, field(absent_vms.OTHER_LINES_HELP)] = None
    before: Before = ""
    start: Annotated[bool, field("Start each VM that was on at the time of its backup.")] = False
    only: absent_vms.Only = None
    despite_disks: Annotated[bool, field(DESPITE_DISKS, since=2)] = False
    with_deleted: Annotated[bool | None, field(absent_vms.WITH_DELETED_HELP, since=2)] = None
    replace: Annotated[bool, field(_REPLACE_HELP, since=2)] = False

    def apply(self, tx: Tx) -> BatchStarted:
        order = msgspec.structs.replace(_to_order(tx, self), start=self.start)
        given = Mapping(
            networks=absent_vms.parse_pairs("/networks", self.networks or ()),
            pools=absent_vms.parse_pairs("/pools", self.pools or ()),
        )
        absent_vms.require_targets(tx, given)  # a stored name that is gone concerns only the VMs that need it
        plan = _plan(tx, order, self)
        wanted = plan.wanted
        text = event_text("cluster.restore-all-asked", count=len(wanted))
        tx.event("cluster.restore-all-asked", "cluster", "", text)
        for network, address in plan.addresses:
            former.hold_back(tx, network, address)
        return start_batch(tx, self, {each.vm.id: each.name for each in wanted}, order, wanted)


def start_batch(
    tx: Tx, command: Command, vms: dict[str, str], order: RestoreOrder | RecoveryOrder, plan: Sequence[PlannedVm] = ()
) -> BatchStarted:
    """Start a batch for these VMs, which are names by ID, and begin with the first of them."""
    name = f"{len(vms)} VM{'s' * (len(vms) > 1)}"
    batch = operations.start(
        tx, kind="vm.restore", resource="batch", subject_id=tx.new_id(), name=name, node="", generation=1
    )
    empty = dict.fromkeys(("operation", "node", "problem_code", "problem", "refusal"), "")
    for number, vm in enumerate(vms):
        tx.insert("batch_result", batch=batch, n=number, vm=vm, name=vms[vm], state="running", **empty)
    tx.insert("batch_restore", batch=batch, position=0, options=msgspec.json.encode(order, order="sorted").decode())
    refused = _store_plan(tx, batch, plan) + _continue(tx, command, batch)
    return BatchStarted(batch, len(vms) - refused, refused)


@since(level=5, before=lambda *_: 0)
def _store_plan(tx: Tx, batch: str, plan: Sequence[PlannedVm]) -> int:
    """Store the step of each VM, and delete the VMs that it displaces. Returns the number of refused VMs."""
    refused = 0
    for number, planned in enumerate(plan):
        try:
            if planned.refusal:
                raise planned.refusal
            with tx.savepoint():
                for vm in planned.step.displaces if planned.step else ():
                    existing_vms.delete(tx, vm)
        except Problem as problem:
            _refuse(tx, (batch, number), problem)
            refused += 1
        else:
            tx.insert("batch_step", batch=batch, n=number, step=msgspec.json.encode(planned.step).decode())
    return refused


def _find_step(db: Database, batch: str, number: int) -> Step | None:
    text = db.value("SELECT step FROM batch_step WHERE batch = ? AND n = ?", (batch, number))
    return msgspec.json.decode(text, type=Step) if text else None


def _waits(db: Database, batch: str, number: int) -> bool:
    """Return whether a VM of a batch has to wait until the VMs that it displaces are gone."""
    step = _find_step(db, batch, number)
    return step is not None and any(existing_vms.is_going(db, vm) for vm in step.displaces)


@action(
    "POST /v1/batches/restore/continue",
    permission="restore.report",
    summary="Begin the restores of the next VMs of a batch",
    audit="continue the restore of all VMs",
    response=dict[str, int],
    levels=(4,),
)
class ContinueRestores(Command, frozen=True, kw_only=True):
    """Sent by the working node until each VM has its operation."""

    batch: Annotated[str, field("ID of the operation of the batch.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, int]:
        require_own_node(tx, self.node)
        return {"refused": _continue(tx, self, self.batch)}


def _continue(tx: Tx, command: Command, batch: str) -> int:
    """Begin the next restores of a batch, and return how many of them were refused."""
    row = tx.one("SELECT * FROM batch_restore WHERE batch = ?", (batch,))
    if row is None:
        return 0
    order = msgspec.json.decode(row["options"], type=RestoreOrder | RecoveryOrder)
    end = row["position"] + VMS_IN_AN_ENTRY
    is_running = tx.one("SELECT 1 FROM operation WHERE id = ? AND state = 'running'", (batch,))
    numbers = (batch, row["position"], end if is_running else 0)
    vms = tx.mapping(
        "SELECT n, vm FROM batch_result WHERE batch = ? AND n >= ? AND n < ? AND problem_code = '' ORDER BY n", numbers
    )
    end = next((number for number in vms if _waits(tx, batch, number)), end)
    refused = sum(not _begin(tx, command, (batch, number), vm, order) for number, vm in vms.items() if number < end)
    tx.execute("UPDATE batch_restore SET position = ? WHERE batch = ?", (end, batch))
    if not is_running:
        give_up(tx, batch)
    elif not tx.one("SELECT 1 FROM batch_result WHERE batch = ? AND n = ?", (batch, end)):
        tx.execute("DELETE FROM batch_restore WHERE batch = ?", (batch,))
    return refused


def _begin(tx: Tx, command: Command, key: tuple[str, int], vm: str, order: RestoreOrder | RecoveryOrder) -> bool:
    try:
        with tx.savepoint():
            started = (
                order.begin(tx, vm) if isinstance(order, RecoveryOrder) else order.begin(tx, vm, _find_step(tx, *key))
            )
            tx.check_changes(command)
    except Problem as problem:
        _refuse(tx, key, problem)
        return False
    sql = "UPDATE batch_result SET operation = ?, node = ? WHERE batch = ? AND n = ?"
    tx.execute(sql, (started.operation, started.node, *key))
    return True


def _refuse(tx: Tx, key: tuple[str, int], problem: Problem) -> None:
    refusal = msgspec.json.encode(problem.stored_body(tx.level)).decode()
    tx.execute(
        "UPDATE batch_result SET state = 'failed', problem_code = ?, problem = ?, refusal = ?, finished_at_ms = ? "
        "WHERE batch = ? AND n = ?",
        (problem.code, problem.detail, refusal, tx.log_time_ms, *key),
    )


def give_up(tx: Tx, batch: str) -> bool:
    """Begin no further restore of a batch. Returns whether some had not begun."""
    if not tx.execute("DELETE FROM batch_restore WHERE batch = ?", (batch,)):
        return False
    tx.execute(
        "UPDATE batch_result SET state = 'failed', problem_code = 'cancelled', problem = 'the restore was cancelled', "
        "finished_at_ms = ? WHERE batch = ? AND state = 'running' AND operation = ''",
        (tx.log_time_ms, batch),
    )
    return True


class PlannedRestore(msgspec.Struct, frozen=True, kw_only=True):
    """A VM and the backup that it would come from. ``problem``: why it would be refused, apart from a lack of room.

    ``disks``: the paths of its intact disks in shared pools, if it would get those in place of a backup.
    ``action``: `restore`; `replace` for a VM that exists here; and for one that is left out `left-out`, `deleted` or
    `present`. ``remarks`` say why it is left out or replaced, and what it does not get back.
    A VM with a ``problem`` does not get its ``action``, and ``hint`` says what to do.
    """

    name: str
    project: str
    backup: str
    backup_at: str | None
    disks: list[str] = []
    problem: str
    problem_said: Message | None
    id: str
    action: Action = "restore"
    remarks: list[Remark] = []
    hint: str = ""
    summary: VmSummary | None = None


class PlannedRestores(msgspec.Struct, frozen=True):
    """By name. ``items`` has the wanted VMs, and ``left_out`` the others."""

    items: list[PlannedRestore]
    left_out: list[PlannedRestore] = []


@action(
    "GET /v1/batches/restore/preview",
    permission="restore.read",
    summary="Show what a restore of all VMs would do",
    response=PlannedRestores,
)
class PreviewRestores(Query, frozen=True, kw_only=True):
    """Changes nothing. `vm backup restore --all --dry-run` shows this."""

    computes_long = True
    destination: Source = ""
    networks: Annotated[str, field("Pairs OLD=NEW of networks, separated by commas.", max_length=8192)] = ""
    pools: Annotated[str, field("Pairs OLD=NEW of pools, separated by commas.", max_length=8192)] = ""
    left_out: Annotated[str, field("VMs to leave out, separated by commas.", max_length=8192)] = ""
    other_lines: Annotated[OtherLines | None, field(absent_vms.OTHER_LINES_HELP)] = None
    before: Before = ""
    only: Annotated[str, field("Restore only these VMs, separated by commas.", max_length=8192)] = ""
    despite_disks: Annotated[bool, field(DESPITE_DISKS)] = False
    with_deleted: Annotated[bool | None, field(absent_vms.WITH_DELETED_HELP)] = None
    replace: Annotated[bool, field(_REPLACE_HELP)] = False

    def fetch(self, reader: Reader) -> PlannedRestores:
        order, answer = _to_order(reader, self), PlannedRestores([], [])
        lines = Lines(reader, order.before_ms)
        for planned in _plan(reader, order, self).vms:
            vm, step = planned.vm, planned.step
            result = planned.refusal or (step and order.foresee(reader, lines, vm.id, step))
            disks = [disk.path for disk in result.disks.values()] if isinstance(result, ReturnPlan) else []
            backup = None if disks else planned.backup
            new_vm = result.vm if isinstance(result, ReturnPlan) else result
            remarks = new_vm.remarks if isinstance(new_vm, NewVmPlan) else ()
            refusal = result if isinstance(result, Problem) else None
            (answer.items if step else answer.left_out).append(
                PlannedRestore(
                    name=vm.name,
                    project=vm.project,
                    backup=backup.id if backup else "",
                    backup_at=rfc3339(backup.taken_at_ms) if backup else None,
                    disks=disks,
                    problem=refusal.detail if refusal else "",
                    problem_said=phrase("{reason}", reason=refusal.cause) if refusal else None,
                    hint=refusal.hint if refusal else "",
                    id=vm.id,
                    action=planned.action,
                    summary=summary_of_restore(reader, new_vm) if isinstance(new_vm, NewVmPlan) else None,
                    remarks=as_remarks([*planned.remarks, *(each for each in remarks if each not in planned.remarks)]),
                )
            )
        return answer


def _due_parts(reader: Reader, node: str, now_ms: int) -> Findings:
    """Each entry changes the row of its batch, which starts the next round.

    A batch that waits for a deletion asks again after a second. A watch of the table ``vm`` would start a round on
    each node for each change of any VM."""
    for batch, position in reader.mapping("SELECT batch, position FROM batch_restore ORDER BY batch").items():
        yield LookAgain(1000) if _waits(reader, batch, position) else ContinueRestores(batch=batch, node=node)


NEXT_PARTS: Final = Chore("batch-restores", on="cluster", tables=("batch_restore",), every_s=60, due=_due_parts)
