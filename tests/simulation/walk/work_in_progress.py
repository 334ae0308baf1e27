"""Each kind of work in progress, for ``test_work_in_progress.py``."""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from tests.simulation.walk.imports import SOURCE
from tests.simulation.walk.sequences import step

_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl ada"


class Work(NamedTuple):
    """``steps`` are actions with their fields; the last one begins the work, which goes on until the query ``stage``
    has a row. ``needs`` names the objects that cannot be removed then."""

    steps: tuple[tuple[str, dict], ...]
    needs: frozenset[str]
    stage: str

    async def begin(self, run):
        """Besides what a sequence begins with, the cluster gets unused objects of all kinds. "other" is on h2."""
        await run.do("upload_image", node="h2", name="other")
        await run.do("upload_image", node="h1", name="cd", iso=True)
        await run.do("AddPool", name="big", path="/srv/big")
        await run.do("AddNetwork", name="lan", bridge="br1", cidr="10.1.0.0/24")
        await run.do("CreateVpc", name="private", cidr="10.200.0.0/24")
        await run.do("AddPlan", name="vps-1", vcpu=1, memory_mb=1024)
        await step(run, "SetGroup", name="admins", rules=[{"protocol": "tcp", "ports": "22"}])
        *preparation, (action, fields) = self.steps
        for each, its_fields in preparation:
            await step(run, each, **its_fields)
        if action in ("DeleteDisk", "AttachDisk"):
            fields = fields | {"disk": run.cluster.list("ListDisks")[0].id}
        if action == "RestoreBackup":
            fields = fields | {"backup": run.cluster.list("ListVmBackups")[0].id}
        assert await run.do(action, **fields) == ""
        async with asyncio.timeout(200):
            while not run.cluster.engine.rows(self.stage):  # noqa: ASYNC110 - the time is virtual
                await asyncio.sleep(0.001 if "leftover" in self.stage else 0.05)


def _work(*steps, needs="", stage="SELECT 1"):
    return Work(steps, frozenset(needs.split()), stage)


def _web(action, /, **fields):
    return action, {"vm": "web", **fields}


_COPYING = "SELECT 1 FROM vm_migration WHERE state = 'copying'"
_LEFTOVER = "SELECT 1 FROM vm_leftover"
_SNAPSHOT, _DISK = _web("CreateSnapshot", name="before"), _web("AddDisk", size_gb=1, pool="big")
_MIGRATE, _MOVE = _web("MigrateVm", target="h2", pool="big"), _web("MigrateVm", pool="big")
_PREPARE = _web("PrepareVm")
_BACKUP = ("add_destination", {"name": "nas"}), _web("RunVmBackup")
_REPLACE = "RestoreBackup", {"replace": True, "pool": "big"}
_CREATE = {"name": "db", "image": "other", "node": "h1", "pool": "big", "network": "lan", "plan": "vps-1"}

