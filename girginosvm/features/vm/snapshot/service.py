"""Reads, inserts and moves the rows of snapshots, for this and for other features."""

from __future__ import annotations

import msgspec

from girginosvm.core.errors import Conflict, NotFound, SafetyCheckFailed
from girginosvm.core.host.processor_types import HOST_MODEL, GuestProcessor
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import had_other_customer
from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.snapshot.parts import insert_parts, parts_of
from girginosvm.features.vm.snapshot.records import StoredSnapshot
from girginosvm.features.vm.snapshot.volumes import release_volumes
from girginosvm.features.vm.vm.records import Vm, disks_of
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class ImportedSnapshot(msgspec.Struct, frozen=True):
    """A snapshot of a VM that joins the cluster with its node."""

    id: str
    name: str
    note: str
    consistency: str
    memory_path: str
    hardware: str
    schedule: str
    booked_bytes: int
    at_ms: int


def snapshots_of(db: Reader | Tx, vm: str) -> list[StoredSnapshot]:
    """Return the snapshots of a VM, the oldest first."""
    return db.load(StoredSnapshot, "SELECT * FROM snapshot WHERE vm = ? ORDER BY at_ms, created_index, id", (vm,))


def get_snapshot(db: Reader | Tx, vm: str, name: str) -> StoredSnapshot:
    """Return a snapshot by its name or ID. Raises NotFound ``snapshot-missing``."""
    for row in snapshots_of(db, vm):
        if name in (row.name, row.id):
            return row
    hint = f"girginosvm vm snapshot list {db.value('SELECT name FROM vm WHERE id = ?', (vm,)) or 'VM'}"
    raise NotFound("snapshot-missing", phrase("the VM has no snapshot {name}", name=name), hint=hint)


def require_no_snapshots(db: Reader | Tx, vm: Vm, what: Message | str) -> None:
    """Raise Conflict ``vm-has-snapshots`` if a VM has any. ``what`` completes "the VM cannot ..." in the error."""
    if snapshots_of(db, vm.id):
        hint = phrase("delete each of them first: girginosvm vm snapshot delete {vm} --name NAME", vm=vm.name)
        raise Conflict(
            "vm-has-snapshots", phrase("VM {vm} cannot {what} while it has snapshots", vm=vm.name, what=what), hint=hint
        )


@since(level=3, before=require_no_snapshots)
def require_keepable_snapshots(db: Reader | Tx, vm: Vm, what: Message | str) -> None:
    """Refuse to replace the disks of a VM with snapshots, but only while the cluster has no snapshot volumes."""


def insert_snapshot(tx: Tx, vm: str, node: str, snapshot: ImportedSnapshot) -> None:
    """Insert the row of a snapshot, and book the snapshot's space in the pool of the VM's disks."""
    pool = disks_of(tx, vm)[0].pool
    tx.insert("snapshot", created_index=tx.index, vm=vm, node=node, pool=pool, **msgspec.structs.asdict(snapshot))


def delete_snapshot(tx: Tx, vm: str, snapshot: str, *, purge: bool = True, keeps_memory: bool = False) -> None:
    """Delete the rows of a snapshot, which releases its space. Without ``purge`` its volumes are retained."""
    release_volumes(tx, vm, snapshot=snapshot, purge=purge, keeps_memory=keeps_memory)
    tx.execute("DELETE FROM snapshot_system WHERE vm = ? AND snapshot = ?", (vm, snapshot))
    tx.execute("DELETE FROM snapshot_instance WHERE vm = ? AND snapshot = ?", (vm, snapshot))
    tx.execute("DELETE FROM snapshot WHERE id = ?", (snapshot,))
    tx.execute("DELETE FROM snapshot_later_disk WHERE vm = ? AND snapshot = ?", (vm, snapshot))


def hide_from_tenants(tx: Tx, snapshot: str) -> None:
    """Let a snapshot, such as one that has come with a node, count as older than every owner of its VM."""
    tx.execute("UPDATE snapshot SET created_index = 0 WHERE id = ?", (snapshot,))


def hidden_snapshots(db: Reader | Tx, vm: str) -> tuple[str, ...]:
    """Return the IDs of the snapshots from before a VM came to its customer."""
    since_index = db.value("SELECT since_index FROM vm_owner WHERE vm = ?", (vm,)) or 1
    return tuple(row.id for row in snapshots_of(db, vm) if row.created_index < since_index)


def neutral_name(snapshot: str) -> str:
    """Return the name that a snapshot gets when its VM leaves a customer."""
    return f"former-{snapshot[-8:]}"


def is_of_other_customer(db: Reader | Tx, snapshot: StoredSnapshot) -> bool:
    """Return whether a snapshot may have the data of a customer that had its VM before the present one.

    The usage records expire, and do not come with a join. Where they begin too late, the snapshot's name tells.
    """
    owner = db.one("SELECT customer, since_index FROM vm_owner WHERE vm = ?", (snapshot.vm,))
    if owner is None or snapshot.created_index >= owner["since_index"]:
        return False
    if had_other_customer(db, snapshot.vm, owner["customer"], snapshot.at_ms):
        return True
    sql = "SELECT 1 FROM usage_interval WHERE object = ?1 AND from_ms < ?2 AND until_ms >= ?2 LIMIT 1"
    return snapshot.name == neutral_name(snapshot.id) and db.one(sql, (snapshot.vm, snapshot.at_ms)) is None


