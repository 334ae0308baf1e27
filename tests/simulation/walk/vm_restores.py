"""The actions that restore backups, and the worker that reads the archive for them."""

from __future__ import annotations

from tests.simulation.walk.choices import NoChoice
from tests.simulation.walk.stored_chunks import disk_chunks, file_chunks, place_of

_MAX_VMS = 7


async def write_disks(archive, job, progress):
    """Stand in for the job ``RestoreDisks``. The disks have other data until it ends."""
    for disk in job.disks:
        _write(disk, "half")
    await archive.connect(archive.duration_s if job.disks else 0.5, job.repository)
    place = place_of(job.repository)
    saved = archive.damage.get_snapshot(place, job.snapshot)
    read_disks = [] if job.only_zeros else [disk.name for disk in job.disks]
    archive.damage.read(place, file_chunks(saved, job.files) | disk_chunks(saved, read_disks))
    for disk in job.disks:
        _write(disk, saved.disks[disk.name])
    return {name: content for name, content in saved.files.items() if name in job.files}


def _write(disk, marker):
    with open(disk.path, "r+b") as file:
        file.write(marker.encode().ljust(64, b"\0"))


def is_restored(file, fields):
    """Whether a request names this disk of its backup, or names none."""
    return not fields.get("disks") or file in [f"disk{number}.raw" for number in fields["disks"]]


def kept_disks(backup, vm, fields):
    """The numbers of the disks that a restore must leave as they are."""
    if fields.get("disks"):
        return [disk.number for disk in vm.disks if disk.number not in fields["disks"]]
    excluded = [disk.number for disk in vm.disks if not disk.backup or disk.number in backup.excluded_disks]
    return excluded if fields.get("replace") else []


def _change_disk(c):
    vm = c.suitable_vm()
    return {"vm": vm.name, "number": vm.disks[-1].number, "backup": c.chance(0.3)}


def _restore(c):
    backup = c.item("ListVmBackups", lambda each: each.state == "complete")
    exists = any(vm.id == backup.vm for vm in c.cluster.vms())
    fields = {"backup": backup.id, "start": c.chance(0.7)} | c.one({}, {}, {"pool": c.pool()})
    if exists and c.chance(0.7):
        return fields | {"replace": True} | c.one({}, {}, {"disks": [c.one(0, 1)]})
    if len(c.cluster.vms()) >= _MAX_VMS:
        raise NoChoice
    return fields | ({"name": c.name("vm")} if exists else {}) | c.one({}, {"node": c.node()})


# Drawn together with those of backups.
RESTORE_COMMANDS = {"RestoreBackup": (50, _restore), "ChangeDisk": (10, _change_disk)}
RESTORE_REPORTS = {"ReportRestoredDisks", "ReplicateRestoredVm"}
