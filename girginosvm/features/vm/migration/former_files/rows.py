"""Books the former files of a moving VM on the target, and gives them to its snapshots at the end."""

from __future__ import annotations

import msgspec

from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.migration.disks import LeftoverDisk
from girginosvm.features.vm.migration.former_files.plan import MovingFile, plan_files
from girginosvm.features.vm.snapshot import volumes
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def moving_files(db: Reader | Tx, vm: str) -> list[MovingFile]:
    """Return the files that the migration of a VM takes along, in the order in which they are sent."""
    return db.load(MovingFile, "SELECT * FROM vm_migration_file WHERE vm = ? ORDER BY path", (vm,))


@since(level=3)
def book_files(tx: Tx, vm: Vm, target: str, pool: str) -> None:
    """Book the files of a new migration on its target, which fetches their images. The disks are booked already."""
    for file in plan_files(tx, vm, target, pool=pool, taken={}):
        tx.insert("vm_migration_file", vm=vm.id, node=target, **msgspec.structs.asdict(file))
        if file.image:
            images.request_copy(tx, file.image, target)


def arriving_files(db: Reader | Tx, vm: str) -> tuple[LeftoverDisk, ...]:
    """Return what the target of a migration may have of these files."""
    return tuple(LeftoverDisk(file.new_path, file.pool, file.size_bytes, file.image) for file in moving_files(db, vm))


def hand_files_over(tx: Tx, vm: Vm, target: str) -> tuple[LeftoverDisk, ...]:
    """Let the snapshots use the copies on the target, and return the originals that the source has to delete.

    A copy has only the snapshots. So a former disk that the user keeps stays on the source, as a retained disk.
    """
    originals = []
    for file in moving_files(tx, vm.id):
        size_bytes = file.size_bytes if file.is_disk else 0
        is_needed = storage.holds_snapshots(tx, file.path)
        if file.is_disk and volumes.is_kept(tx, file.path):
            storage.retain_again(tx, vm.node, file.path, size_bytes=size_bytes, vm=vm.id)
        elif is_needed and (old := storage.remove_retained_disk(tx, vm.node, file.path)):
            # It keeps its ID and its project, so quotas and usage records go on counting it.
            storage.put_back(tx, msgspec.structs.replace(old, node=target, path=file.new_path, pool=file.pool))
            originals.append(LeftoverDisk(old.path, old.pool, old.size_bytes, old.image))
        volumes.keep_on_node(tx, vm, target, file.new_path, pool=file.pool, size_bytes=size_bytes, image=file.image)
        volumes.use_copy(tx, file.path, file.new_path)
        if not is_needed:
            storage.purge_disk(tx, target, file.new_path)
    return tuple(originals)
