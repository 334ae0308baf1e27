"""Decides, when a team's command is applied, whether its project was offered all that the command begins to use.

What a VM has already needs no offer as long as it stays in its project. A further disk, interface or address does.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from girginosvm.core.access import needs_grant
from girginosvm.core.action import Command
from girginosvm.core.errors import Forbidden, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import find_project, resolve_project
from girginosvm.features.access.grant.decision import resources_of
from girginosvm.features.access.grant.offered import SharedKind, name_of_shared, needs_offers, short_list, usable
from girginosvm.features.backup.vm_backup.service import get_readable_backup
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.backup.vm_restore.in_place import plan_in_place
from girginosvm.features.backup.vm_restore.new_vm_plan import plan_new_vm
from girginosvm.features.storage.pool.records import find_retained_disk
from girginosvm.features.vm.hardware.attachment import AttachDisk
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import AddDisk
from girginosvm.features.vm.interface.commands import AddVmAddress, ChangeInterface
from girginosvm.features.vm.passthrough.records import devices_of
from girginosvm.features.vm.passthrough.service import devices_of_plan
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Vm, disks_of, find_vm, nics_of
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_KIND_OF_RESOURCE: Final[dict[str, SharedKind]] = {
    "plan": "plan",
    "image": "image",
    "network": "network",
    "destination": "destination",
    "pool": "pool",
    "device-mapping": "device",
}


class _Use(NamedTuple):
    """An object that a command begins to use. ``field`` is the one with which the user can choose another object."""

    kind: SharedKind
    object_id: str
    field: str = ""


def require_offers(tx: Tx, command: Command) -> None:
    """Raise Forbidden ``not-offered`` if a team's command needs an object that its project may not use."""
    if not (needs_grant(tx.actor, type(command).action.permission) and needs_offers(tx)):
        return
    project, uses = _uses_of_restore(tx, command) if isinstance(command, RestoreBackup) else _uses_of(tx, command)
    devices = [
        _Use("device", name) for use in uses if use.kind == "plan" for name in devices_of_plan(tx, use.object_id)
    ]
    for kind, object_id, field in dict.fromkeys([*uses, *devices]):
        # The command itself reports an object that does not exist.
        if (name := name_of_shared(tx, kind, object_id)) and object_id not in usable(tx, kind, project):
            raise not_offered(tx, kind, name, project, field)


def not_offered(db: Database, kind: SharedKind, name: str, project: str, field: str = "") -> Forbidden:
    """Return the error for an object that a project may not use, with those that it may use instead."""
    detail = phrase("{resource} {name} is not offered to project {project}", resource=kind, name=name, project=project)
    names = list(usable(db, kind, project).values())
    hint = phrase("ask an administrator to offer it")
    if names and field:
        hint = phrase("ask an administrator to offer it, or name one of these: {names}", names=short_list(names))
    return Forbidden("not-offered", detail, hint=hint, errors=(field_error(f"/{field}", detail),) if field else ())


def _uses_of(tx: Tx, command: Command) -> tuple[str, list[_Use]]:
    """Return the project in which a command uses objects, and these objects. Each field that names one counts."""
    vm = find_vm(tx, getattr(command, "vm", "") or "")
    project = vm.project if vm else ""
    if text := getattr(command, "project", None):
        found = find_project(tx, resolve_project(tx, text) or "")
        project = found.name if found else text
    named = [
        _Use(_KIND_OF_RESOURCE[resource], value, name)
        for name, resource in resources_of(type(command)).items()
        if resource in _KIND_OF_RESOURCE and (value := getattr(command, name))
    ]
    if vm is None:
        return project, named
    if isinstance(command, ChangeVm) and project != vm.project:
        own = [_Use("device", device.mapping) for device in devices_of(tx, vm.id) if not device.from_plan]
        replaced = {use.field for use in named}
        brought = [use for use in [*_hardware_of(tx, vm), *own] if use.kind not in replaced]
        return project, [*named, *brought]
    kept = set(_kept(tx, command, vm))
    return project, [*(use for use in named if use[:2] not in kept), *_implied(tx, command, vm)]


def _hardware_of(tx: Tx, vm: Vm) -> list[_Use]:
    return [
        *(_Use("pool", disk.pool) for disk in disks_of(tx, vm.id)),
        *(_Use("network", nic.network) for nic in nics_of(tx, vm.id)),
        _Use("plan", get_options(tx, vm.id).plan),
    ]


def _kept(tx: Tx, command: Command, vm: Vm) -> Iterator[tuple[SharedKind, str]]:
    """Yield what a command may name without an offer, since the VM has it in that very place."""
    match command:
        case ChangeVm():
            options = get_options(tx, vm.id)
            yield from (("image", options.iso), ("image", options.second_iso))
            from_plan = [device.mapping for device in devices_of(tx, vm.id) if device.from_plan]
            if sorted(from_plan) == sorted(devices_of_plan(tx, options.plan)):  # or else it would get further ones
                yield "plan", options.plan
        case RebuildVm():
            yield "image", vm.image
        case ChangeInterface():
            yield from (("network", nic.network) for nic in nics_of(tx, vm.id) if nic.n == command.number)


def _implied(tx: Tx, command: Command, vm: Vm) -> list[_Use]:
    """Return the objects that a command begins to use without naming them."""
    match command:
        case CloneVm():
            uses = [use for use in _hardware_of(tx, vm) if not (use.kind == "pool" and command.pool)]
            return [use._replace(field="pool") if use.kind == "pool" else use for use in uses]
        case AddDisk(pool=""):
            return [_Use("pool", disk.pool, "pool") for disk in disks_of(tx, vm.id)[:1]]
        case AttachDisk(pool="") if retained := find_retained_disk(tx, command.disk):
            # A disk from another project is a new use of its pool. One that replaces a disk cannot change its pool.
            field = "pool" if command.replace is None else ""
            return [] if retained.project == vm.project else [_Use("pool", retained.pool, field)]
        case AddVmAddress():
            return [_Use("network", nic.network) for nic in nics_of(tx, vm.id) if nic.n == command.number]
    return []


def _uses_of_restore(tx: Tx, command: RestoreBackup) -> tuple[str, list[_Use]]:
    backup, request = get_readable_backup(tx, command.backup), command.as_request()
    if command.replace:
        in_place = plan_in_place(tx, backup, request)
        present = {disk.n: disk.pool for disk in disks_of(tx, in_place.vm.id)}
        pools = [pool.id for disk, pool in in_place.pools.items() if present.get(disk.number) != pool.id]
        return in_place.vm.project, [_Use("pool", pool, "pool") for pool in pools]
    plan = plan_new_vm(tx, backup, request)
    return backup.project, [
        *(_Use("pool", pool.id, "pool") for pool in plan.pools.values()),
        *(_Use("network", network.id, "networks") for network in plan.networks.values()),
        _Use("plan", plan.spec.options.plan),
    ]
