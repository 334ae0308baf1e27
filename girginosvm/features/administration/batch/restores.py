"""Restores all VMs that are missing, or that a destination has, as one batch."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, Query, action
from girginosvm.core.errors import Conflict, Invalid, Problem, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.batch.commands import BatchStarted
from girginosvm.features.backup.cluster_restore.lines import Lines, OtherLines
from girginosvm.features.backup.recovery.plan import for_batch
from girginosvm.features.backup.recovery.records import RecoveryRequest
from girginosvm.features.backup.recovery.responses import RecoveryStarted
from girginosvm.features.backup.recovery.service import start_recovery
from girginosvm.features.backup.second_site import absent_vms
from girginosvm.features.backup.second_site.absent_vms import AbsentVm, LeftOut, Networks, Pools
from girginosvm.features.backup.second_site.records import Mapping, find_site
from girginosvm.features.backup.vm_restore.commands import DESPITE_DISKS
from girginosvm.features.backup.vm_restore.from_disks import ReturnPlan, return_from_disks
from girginosvm.features.backup.vm_restore.request import RestoreStarted
from girginosvm.features.backup.vm_restore.service import start_restore
from girginosvm.features.cluster.chore.runner import Chore, Findings
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.shared.timestamps import parse_time_ms, rfc3339
from girginosvm.features.vm.vm.records import find_vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

VMS_IN_AN_ENTRY: Final = 10  # each is placed among all nodes, and no other entry is applied meanwhile
Source = Annotated[
    str,
    field("Take all VMs that have a backup here; empty: those that were lost.", resource="destination", max_length=63),
]
Before = Annotated[str, field("Take only backups from before this time, such as 2026-05-18T03:00:00Z.", max_length=40)]


class _Order(Mapping, frozen=True, kw_only=True, tag="restore"):
    """What a batch does with each of its VMs."""

    destination: str
    start: bool
    before_ms: int
    despite_disks: bool | msgspec.UnsetType = msgspec.UNSET  # it is stored only if it is set

    def begin(self, tx: Tx, vm: str) -> RestoreStarted:
        """Begin the restore of one VM."""
        if present := find_vm(tx, vm):  # the restore would make a copy
            raise Conflict("vm-brought", phrase("VM {name} is already in the cluster", name=present.name))
        lines, despite_disks = Lines(tx, self.before_ms), bool(self.despite_disks or self.before_ms)
        way = absent_vms.choose_way(tx, lines, vm, self.destination, self, despite_disks=despite_disks)
        if isinstance(way, ReturnPlan):
            return return_from_disks(tx, way, start=self.start)
        return start_restore(tx, msgspec.structs.replace(way, start=way.start and self.start))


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


def _to_mapping(db: Database, request: RestoreVms | PreviewRestores) -> Mapping:
    """Return the options of a request on top of those that a second site has stored."""
    site = find_site(db, request.destination)
    stored = site.settings if site else Mapping()
    networks, pools, left_out = (
        tuple(value.split(",")) if isinstance(value, str) else value or ()
        for value in (request.networks, request.pools, request.left_out)
    )
    absent_vms.require_known(db, request.destination, absent_vms.parse_names(left_out))
    return Mapping(
        networks=stored.networks | absent_vms.parse_pairs("/networks", networks),
        pools=stored.pools | absent_vms.parse_pairs("/pools", pools),
        left_out=(*stored.left_out, *absent_vms.parse_names(left_out)),
        other_lines=request.other_lines or stored.other_lines,
    )


def _wanted(db: Database, destination: str, mapping: Mapping, only: Sequence[str]) -> list[AbsentVm]:
    """Return the VMs to restore. Raises NotFound if there are none."""
    chosen = Mapping(left_out=absent_vms.parse_names(tuple(only)))
    absent_vms.require_known(db, destination, chosen.left_out, "/only")
    vms = [vm for vm in absent_vms.absent_vms(db, destination) if not mapping.leaves_out(vm.id, vm.name, vm.project)]
    vms = [vm for vm in vms if not chosen.left_out or chosen.leaves_out(vm.id, vm.name, vm.project)]
    if not vms:
        raise absent_vms.nothing_to_restore(db, destination)
    return vms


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
        "girginosvm vm backup restore-all --dry-run",
        "girginosvm vm backup restore-all --pool fast=default --network public=lan",
        "girginosvm vm backup restore-all --destination s3-prod --start",
    ),
)
class RestoreVms(Command, frozen=True, kw_only=True):
    """A VM whose disks are still on Ceph or NFS gets those, with all its writes. Any other one comes from its newest
    intact backup. Each has its ID, its name, its settings and, where they are free, its addresses. All nodes work at
    once. If one VM fails, the others continue, and the command can be repeated. A second site adds its stored networks
    and pools. Make sure that the originals are off, or the VMs run twice."""

    destination: Source = ""
    networks: Networks = None
    pools: Pools = None
    left_out: LeftOut = None
    other_lines: Annotated[OtherLines | None, field(absent_vms.OTHER_LINES_HELP)] = None
    before: Before = ""
    start: Annotated[bool, field("Start each VM that was on at the time of its backup.")] = False
    only: absent_vms.Only = None
    despite_disks: Annotated[bool, field(DESPITE_DISKS, since=2)] = False

    def apply(self, tx: Tx) -> BatchStarted:
        mapping = _to_mapping(tx, self)
        given = Mapping(
            networks=absent_vms.parse_pairs("/networks", self.networks or ()),
            pools=absent_vms.parse_pairs("/pools", self.pools or ()),
        )
        absent_vms.require_targets(tx, given)  # a stored name that is gone concerns only the VMs that need it
        vms = _wanted(tx, self.destination, mapping, self.only or ())
        order = _Order(
            destination=self.destination,
            start=self.start,
            before_ms=_parse_before(self.before),
            despite_disks=self.despite_disks or msgspec.UNSET,
            **msgspec.structs.asdict(mapping),
        )
        tx.event("cluster.restore-all-asked", "cluster", "", event_text("cluster.restore-all-asked", count=len(vms)))
        return start_batch(tx, self, {vm.id: vm.name for vm in vms}, order)


def start_batch(tx: Tx, command: Command, vms: dict[str, str], order: _Order | RecoveryOrder) -> BatchStarted:
    """Start a batch for these VMs, which are names by ID, and begin with the first of them."""
    name = f"{len(vms)} VM{'s' * (len(vms) > 1)}"
    batch = operations.start(
        tx, kind="vm.restore", resource="batch", subject_id=tx.new_id(), name=name, node="", generation=1
    )
    empty = dict.fromkeys(("operation", "node", "problem_code", "problem", "refusal"), "")
    for number, vm in enumerate(vms):
        tx.insert("batch_result", batch=batch, n=number, vm=vm, name=vms[vm], state="running", **empty)
    tx.insert("batch_restore", batch=batch, position=0, options=msgspec.json.encode(order, order="sorted").decode())
    refused = _continue(tx, command, batch)
    return BatchStarted(batch, len(vms) - refused, refused)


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
    order = msgspec.json.decode(row["options"], type=_Order | RecoveryOrder)
    end = row["position"] + VMS_IN_AN_ENTRY
    is_running = tx.one("SELECT 1 FROM operation WHERE id = ? AND state = 'running'", (batch,))
    numbers = (batch, row["position"], end if is_running else 0)
    vms = tx.mapping("SELECT n, vm FROM batch_result WHERE batch = ? AND n >= ? AND n < ? ORDER BY n", numbers)
    refused = sum(not _begin(tx, command, (batch, number), vm, order) for number, vm in vms.items())
    tx.execute("UPDATE batch_restore SET position = ? WHERE batch = ?", (end, batch))
    if not is_running:
        give_up(tx, batch)
    elif not tx.one("SELECT 1 FROM batch_result WHERE batch = ? AND n = ?", (batch, end)):
        tx.execute("DELETE FROM batch_restore WHERE batch = ?", (batch,))
    return refused


def _begin(tx: Tx, command: Command, key: tuple[str, int], vm: str, order: _Order | RecoveryOrder) -> bool:
    try:
        with tx.savepoint():
            started = order.begin(tx, vm)
            tx.check_changes(command)
    except Problem as problem:
        refusal = msgspec.json.encode(problem.stored_body(tx.level)).decode()
        tx.execute(
            "UPDATE batch_result SET state = 'failed', problem_code = ?, problem = ?, refusal = ?, finished_at_ms = ? "
            "WHERE batch = ? AND n = ?",
            (problem.code, problem.detail, refusal, tx.log_time_ms, *key),
        )
        return False
    sql = "UPDATE batch_result SET operation = ?, node = ? WHERE batch = ? AND n = ?"
    tx.execute(sql, (started.operation, started.node, *key))
    return True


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
    """

    name: str
    project: str
    backup: str
    backup_at: str | None
    disks: list[str] = []
    problem: str
    problem_said: Message | None
    id: str


