"""Brings the rows of ``vm_list`` up to date, at the end of each command that has changed what they are made of."""

from collections.abc import Sequence
from typing import Final

from girginosvm.core.action import Command
from girginosvm.features.vm.vm_list.source import compute_rows, stored_rows
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_VMS_AT_ONCE: Final = 1000
# For each kind of object: the VMs that show its name. A VM keeps the name that its image had when that is removed.
_VMS_WITH_NAME_OF: Final = {
    "node": "SELECT id FROM vm WHERE node = ?",
    "network": "SELECT vm FROM vm_nic WHERE network = ?",
    "customer": "SELECT vm.id FROM project JOIN vm ON vm.project = project.name WHERE customer = ?",
    "image": "SELECT vm.id FROM vm CROSS JOIN vm_list USING (id) WHERE image = ?1 "
    "AND vm_list.image_name <> ifnull((SELECT name FROM image WHERE id = ?1), vm.image_name)",
}


def refresh_changed_vms(tx: Tx, command: Command | None = None) -> None:
    """Write the rows of the VMs that ``vm_list_change`` concerns, and empty that table."""
    outdated: set[str] = set()
    for change in tx.all("SELECT * FROM vm_list_change ORDER BY kind, id"):
        outdated.update(_vms_concerned(tx, change["kind"], change["id"], change["name_before"]))
    tx.execute("DELETE FROM vm_list_change WHERE true")
    vms = sorted(outdated)
    for start in range(0, len(vms), _VMS_AT_ONCE):
        _write_rows(tx, vms[start : start + _VMS_AT_ONCE])


def _vms_concerned(db: Database, kind: str, object_id: str, name_before: str) -> list[str]:
    if kind == "vm":
        return [object_id]
    # Each report of a node deletes its row and inserts it again, nearly always with the same name.
    if db.value(f"SELECT name FROM {kind} WHERE id = ?", (object_id,)) == name_before:
        return []
    return db.column(_VMS_WITH_NAME_OF[kind], (object_id,))


def _write_rows(tx: Tx, vms: Sequence[str]) -> None:
    """Write only the columns that differ, because SQLite rewrites the index of every column that is assigned."""
    computed, stored = compute_rows(tx, vms), stored_rows(tx, vms)
    for vm in vms:
        new, old = computed.get(vm), stored.get(vm)
        if new is None:
            tx.execute("DELETE FROM vm_list WHERE id = ?", (vm,))
        elif old is None:
            tx.insert("vm_list", **new)
        elif changed := {name: value for name, value in new.items() if value != old[name]}:
            assignments = ", ".join(f"{name} = ?" for name in changed)
            tx.execute(f"UPDATE vm_list SET {assignments} WHERE id = ?", (*changed.values(), vm))
