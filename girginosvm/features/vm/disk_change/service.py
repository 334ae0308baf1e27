"""Begins and ends the changes of replicated disks in the log. Space is booked on both nodes from the request on."""

from __future__ import annotations

import msgspec

from girginosvm.core.errors import Conflict, Unavailable
from girginosvm.core.host.pool_paths import disk_path
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica import disks as replica_disks
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.disk_change.records import DiskChange, parts_of
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.capacity import outside_fence, require_space
from girginosvm.features.vm.vm.records import Disk, Vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def require_equal_copies(tx: Tx, vm: Vm) -> None:
    """Raise an error unless both nodes can change the disks of a replicated VM now."""
    require_reachable_standby(tx, vm)
    if node := tx.value(
        "SELECT node FROM disk_change JOIN replica USING (vm, node) WHERE vm = ? AND removing = 0 "
        "AND step <> 'delete' ORDER BY vm, node, minor",
        (vm.id,),
    ):
        detail = phrase(
            "node {node} is still removing a disk of VM {name}", node=nodes.node_name(tx, node), name=vm.name
        )
        raise Unavailable("replica-leftover", detail, retry_after_s=2)
    equal_copies = tx.value(
        "SELECT count(*) FROM replica JOIN replica_found USING (vm, node) WHERE vm = ? AND removing = 0 "
        "AND detached = 0 AND disk = 'up-to-date' AND connection = 'connected' AND problem_code = ''",
        (vm.id,),
    )
    if equal_copies < 2:
        detail = phrase("the disks of VM {name} can be changed only while two copies are up to date", name=vm.name)
        hint = f"girginosvm ha status --replicas --filter vm={vm.name}"
        if not replicas.other_node(tx, vm.id, vm.node):
            hint = f"girginosvm ha protect {vm.name}"
        raise Conflict("replica-not-ready", detail, hint=hint)


def require_reachable_standby(tx: Tx, vm: Vm) -> None:
    """Raise Conflict ``node-unheard`` if a VM has a standby node that is unreachable."""
    standby = replicas.other_node(tx, vm.id, vm.node)
    if node := standby and nodes.unreachable_name(tx, standby):
        detail = phrase("cannot change VM {name} now: its standby node {node} is unreachable", name=vm.name, node=node)
        raise Conflict("node-unheard", detail)


def begin_new_disk(tx: Tx, vm: Vm, number: int, *, pool: str, size_bytes: int, image: str = "") -> str:
    """Let both nodes create a disk, empty or from an image. Returns the path of its volume, which no other one has."""
    if (found := storage.get_pool(tx, pool)).kind.reach == "cluster":  # both copies would be one volume
        raise outside_fence(vm, found.name)
    backing = disk_path(found.path, f"{vm.id}-{number}-{vm.generation + 1}-{tx.index}", "raw")
    used = {disk.volume_number for disk in replica_disks.disks_of(tx, vm.id)}
    volume, minor = min(set(range(len(used) + 1)) - used), replicas.free_minor(tx)
    for node in replicas.replica_nodes(tx, vm.id):
        require_space(tx, node, pool, size_bytes)
        if image:
            images.request_copy(tx, image, node)
        disk = replica_disks.ReplicatedDisk(
            vm=vm.id, n=number, volume=volume, minor=minor, pool=pool, backing=backing, size_bytes=size_bytes
        )
        _insert(tx, vm, node, disk, step="create", booked_bytes=size_bytes, image=image)
    return backing


def begin_growth(tx: Tx, vm: Vm, number: int, size_bytes: int) -> None:
    """Let the nodes make room for a larger disk. Nothing is to be done for a disk that has the size already.

    The VM's node extends a file at the last moment. On LVM that can fail or take long, so it is done beforehand.
    """
    disk = replica_disks.get_disk(tx, vm.id, number)
    added_bytes, larger = size_bytes - disk.size_bytes, msgspec.structs.replace(disk, size_bytes=size_bytes)
    for node in replicas.replica_nodes(tx, vm.id) if added_bytes else ():
        require_space(tx, node, disk.pool, added_bytes)
        step = "extend" if node != vm.node or not kind_of(disk.backing).holds_files else "extended"
        _insert(tx, vm, node, larger, step=step, booked_bytes=added_bytes)


