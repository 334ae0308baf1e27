"""Says what the VMs of a host lose in a cluster with a lower feature level, and whether the host may join it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from girginosvm.core.feature_levels import fields_newer_than, newest_version
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.join.commands import JoinVm
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.features.vm.vm.options import options_after
from girginosvm.state.reader import Reader

# What users call the rows of a table, or an option of a VM. The others are named as they are.
_SETTINGS: Final = {
    "boot_disks": "boot order of disks",
    "device_booking": "PCI and USB devices",
    "disconnected": "disconnected interfaces",
    "nested": "nested virtualization",
    "port_forward": "forwarded ports",
    "port_forward_range": "forwarded ranges of ports",
    "protection_wish": "the setting that protects them",
    "smbios_uuid": "SMBIOS UUID",
    "snapshot_instance": "cloud-init instances of snapshots",
    "snapshot_volume": "snapshots outside of disks",
    "trunks": "VLAN trunks",
    "vm_delete_protection": "delete protection",
    "vm_device": "PCI and USB devices",
    "vm_excluded_disk": "disks left out of backups",
    "vm_extra": "additions to the plan",
    "vm_location": "location",
    "vm_processor": "CPU model and machine type",
}
_MAX_NAMED_VMS: Final = 20


class LevelCheck(NamedTuple):
    """What speaks against a join: ``conflicts`` refuse it, ``warnings`` do not."""

    conflicts: tuple[Message, ...] = ()
    warnings: tuple[Message, ...] = ()


def check_level(
    reader: Reader, vms: Sequence[JoinVm], level: int, table_levels: Mapping[str, int], *, can_wait: bool
) -> LevelCheck:
    """Compare this host with a cluster at ``level``. ``table_levels`` has the level that each table needs.

    A host that has lost its cluster cannot wait: it could neither manage its VMs nor switch the safeguard off.
    """
    own_level = reader.level
    sql = "SELECT name FROM pool_key ORDER BY name, id"
    if can_wait and (pool := reader.value(sql)) and level < table_levels["pool_key"]:
        return LevelCheck(
            (
                phrase(
                    "storage pool {name} is encrypted, which needs feature level 5; update that cluster first",
                    name=pool,
                ),
            )
        )
    if not vms or level >= own_level:
        return LevelCheck()
    losses = [(vm.name, names) for vm in vms if (names := _lost_settings(vm, level, table_levels))]
    warnings = [
        phrase("VM {name} loses at feature level {level}: {settings}", name=name, level=level, settings=names)
        for name, names in losses[:_MAX_NAMED_VMS]
    ]
    if further := len(losses[_MAX_NAMED_VMS:]):
        warnings.append(phrase("further VMs that lose settings: {count}", count=further))
    if can_wait and is_safeguard_on(reader, "join-level"):
        conflict = phrase(
            "this host has VMs and feature level {own_level}, but that cluster has level {level}, where VMs can lose "
            "settings; update that cluster first, or accept the loss on this host with "
            "`girginosvm cluster safeguard set join-level --no-enabled`",
            own_level=own_level,
            level=level,
        )
        return LevelCheck((conflict,), tuple(warnings))
    return LevelCheck((), tuple(warnings))


def _lost_settings(vm: JoinVm, level: int, table_levels: Mapping[str, int]) -> str:
    unknown_fields = fields_newer_than(JoinVm, newest_version(JoinVm.action.levels, level))
    tables = {row.table for row in vm.rows if "rows" in unknown_fields or table_levels[row.table] > level}
    names = tables - {"vm_found"}  # the host reports its state again
    names |= {name for name in unknown_fields if name not in ("rows", "project_id") and getattr(vm, name)}
    if options := vm.options:
        names |= {name for name in options_after(level) if options.without([name]) != options}
    return ", ".join(sorted({_SETTINGS.get(name, name.replace("_", " ")) for name in names}))
