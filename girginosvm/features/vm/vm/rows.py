"""Writes the rows of VMs, their disks and their interfaces. Other features change them only through this module."""

from __future__ import annotations

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import ensure_project
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import find_retained_disk_at, user_of_disk
from girginosvm.features.vm.expected_vm.service import require_name_not_reserved
from girginosvm.features.vm.vm import legacy
from girginosvm.features.vm.vm.records import Disk, Nic, Vm, has_delete_protection
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# A new VM gets these values in the columns that hold requests, and in the optional ones.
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


def check_name_free(tx: Database, project: str, name: str) -> None:
    """Raise Conflict ``name-taken`` when the project has a VM of that name, or expects one after a restore."""
    check_name_unused(tx, project, name)
    require_name_not_reserved(tx, project, name)


def check_name_unused(tx: Database, project: str, name: str) -> None:
    """Raise Conflict ``name-taken`` when the project has a VM of that name."""
    if tx.one("SELECT 1 FROM vm WHERE project = ? AND name = ?", (project, name)):
        raise Conflict(
            "name-taken", phrase("project {project} already has a VM named {name}", project=project, name=name)
        )


def insert_vm(
    tx: Tx, vm: str, *, ssh_keys: tuple[str, ...] = (), tags: tuple[str, ...] = (), **columns: str | int
) -> None:
    """Insert the row of a VM. ``columns`` are those of the table, with defaults for the optional ones."""
    lists = {"ssh_keys": _json_list(ssh_keys), "tags": _json_list(tags)}
    tx.insert("vm", id=vm, created_index=tx.index, **(_DEFAULTS | lists | columns))
    ensure_project(tx, str(columns["project"]))


def _json_list(texts: tuple[str, ...]) -> str:
    return msgspec.json.encode(texts).decode()


@since(version=2, before=legacy.claim_disk)
def claim_disk(tx: Tx, vm: str, n: int, path: str, **columns: str | int) -> None:
    """Insert an existing disk. Raises Conflict ``disk-taken`` when another VM has the same one. A retained disk
    is removed from the list of retained ones, and keeps its pool and its image."""
    node = tx.value("SELECT node FROM vm WHERE id = ?", (vm,))
    if other := user_of_disk(tx, node, path):
        raise Conflict("disk-taken", phrase("{path} is a disk of VM {name}", path=path, name=other))
    if find_retained_disk_at(tx, node, path):
        storage.require_no_snapshots_in(tx, path)
    retained = storage.remove_retained_disk(tx, node, path)
    if retained is not None and not columns["pool"]:
        columns |= {"pool": retained.pool, "size_bytes": retained.size_bytes}
        image = tx.one("SELECT format FROM image WHERE id = ?", (retained.image,))
        if image is not None:
            columns |= {"image": retained.image, "image_format": image["format"], "full_copy": 0}
    tx.insert("vm_disk", vm=vm, n=n, path=path, **columns)


def update_vm(tx: Tx, vm: str, **columns: str | int) -> None:
    """Change columns of a VM. Its node acts on them only at the next generation."""
    if columns:
        assignments = ", ".join(f"{name} = ?" for name in columns)
        tx.execute(f"UPDATE vm SET {assignments} WHERE id = ?", (*columns.values(), vm))


def next_generation(tx: Tx, vm: str, **columns: str | int) -> None:
    """Change the desired state of a VM, without an operation that waits for its node."""
    update_vm(tx, vm, **columns)
    tx.execute("UPDATE vm SET generation = generation + 1 WHERE id = ?", (vm,))


def request_reboot(tx: Tx, vm: str) -> None:
    """Let the guest of a VM reboot at the next generation."""
    tx.execute("UPDATE vm SET reboots = reboots + 1, reboot_force = 0 WHERE id = ?", (vm,))


def insert_disk(tx: Tx, disk: Disk) -> None:
    """Insert a disk that girginosvm creates. A trigger books its size in its pool."""
    tx.insert("vm_disk", **msgspec.structs.asdict(disk))