@since(level=4)
def require_same_customer(tx: Tx, snapshot: StoredSnapshot) -> None:
    """Raise ``disk-of-other-customer`` if a snapshot may have the data of a former customer."""
    if is_of_other_customer(tx, snapshot):
        detail = phrase("snapshot {snapshot} is from before the VM came to its customer", snapshot=snapshot.name)
        raise SafetyCheckFailed("disk-of-other-customer", detail, hint="--other-customer")


def append_id_to_name(tx: Tx, vm: str, name: str) -> None:
    """Rename the snapshot of a VM that has this name, if there is one, by appending the end of its ID."""
    sql = "UPDATE snapshot SET name = substr(name, 1, 54) || '-' || substr(id, -8) WHERE vm = ? AND name = ?"
    tx.execute(sql, (vm, name))


def list_leftover(tx: Tx, vm: Vm, snapshot: str, memory_path: str = "") -> None:
    """List a snapshot that a node could not delete after a task, so that a user can. Its memory is never loaded."""
    disks = disks_of(tx, vm.id)
    if not any(disk.keeps_snapshots for disk in disks):
        return
    for disk in disks:
        if not disk.keeps_snapshots:  # its copy is deleted like a retained disk
            tx.insert("snapshot_later_disk", vm=vm.id, snapshot=snapshot, n=disk.n)
    leftover = ImportedSnapshot(
        id=snapshot,
        name=f"leftover-{snapshot[-8:]}",
        note="could not be deleted after a clone or a failed snapshot",
        consistency="crash",
        memory_path=memory_path,
        hardware="",
        schedule="",
        booked_bytes=0,
        at_ms=tx.log_time_ms,
    )
    insert_snapshot(tx, vm.id, vm.node, leftover)
    tx.event("vm.snapshot-left", "vm", vm.id, event_text("vm.snapshot-left", name=vm.name, snapshot=leftover.name))


def leave_in_disks(tx: Tx, vm: Vm, *, purge: bool, before_index: int | None = None, keeps_memory: bool = False) -> None:
    """Forget the snapshots of a VM that gets other disks. Its node deletes the files with their saved memory.

    ``purge`` also deletes their volumes. With ``before_index``, only those older than that log entry are forgotten.
    With ``keeps_memory`` the saved memory is retained.
    """
    for row in snapshots_of(tx, vm.id):
        if before_index is not None and row.created_index >= before_index:
            continue
        delete_snapshot(tx, vm.id, row.id, purge=purge, keeps_memory=keeps_memory)
        if row.memory_path:
            columns = {"pool": row.pool, "image": "", "vm_name": vm.name, "vm": vm.id}
            storage.retain_disk(tx, vm.node, row.memory_path, size_bytes=vm.memory_bytes, **columns)
            if not keeps_memory:
                storage.purge_disk(tx, vm.node, row.memory_path)


@since(level=3)
def set_saved_processor(tx: Tx, snapshot: str, guest: GuestProcessor | None) -> None:
    """Record what the guest in the saved memory of a snapshot was started with."""
    if guest is not None:
        tx.execute("UPDATE snapshot SET processor = ? WHERE id = ?", (processors.encode_guest(guest), snapshot))


def saved_processors(db: Reader | Tx, vm: str) -> dict[str, GuestProcessor]:
    """Return what the guests in the saved memory of a VM were started with, by snapshot, as far as it is recorded."""
    rows = snapshots_of(db, vm)
    return {row.id: guest for row in rows if (guest := processors.decode_guest(row.processor))}


def snapshot_bytes(db: Reader | Tx, vm: Vm) -> int:
    """Return the space that the snapshots of a VM need in another pool."""
    rows = snapshots_of(db, vm.id)
    return sum(row.booked_bytes + (vm.memory_bytes if row.memory_path else 0) for row in rows)


def move_snapshots(tx: Tx, vm: str, node: str, pools: dict[int, str], memory_paths: dict[str, str]) -> None:
    """Record that the snapshots of a VM are on another node now.

    ``pools`` has the new pool of each disk, by its number. ``memory_paths`` has the new files, by snapshot.
    """
    parts = [msgspec.structs.replace(part, pool=pools[part.n]) for part in parts_of(tx, vm)]
    for row in snapshots_of(tx, vm):
        tx.execute("DELETE FROM snapshot WHERE id = ?", (row.id,))  # triggers move the booked space
        moved = msgspec.structs.replace(
            row, node=node, pool=pools[min(pools)], memory_path=memory_paths.get(row.id, "")
        )
        tx.insert(
            "snapshot", **{name: value for name, value in msgspec.structs.asdict(moved).items() if name != "processor"}
        )
        set_saved_processor(tx, row.id, processors.decode_guest(row.processor))
        # Memory that an earlier release has saved is taken to fit the node that had it.
        if row.memory_path and not row.processor and (host := host_processor(tx, row.node)):
            set_saved_processor(tx, row.id, GuestProcessor(model=HOST_MODEL, machine_type="").started_on(host))
    insert_parts(tx, parts)