def are_prepared(parts: list[DiskChange]) -> bool:
    """Return whether the nodes have done their steps for a new or larger disk."""
    return all(part.step in ("attached", "extended") for part in parts)


def require_same_nodes(db: Reader | Tx, vm: str, parts: list[DiskChange]) -> None:
    """Raise Conflict ``replica-not-ready`` if a copy was removed or replaced since a change began."""
    if len(parts) < 2 or {part.node for part in parts} != set(replicas.replica_nodes(db, vm)):
        raise Conflict("replica-not-ready", phrase("the VM has lost its standby node, or has got another one"))


def take_prepared(tx: Tx, vm: str, change: int) -> DiskChange:
    """Delete the rows of a new or larger disk, and return one. Raises an error unless both nodes are ready."""
    parts = parts_of(tx, vm, change)
    require_same_nodes(tx, vm, parts)
    if not are_prepared(parts):
        raise Conflict("replica-not-ready", phrase("the two nodes did not prepare the disk in time"))
    tx.execute("DELETE FROM disk_change WHERE vm = ? AND created_index = ?", (vm, change))
    return parts[0]


def give_to_vm(tx: Tx, part: DiskChange, number: int, *, image_format: str = "") -> None:
    """Make a new disk, which both nodes have attached, a disk of its VM."""
    replica_disks.insert_disk(
        tx,
        replica_disks.ReplicatedDisk(
            vm=part.vm,
            n=number,
            volume=part.volume,
            minor=part.minor,
            pool=part.pool,
            backing=part.backing,
            size_bytes=part.size_bytes,
        ),
    )
    disk = Disk(
        vm=part.vm,
        n=number,
        pool=part.pool,
        path=replicas.device_path(part.minor),
        format="raw",
        size_bytes=part.size_bytes,
        image=part.image,
        image_format=image_format,
        full_copy=True,
    )
    rows.insert_disk(tx, disk)


def take_from_vm(tx: Tx, vm: Vm, number: int, *, purge: bool, is_current: bool) -> None:
    """Remove a disk that no guest uses. Without ``purge`` the VM's node retains its copy, and so does the standby node
    unless the former ``is_current``. A replaced copy loses the disk too, and retains it if the copy is retained."""
    protections.end_protection(tx, vm.id)  # no failover may meet a volume that is half removed
    current = replicas.replica_nodes(tx, vm.id)
    for node, is_retained in tx.mapping("SELECT node, keeps FROM replica WHERE vm = ? ORDER BY node", (vm.id,)).items():
        keeps = not purge and (node == vm.node or bool(is_retained) or (node in current and not is_current))
        for disk in replica_disks.disks_in_copy(tx, vm.id, node):
            if disk.n == number:
                _insert(tx, vm, node, disk, step="release", booked_bytes=disk.size_bytes, keeps=keeps)
    rows.delete_disk(tx, vm.id, number)
    replica_disks.delete_disk(tx, vm.id, number)


def give_up(tx: Tx, vm: str) -> None:
    """Undo what the nodes have done for a new or larger disk that the VM has not got. Extended files stay sparse."""
    tx.execute("DELETE FROM disk_change WHERE vm = ? AND step IN ('extend', 'extended')", (vm,))
    tx.execute("UPDATE disk_change SET step = 'drop' WHERE vm = ? AND step IN ('attach', 'attached')", (vm,))
    sql = "UPDATE disk_change SET step = 'delete' WHERE vm = ? AND step IN ('create', 'creating', 'created')"
    tx.execute(sql, (vm,))


def _insert(
    tx: Tx,
    vm: Vm,
    node: str,
    disk: replica_disks.ReplicatedDisk,
    *,
    step: str,
    booked_bytes: int,
    image: str = "",
    keeps: bool = False,
) -> None:
    part = DiskChange(
        vm=vm.id,
        node=node,
        minor=disk.minor,
        created_index=tx.index,
        name=vm.name,
        step=step,
        volume=disk.volume_number,
        pool=disk.pool,
        backing=disk.backing,
        size_bytes=disk.size_bytes,
        booked_bytes=booked_bytes,
        image=image,
        keeps=keeps,
    )
    tx.insert("disk_change", **msgspec.structs.asdict(part))
