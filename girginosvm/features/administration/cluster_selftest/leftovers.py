"""Finds what runs of the acceptance test have left, and the ordinary commands that delete it.

Everything is found by its ID in ``selftest_object``, never by its name or project, which a user could choose too.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.action import Command
from girginosvm.features.administration.cluster_selftest.records import NAME_PREFIX, OwnObject
from girginosvm.features.backup.vm_backup.commands import RemoveVmBackup
from girginosvm.features.network.network.commands import RemoveNetwork
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.storage.pool.commands import DeleteDisk
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.state.records import Database

_BATCH: Final = 100
_MAX_NAMES: Final = 10
_OF_ENDED_RUN: Final = "o.run NOT IN (SELECT id FROM selftest_run WHERE state = 'running')"
# A failover keeps the old copy of a disk. Its path has the ID of its VM.
_IS_ITS_DISK: Final = f"d.vm_name GLOB '{NAME_PREFIX}*' AND instr(d.path, o.id)"
_HAS_VM: Final = """(EXISTS (SELECT 1 FROM vm WHERE id = o.id) OR EXISTS (SELECT 1 FROM vm_backup WHERE vm = o.id)
  OR EXISTS (SELECT 1 FROM vm_leftover WHERE vm = o.id) OR EXISTS (SELECT 1 FROM replica WHERE vm = o.id))"""
_EXISTS: Final = f"""CASE o.kind
  WHEN 'vm' THEN {_HAS_VM} OR EXISTS (SELECT 1 FROM disk_kept d WHERE {_IS_ITS_DISK})
  WHEN 'network' THEN EXISTS (SELECT 1 FROM network WHERE id = o.id)
  WHEN 'image' THEN EXISTS (SELECT 1 FROM image WHERE id = o.id) OR EXISTS (SELECT 1 FROM image_gone WHERE id = o.id)
  ELSE true END"""
_HAS_NO_VMS: Final = (
    "NOT EXISTS (SELECT 1 FROM selftest_object v CROSS JOIN vm ON vm.id = v.id WHERE v.run = o.run AND v.kind = 'vm')"
)


def _ids(db: Database, kind: str, table: str, condition: str) -> list[str]:
    sql = (
        f"SELECT d.id FROM selftest_object o CROSS JOIN {table} d WHERE o.kind = ? AND {_OF_ENDED_RUN} AND {condition} "
        f"ORDER BY d.id LIMIT {_BATCH}"
    )
    return db.column(sql, (kind,))


def deletions(db: Database) -> dict[str, Command]:
    """Return the commands that can delete something now, by the ID of their object."""
    vms = _ids(db, "vm", "vm", "d.id = o.id AND d.doomed <> 'purge'")
    backups = _ids(db, "vm", "vm_backup", "d.vm = o.id AND d.deleter = ''")
    disks = _ids(db, "vm", "disk_kept", f"{_IS_ITS_DISK} AND NOT d.deleting")
    networks = _ids(db, "network", "network", f"d.id = o.id AND {_HAS_NO_VMS}")
    images = _ids(db, "image", "image", f"d.id = o.id AND {_HAS_NO_VMS}")
    return {
        **{vm: DestroyVm(vm=vm, purge=True, force=True) for vm in vms},
        **{backup: RemoveVmBackup(backup=backup) for backup in backups},
        **{disk: DeleteDisk(disk=disk) for disk in disks},
        **{network: RemoveNetwork(network=network) for network in networks},
        **{image: RemoveImage(image=image) for image in images},
    }


def unused_repositories(db: Database, node: str, *, of_removed_nodes: bool) -> list[OwnObject]:
    """Return the repositories that a node has to delete. Their VMs are gone, so nothing writes to them any more."""
    sql = (
        f"SELECT * FROM selftest_object o WHERE kind = 'repository' AND {_OF_ENDED_RUN} "
        f"AND (node = ? OR ? AND node NOT IN (SELECT id FROM node)) AND NOT {_HAS_VM} ORDER BY id LIMIT {_BATCH}"
    )
    return db.load(OwnObject, sql, (node, int(of_removed_nodes)))


def gone_objects(db: Database) -> list[OwnObject]:
    """Return objects that no host has any more. After a restore of the center, a host may still bring one back."""
    sql = f"SELECT * FROM selftest_object o WHERE {_OF_ENDED_RUN} AND NOT {_EXISTS} ORDER BY id, kind LIMIT {_BATCH}"
    return [] if is_paused(db) else db.load(OwnObject, sql)


def names(db: Database, run: str = "") -> list[str]:
    """Return the names of the first objects of a run, or of all runs that have ended their steps."""
    sql = f"SELECT DISTINCT name FROM selftest_object o WHERE ? IN ('', run) AND {_OF_ENDED_RUN} ORDER BY name LIMIT ?"
    return db.column(sql, (run, _MAX_NAMES))