class PlannedRestores(msgspec.Struct, frozen=True):
    """By name."""

    items: list[PlannedRestore]


@action(
    "GET /v1/batches/restore/preview",
    permission="restore.read",
    summary="Show what a restore of all VMs would do",
    response=PlannedRestores,
)
class PreviewRestores(Query, frozen=True, kw_only=True):
    """Changes nothing. `vm backup restore-all --dry-run` shows this."""

    computes_long = True
    destination: Source = ""
    networks: Annotated[str, field("Pairs OLD=NEW of networks, separated by commas.", max_length=8192)] = ""
    pools: Annotated[str, field("Pairs OLD=NEW of pools, separated by commas.", max_length=8192)] = ""
    left_out: Annotated[str, field("VMs that are not wanted, separated by commas.", max_length=8192)] = ""
    other_lines: Annotated[OtherLines | None, field(absent_vms.OTHER_LINES_HELP)] = None
    before: Before = ""
    only: Annotated[str, field("The only VMs that are wanted, separated by commas.", max_length=8192)] = ""
    despite_disks: Annotated[bool, field(DESPITE_DISKS)] = False

    def fetch(self, reader: Reader) -> PlannedRestores:
        mapping, lines, items = _to_mapping(reader, self), Lines(reader, _parse_before(self.before)), []
        despite_disks = self.despite_disks or bool(self.before)
        for vm in _wanted(reader, self.destination, mapping, self.only.split(",")):
            result = absent_vms.foresee(reader, lines, vm.id, self.destination, mapping, despite_disks=despite_disks)
            disks = [disk.path for disk in result.disks.values()] if isinstance(result, ReturnPlan) else []
            backup = None if disks else absent_vms.newest_backup(lines, vm.id, self.destination, mapping)
            refusal = result if isinstance(result, Problem) else None
            items.append(
                PlannedRestore(
                    name=vm.name,
                    project=vm.project,
                    backup=backup.id if backup else "",
                    backup_at=rfc3339(backup.taken_at_ms) if backup else None,
                    disks=disks,
                    problem=refusal.detail if refusal else "",
                    problem_said=phrase("{reason}", reason=refusal.cause) if refusal else None,
                    id=vm.id,
                )
            )
        return PlannedRestores(items)


def _due_parts(reader: Reader, node: str, now_ms: int) -> Findings:
    """Each entry changes the row of its batch, which starts the next round."""
    for batch in reader.column("SELECT batch FROM batch_restore ORDER BY batch"):
        yield ContinueRestores(batch=batch, node=node)


NEXT_PARTS: Final = Chore("batch-restores", on="cluster", tables=("batch_restore",), every_s=60, due=_due_parts)
