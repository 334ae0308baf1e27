"""Brings a lost VM back with the disks that it has left in shared pools. Nothing is copied.

Its start waits for the same fence as after a takeover: the log has the clients that its old host has recorded, and the
claim of the pool has shut out those that Ceph knew.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import Conflict, SafetyCheckFailed
from girginosvm.core.holdings import Holding, Lose, WithDisks
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.confirmation import ConfirmRestore
from girginosvm.features.backup.vm_backup.manifest import SavedDisk, VmSpec
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_restore import new_vm, ownership
from girginosvm.features.backup.vm_restore.intact_disks import DESPITE_HINT, IntactDisk, find_intact_disks, paths_of
from girginosvm.features.backup.vm_restore.new_vm_plan import NewVmPlan, placement_for, plan_return
from girginosvm.features.backup.vm_restore.request import RestoreRequest, RestoreStarted, as_remarks
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.network.network.projects import check_project
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import find_pool_by_name
from girginosvm.features.storage.shared_pool.service import fence_obstacle
from girginosvm.features.storage.shared_pool.unused_disks import is_listed, note_use
from girginosvm.features.vm.expected_vm import lost_rows, lost_settings
from girginosvm.features.vm.expected_vm import service as expected_vms
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.records import Disk
from girginosvm.features.vm.vm.service import get_vm, set_desired
from girginosvm.state import removals
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


class ReturnPlan(msgspec.Struct, frozen=True, kw_only=True):
    """How a VM returns with its disks. ``at_ms``: when it had the settings in ``vm``."""

    vm: NewVmPlan
    disks: dict[int, IntactDisk]
    at_ms: int
    has_changed_hands: bool


def plan_from_disks(
    db: Reader | Tx, vm: str, backup: StoredBackup | None, request: RestoreRequest
) -> ReturnPlan | None:
    """Return the plan for a lost VM, or None if it has left no disks. Raises the reason if they cannot be used.

    The VM gets the newer settings: those that the database had when it was lost, or those of ``backup``.
    """
    found = find_intact_disks(db, vm)
    if not found or (described := _newest_settings(db, vm, backup)) is None:
        return None
    spec, at_ms, has_changed_hands = described
    disks = _require_complete(db, spec, found)
    expected_vms.require_no_other_guest(db, vm)
    saved = (
        SavedDisk(number=n, size_bytes=d.size_bytes, pool=storage.get_pool(db, d.pool).name) for n, d in disks.items()
    )
    remarks = list(_remarks(spec, disks))
    spec = replace(spec, disks=tuple(saved), excluded_disks=(), is_replicated=False)
    nics = request.assignment.interfaces(spec.nics) if request.assignment else spec.nics
    networks = {nic.network: request.networks[nic.network] for nic in nics if nic.network in request.networks}
    plan = plan_return(db, spec, RestoreRequest(backup="", networks=networks, assignment=request.assignment), remarks)
    return ReturnPlan(vm=plan, disks=disks, at_ms=at_ms, has_changed_hands=has_changed_hands)


def _newest_settings(db: Database, vm: str, backup: StoredBackup | None) -> tuple[VmSpec, int, bool] | None:
    """Return the settings with their time, and whether the VM's project has got another customer since."""
    kept = db.one("SELECT * FROM lost_row JOIN lost_settings USING (vm) WHERE vm = ? AND part = 'spec'", (vm,))
    if kept is not None and (backup is None or kept["at_ms"] >= backup.taken_at_ms):
        spec = msgspec.json.decode(kept["content"], type=VmSpec)
        sql = "SELECT 1 FROM project WHERE name = ? AND customer_since_index > ?"
        return spec, kept["at_ms"], db.one(sql, (spec.project, kept["created_index"])) is not None
    if backup is None:
        return None
    ownership.require_same_customer(db, backup, is_allowed=False)
    return replace(backup.spec, project=backup.project), backup.taken_at_ms, ownership.has_changed_hands(db, backup)


def _require_complete(db: Database, spec: VmSpec, found: dict[int, list[IntactDisk]]) -> dict[int, IntactDisk]:
    """Return the one disk for each number."""
    former = (*spec.disks, *spec.excluded_disks)
    if any(_is_lost(db, disk, found) for disk in former) or min(found) > min(disk.number for disk in former):
        detail = phrase(
            "VM {name} has lost some of its disks, but its remaining disks are newer than any backup: {paths}",
            name=spec.name,
            paths=paths_of(found.values()),
        )
        raise SafetyCheckFailed("disks-intact", detail, hint=DESPITE_HINT)
    for number, disks in found.items():
        if len(disks) > 1:
            detail = phrase(
                "disk {number} of VM {name} was replaced, and it is not known which of these it has used last: {paths}",
                number=number,
                name=spec.name,
                paths=paths_of([disks]),
            )
            hint = phrase(
                "mark each disk that the VM should not use as retained, and repeat the command: girginosvm "
                "storage disk retain PATH"
            )
            raise Conflict("disks-intact", detail, hint=hint)
        if reason := fence_obstacle(db, disks[0].pool):
            raise SafetyCheckFailed("disk-not-fenced", reason)
    return {number: disks[0] for number, disks in found.items()}