WORK = {
    "creation": _work(("CreateVm", _CREATE), needs="other big lan h2"),
    "creation of a full copy": _work(("CreateVm", _CREATE | {"full_copy": True}), needs="other big lan h2"),
    "stop": _work(_web("StopVm")),
    "deletion": _work(_web("DestroyVm", force=True, purge=True)),
    "deletion that keeps the disks": _work(_DISK, _web("DestroyVm", force=True), needs="big"),
    "new disk": _work(_DISK, needs="big"),
    "larger disk": _work(_web("GrowDisk", size_gb=15)),
    "move of one disk": _work(_DISK, _web("MoveDisk", pool="big"), needs="big"),
    "removal of a disk": _work(_DISK, _web("DetachDisk", number=1, purge=True), needs="big"),
    "attachment": _work(_DISK, _web("DetachDisk", number=1), _web("AttachDisk"), needs="big"),
    "attachment of a copy": _work(_DISK, _web("DetachDisk", number=1), _web("AttachDisk", pool="default"), needs="big"),
    "deletion of a retained disk": _work(_DISK, _web("DetachDisk", number=1), ("DeleteDisk", {}), needs="big"),
    "new interface": _work(_web("AddInterface", network="private"), needs="private"),
    "changed interface": _work(_web("ChangeInterface", network="private", mac="auto")),
    "removal of an interface": _work(
        _web("AddInterface", network="lan"), _web("RemoveInterface", number=1), needs="lan"
    ),
    "ISO image": _work(_web("ChangeVm", iso="cd"), needs="cd"),
    "change of plan": _work(_web("ChangeVm", plan="vps-1")),
    "rebuild": _work(_web("RebuildVm", image="other", confirm=True), needs="other h2"),
    "snapshot": _work(_web("CreateSnapshot", name="now", memory=True)),
    "scheduled snapshot": _work(
        _web("AddSchedule", action="snapshot", cron="* * * * *", keep=1), stage="SELECT 1 FROM vm_task"
    ),
    "revert": _work(_SNAPSHOT, _web("RevertSnapshot", snapshot="before")),
    "deletion of a snapshot": _work(_SNAPSHOT, _web("DeleteSnapshot", snapshot="before")),
    "clone": _work(_web("CloneVm", name="db")),
    "clone of a snapshot": _work(_SNAPSHOT, _web("CloneVm", name="db", snapshot="before")),
    "network reset": _work(_web("ResetNetwork", snapshot=True)),
    "SSH keys": _work(_web("AddSshKeys", keys=_KEY)),
    "password": _work(_web("SetGuestPassword", password="a long new password")),
    "firewall on trial": _work(
        _web("SetFirewall", groups=["admins"]), _web("SetPreset", name="web", confirm_within="1m"), needs="admins"
    ),
    "migration that prepares": _work(_MIGRATE, needs="big h2"),
    "migration that copies": _work(_MIGRATE, needs="big h2", stage=_COPYING),
    "migration that is complete": _work(_MIGRATE, needs="big h2", stage=_LEFTOVER),
    "migration of snapshots": _work(
        _web("CreateSnapshot", name="now", memory=True), _MIGRATE, needs="big h2", stage=_COPYING
    ),
    "move between pools": _work(_MOVE, needs="big"),
    "old disks of a move": _work(_MOVE, needs="big", stage=_LEFTOVER),
    "evacuation": _work(("BeginMaintenance", {"node": "h1"}), needs="h2", stage=_COPYING),
    "batch of migrations": _work(("MigrateVms", {"vms": ["web"]}), needs="h2"),
    "batch of snapshots": _work(("SnapshotVms", {"vms": ["web"], "name": "all"})),
    "ha prepare": _work(_PREPARE),
    "ha unprepare": _work(_PREPARE, _web("UnprepareVm")),
    "new replicated disk": _work(
        _PREPARE, _DISK, needs="big", stage="SELECT 1 FROM disk_change WHERE step = 'attached'"
    ),
    "larger replicated disk": _work(_PREPARE, _web("GrowDisk", size_gb=15)),
    "removal of a replicated disk": _work(
        _DISK, _PREPARE, _web("DetachDisk", number=1, purge=True), needs="big", stage="SELECT 1 FROM disk_change"
    ),
    "replicated rebuild": _work(_PREPARE, _web("RebuildVm", image="other", confirm=True), needs="other h2"),
    "replicated migration": _work(_PREPARE, _web("MigrateVm"), needs="h2", stage=_COPYING),
    "deletion of a replicated VM": _work(_PREPARE, _web("DestroyVm", force=True)),
    "backup": _work(
        ("add_destination", {"name": "nas"}), _web("RunVmBackup"), stage="SELECT 1 FROM backup_run WHERE attempts"
    ),
    "copy of a backup": _work(
        *_BACKUP,
        ("add_destination", {"name": "cloud"}),
        ("CopyBackups", {"destination": "nas", "to": "cloud", "node": "h1"}),
        stage="SELECT 1 FROM backup_copy WHERE repository <> ''",
    ),
    "restore as a new VM": _work(*_BACKUP, ("RestoreBackup", {"name": "db", "node": "h1", "pool": "big"}), needs="big"),
    "import": _work(
        ("StartImport", SOURCE | {"name": "db", "node": "h1", "pool": "big", "network": "lan"}), needs="big lan"
    ),
    "restore in place": _work(*_BACKUP, _REPLACE, needs="big"),
    "replicated restore": _work(_PREPARE, *_BACKUP, _REPLACE, needs="big"),
    "deletion of an image": _work(("RemoveImage", {"image": "cd"})),
}