def resize_disk(tx: Tx, vm: str, n: int, size_bytes: int) -> None:
    """Set the size of a disk."""
    tx.execute("UPDATE vm_disk SET size_bytes = ? WHERE vm = ? AND n = ?", (size_bytes, vm, n))


def delete_disk(tx: Tx, vm: str, n: int) -> None:
    """Delete the row of a disk. Its volume stays on the host, if there is one."""
    tx.execute("DELETE FROM vm_disk WHERE vm = ? AND n = ?", (vm, n))
    set_backup(tx, vm, n, is_on=True)  # the next disk with this number is another one


def set_backup(tx: Tx, vm: str, n: int, *, is_on: bool) -> None:
    """Let the backups of a VM have a disk, or leave it out."""
    tx.execute("DELETE FROM vm_excluded_disk WHERE vm = ? AND n = ?", (vm, n))
    if not is_on:
        tx.insert("vm_excluded_disk", vm=vm, n=n)


def release_disk(tx: Tx, vm: Vm, disk: Disk, *, purge: bool) -> None:
    """Remove a disk from a VM that no longer uses it. The disk is retained, or with ``purge`` deleted by its node."""
    delete_disk(tx, vm.id, disk.n)
    retain_disk(tx, vm, disk)
    if purge:
        storage.purge_disk(tx, vm.node, disk.path)


def retain_disk(tx: Tx, vm: Vm, disk: Disk) -> None:
    """Add a disk of a VM to the list of retained disks."""
    image = "" if disk.full_copy else disk.image
    storage.retain_disk(
        tx, vm.node, disk.path, pool=disk.pool, size_bytes=disk.size_bytes, image=image, vm_name=vm.name, vm=vm.id
    )


def discard_disk(tx: Tx, vm: Vm, disk: Disk) -> None:
    """Let the node of a VM delete a volume that is none of the VM's disks."""
    retain_disk(tx, vm, disk)
    storage.purge_disk(tx, vm.node, disk.path)


def insert_nic(tx: Tx, nic: Nic) -> None:
    """Insert a network interface. Its address must be leased already."""
    tx.insert("vm_nic", **msgspec.structs.asdict(nic))


def update_nic(tx: Tx, nic: Nic) -> None:
    """Store the network, the MAC address and the address of an interface. Its leases must fit already."""
    values = (nic.network, nic.mac, nic.address, nic.vm, nic.n)
    tx.execute("UPDATE vm_nic SET network = ?, mac = ?, address = ? WHERE vm = ? AND n = ?", values)


def delete_nic(tx: Tx, mac: str) -> None:
    """Delete a network interface."""
    tx.execute("DELETE FROM vm_nic WHERE mac = ?", (mac,))


def move_disk(tx: Tx, vm: str, n: int, pool: str, path: str, disk_format: str, *, is_whole: bool) -> None:
    """Record that a disk was copied to another volume. ``is_whole``: the copy no longer needs its image."""
    tx.execute(
        "UPDATE vm_disk SET pool = ?, path = ?, format = ?, full_copy = max(full_copy, ?) WHERE vm = ? AND n = ?",
        (pool, path, disk_format, int(is_whole), vm, n),
    )


def assume_state(tx: Tx, vm: str, state: str, reason: str) -> None:
    """Set the observed state of a VM that has just moved, until its new node reports."""
    tx.execute("UPDATE vm_found SET state = ?, reason = ? WHERE vm = ?", (state, reason, vm))


def assume_disks_exist(tx: Tx, vm: str) -> None:
    """Let a new VM count as one that was ready before, so that its node replaces no missing disk by an empty one."""
    sql = (
        "INSERT INTO vm_found SELECT id, 'stopped', 'host failed', generation, 0, '', 0, '', '', ? FROM vm WHERE id = ?"
    )
    tx.execute(sql, (tx.log_time_ms, vm))


def set_delete_protection(tx: Tx, vm: str, *, is_on: bool) -> None:
    """Protect a VM against deletion, or end that."""
    if not is_on:
        tx.execute("DELETE FROM vm_delete_protection WHERE vm = ?", (vm,))
    elif not has_delete_protection(tx, vm):
        tx.insert("vm_delete_protection", vm=vm, at_ms=tx.log_time_ms)
