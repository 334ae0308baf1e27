"""Inserts the rows of a new VM, whether it is created, adopted or imported with its node."""

from __future__ import annotations

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.features.storage import service as storage
from girginosvm.state.tx import Tx

# Columns of a VM for which nothing was requested yet, and optional ones.
_DEFAULTS = {
    "stop_mode": "",
    "stop_by_ms": 0,
    "reboots": 0,
    "reboot_force": 0,
    "doomed": "",
    "adopted": 0,
    "image": "",
    "image_name": "",
    "user_data": "",
    "notes": "",
    "external_id": "",
}


def check_name_free(tx: Tx, project: str, name: str) -> None:
    """Raise Conflict ``name-taken`` when the project has a VM of that name."""
    if tx.one("SELECT 1 FROM vm WHERE project = ? AND name = ?", (project, name)):
        raise Conflict("name-taken", f"project {project} already has a VM named {name}")


def insert_vm(
    tx: Tx, vm: str, *, ssh_keys: tuple[str, ...] = (), tags: tuple[str, ...] = (), **columns: str | int
) -> None:
    """Insert the row of a VM. ``columns`` are those of the table, with defaults for the optional ones."""
    lists = {"ssh_keys": _json_list(ssh_keys), "tags": _json_list(tags)}
    tx.insert("vm", id=vm, created_index=tx.index, **(_DEFAULTS | lists | columns))


def _json_list(texts: tuple[str, ...]) -> str:
    return msgspec.json.encode(texts).decode()


def claim_disk(tx: Tx, vm: str, n: int, path: str, **columns: str | int) -> None:
    """Insert an existing disk. Raises Conflict ``disk-taken`` when another VM on the same node has it. A retained disk
    is removed from the list of retained ones, and keeps its pool and its image."""
    if tx.version == 1:
        if tx.one("SELECT 1 FROM vm_disk WHERE path = ?", (path,)):
            raise Conflict("disk-taken", f"{path} is a disk of another VM")
        tx.insert("vm_disk", vm=vm, n=n, path=path, **columns)
        return
    node = tx.all("SELECT node FROM vm WHERE id = ?", (vm,))[0]["node"]
    other = tx.one(
        "SELECT name FROM vm_disk JOIN vm ON vm.id = vm_disk.vm WHERE path = ? AND node = ? ORDER BY vm_disk.vm, n",
        (path, node),
    )
    if other is not None:
        raise Conflict("disk-taken", f"{path} is a disk of VM {other['name']}")
    retained = storage.remove_retained_disk(tx, node, path)
    if retained is not None and not columns["pool"]:
        columns |= {"pool": retained.pool, "size_bytes": retained.size_bytes}
        image = tx.one("SELECT format FROM image WHERE id = ?", (retained.image,))
        if image is not None:
            columns |= {"image": retained.image, "image_format": image["format"], "full_copy": 0}
    tx.insert("vm_disk", vm=vm, n=n, path=path, **columns)