def _is_lost(db: Database, disk: SavedDisk, found: dict[int, list[IntactDisk]]) -> bool:
    """Where the VM had a disk on its host, one in a shared pool may be the incomplete copy of an interrupted move.

    A disk that is missing counts as removed by a user only if a node has listed its pool.
    """
    pool = find_pool_by_name(db, disk.pool)
    return pool is None or pool.kind.reach != "cluster" or not (disk.number in found or is_listed(db, pool.id))


def _remarks(spec: VmSpec, disks: dict[int, IntactDisk]) -> Iterator[Message]:
    yield phrase("it has its disks in shared pools, with all its writes")
    for disk in (*spec.disks, *spec.excluded_disks):
        if disk.number not in disks:
            yield phrase("disk {number} is no longer in its pool, so the VM lacks it", number=disk.number)
    if spec.firmware == "uefi" or spec.options.tpm:
        yield phrase(
            "its last UEFI variables or TPM are on the failed host; disk encryption may ask for its recovery key"
        )


def return_from_disks(tx: Tx, plan: ReturnPlan, *, start: bool) -> RestoreStarted:
    """Insert the rows of the VM. With ``start`` it starts if it was on."""
    spec = plan.vm.spec
    vm, generation = spec.id, new_vm.generation_after_return(tx)
    check_project(tx, spec.project)
    expected_vms.take_over(tx, vm)
    no_space = Counter(dict.fromkeys((disk.pool for disk in plan.disks.values()), 0))
    placement = nodes.place(tx, *placement_for(tx, plan.vm, "", no_space))
    new_vm.insert_planned_vm(tx, vm, generation, plan.vm, placement, _take_disks(tx, plan))
    rows.assume_disks_exist(tx, vm)
    holdings = _store_kept_rows(tx, plan, placement.node)
    not_lost = [holding.backup.remark for holding in holdings if isinstance(holding.backup, Lose)]
    remarks = new_vm.complete_return(tx, plan.vm, plan.at_ms, except_for=not_lost)
    if plan.has_changed_hands:
        removals.leave_customer(tx, vm)
    lost_settings.forget(tx, vm)
    operation = set_desired(tx, get_vm(tx, vm), "vm.restore", power="on" if start and spec.was_on else "off")
    tx.check_changes(ConfirmRestore())  # the return of a lost VM is part of a recovery, which no quota refuses
    text = event_text("vm.back-from-disks", name=spec.name, node=nodes.node_name(tx, placement.node))
    tx.event("vm.back-from-disks", "vm", vm, text)
    return RestoreStarted(vm, operation, placement.node, as_remarks(remarks))


def _take_disks(tx: Tx, plan: ReturnPlan) -> list[Disk]:
    """A linked clone in a shared pool has its image there, so it needs none of the cluster."""
    taken = []
    for number, disk in plan.disks.items():
        storage.remove_retained_disk(tx, "", disk.path)
        note_use(tx, disk.path)
        taken.append(
            Disk(
                vm=plan.vm.spec.id,
                n=number,
                pool=disk.pool,
                path=disk.path,
                format=storage.get_pool(tx, disk.pool).kind.format,
                size_bytes=disk.size_bytes,
                image="",
                image_format="",
                full_copy=True,
            )
        )
    return taken


def _store_kept_rows(tx: Tx, plan: ReturnPlan, node: str) -> list[Holding]:
    """Give the VM the rows that belong to its disks. Returns the holdings of their tables."""
    vm = plan.vm.spec.id
    for row in lost_rows.kept(tx, vm, "vm"):
        rows.update_vm(tx, vm, user_data=row["user_data"], created_at_ms=row["created_at_ms"])
    former = {row["n"]: row["path"] for row in lost_rows.kept(tx, vm, "vm_disk")}
    are_same = former == {number: disk.path for number, disk in plan.disks.items()}
    wanted = (WithDisks.ANY, WithDisks.SAME) if are_same else (WithDisks.ANY,)
    holdings = [holding for holding in tx.holdings if holding.with_disks in wanted]
    for holding in holdings:
        lost_rows.store(tx, vm, holding.table, node)
    return holdings
