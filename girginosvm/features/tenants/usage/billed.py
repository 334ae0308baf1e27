"""Corrects what the rows of an object say, so that usage follows what its customer has ordered, can use and can end."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from girginosvm.features.tenants.usage.present import (
    HIDDEN_SNAPSHOTS,
    IS_BILLED,
    OPEN_MS,
    UNBILLED,
    Use,
    measure_changed,
)
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_CREATION_MS: Final = 86_400_000
_VM_FACTS: Final = f"""SELECT vm.doomed <> '' AS is_cancelled, vm.created_at_ms,
  ifnull(f.generation = 0 AND (f.problem_code <> '' OR i.kind = '{UNBILLED}vm'), 0) AS has_failed,
  iif(vm.id IN (SELECT vm FROM vm_surplus), i.plan, NULL) AS former_plan
  FROM vm LEFT JOIN vm_found f ON f.vm = vm.id LEFT JOIN usage_interval i ON i.object = vm.id AND i.until_ms = {OPEN_MS}
  WHERE vm.id = ?"""
# A backup has the ID that its VM has, or last had, in the backup's project.
_BACKUP_ID: Final = """SELECT coalesce((SELECT external_id FROM vm WHERE id = b.vm AND project = ?2),
  (SELECT external_id FROM usage_interval WHERE object = b.vm AND +project = ?2 ORDER BY until_ms DESC LIMIT 1), saved)
  FROM (SELECT vm, spec ->> 'external_id' AS saved FROM vm_backup WHERE id = ?1
    UNION ALL SELECT vm, '' FROM backup_run WHERE id = ?1) b LIMIT 1"""
_DISK_ID: Final = """SELECT coalesce((SELECT external_id FROM disk_origin WHERE disk = ?1),
  (SELECT external_id FROM usage_interval WHERE object = ?1 ORDER BY until_ms DESC LIMIT 1))"""


class _VmFacts(Record, frozen=True, kw_only=True):
    is_cancelled: bool
    created_at_ms: int
    has_failed: bool  # its node could not create it, and has not done so since
    former_plan: str | None  # while its guest is larger than the VM


@since(level=4, before=measure_changed)
def use_of_changed(tx: Tx) -> dict[str, Use]:
    """Return the use of the objects in ``usage_change``, by their IDs. One that no longer counts is left out."""
    # Some triggers take the kind from an interval.
    tx.execute(f"UPDATE OR REPLACE usage_change SET kind = replace(kind, '{UNBILLED}', '') WHERE NOT {IS_BILLED}")
    uses = {key: as_billed(tx, use) for key, use in measure_changed(tx).items()}
    for use in uses.values():
        if use.kind == f"{UNBILLED}vm":
            _forgive_creation(tx, use.object)
    return uses


def as_billed(db: Database, use: Use) -> Use:
    """Return the use of an object as it is stored, given what its rows say."""
    use = _corrected(db, use)
    return _unbilled(use) if db.one("SELECT 1 FROM customer_end WHERE customer = ?", (use.customer,)) else use


def _facts_of(db: Database, vm: str) -> _VmFacts:
    (facts,) = db.load(_VmFacts, _VM_FACTS, (vm,))
    return facts


def _unbilled(use: Use) -> Use:
    return replace(use, kind=UNBILLED + use.kind) if use.is_billed else use


def _corrected(db: Database, use: Use) -> Use:
    if use.kind == "backup":
        return replace(use, external_id=db.value(_BACKUP_ID, (use.object, use.project)) or "")
    if use.kind == "disk":
        return replace(use, external_id=db.value(_DISK_ID, (use.object,)) or "")
    return _corrected_vm(db, _with_devices(db, _without_hidden_snapshots(db, use))) if use.kind == "vm" else use


@since(level=5, before=lambda db, use: use)
def _with_devices(db: Database, use: Use) -> Use:
    mappings = db.column("SELECT mapping FROM vm_device WHERE vm = ? ORDER BY mapping, n", (use.object,))
    return replace(use, device_mappings=" ".join(mappings))


def _without_hidden_snapshots(db: Database, use: Use) -> Use:
    """Leave out the snapshots from before the VM came to its customer, who can neither see nor delete them."""
    since_index = db.value("SELECT since_index FROM vm_owner WHERE vm = ?", (use.object,)) if use.snapshots else None
    if since_index is None:
        return use
    if not since_index and isinstance(db, Tx):  # the running command has given the VM to this customer
        since_index = db.index
    (hidden,) = db.all(HIDDEN_SNAPSHOTS, (use.object, since_index))
    snapshot_bytes = use.snapshot_bytes - hidden["snapshot_bytes"]
    return replace(use, snapshots=use.snapshots - hidden["snapshots"], snapshot_bytes=snapshot_bytes)


def _corrected_vm(db: Database, use: Use) -> Use:
    facts = _facts_of(db, use.object)
    if facts.is_cancelled:  # its disks are billed again when they are retained
        return _unbilled(use)
    if facts.has_failed and not use.running:
        return _unbilled(use)
    return use if facts.former_plan is None else replace(use, plan=facts.former_plan)


def _forgive_creation(tx: Tx, vm: str) -> None:
    """The time of a failed attempt is not billed either. An older VM may only have lost its domain."""
    facts = _facts_of(tx, vm)
    has_run = tx.one("SELECT 1 FROM usage_interval WHERE object = ? AND running ORDER BY until_ms LIMIT 1", (vm,))
    if facts.has_failed and not has_run and tx.log_time_ms - facts.created_at_ms < _CREATION_MS:
        tx.execute(f"UPDATE usage_interval SET kind = '{UNBILLED}vm' WHERE object = ?", (vm,))
