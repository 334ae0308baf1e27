"""Reads the settings of a VM that a backup keeps."""

from __future__ import annotations

import msgspec

from girginosvm.features.backup.vm_backup.manifest import SavedDisk, SavedNic, VmSpec
from girginosvm.features.cluster.processor.pinning_service import find_pinning
from girginosvm.features.cluster.processor.service import get_settings
from girginosvm.features.network.firewall.records import find_firewall
from girginosvm.features.network.firewall.service import policy_without_groups
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.replication.replica.service import uses_replicas
from girginosvm.features.shared.restore_pause import present_line
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.vm.schedule.service import exported_schedules
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Vm, disks_of, nics_of
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.saved_settings import read_settings
from girginosvm.state.tx import Tx


def load_spec(reader: Reader | Tx, vm: Vm) -> VmSpec:
    """Return the present settings of a VM that was not adopted."""
    processor, stored_firewall = get_settings(reader, vm.id), find_firewall(reader, vm.id)
    firewall = stored_firewall.confirmed_policy if stored_firewall else None
    plain_firewall = policy_without_groups(reader, vm.id)
    return VmSpec(
        id=vm.id,
        name=vm.name,
        project=vm.project,
        project_id=reader.value("SELECT id FROM project WHERE name = ?", (vm.project,)) or "",
        vcpu=vm.vcpu,
        memory_bytes=vm.memory_bytes,
        firmware="uefi" if vm.firmware == "uefi" else "bios",
        disks=tuple(
            SavedDisk(number=disk.n, size_bytes=disk.size_bytes, pool=get_pool(reader, disk.pool).name)
            for disk in disks_of(reader, vm.id)
        ),
        nics=saved_nics(reader, vm.id),
        options=get_options(reader, vm.id).without_isos(),
        cpu_model=processor.cpu_model,
        machine_type=processor.machine_type,
        has_dedicated_cores=find_pinning(reader, vm.id, vm.node) is not None,
        guest_probe=reader.value("SELECT probe FROM guest_probe WHERE vm = ?", (vm.id,)) or "",
        is_replicated=uses_replicas(reader, vm.id),
        is_encrypted=clear_text.encrypted_pool_of(reader, vm.id) is not None,
        image_name=vm.image_name,
        ssh_keys=tuple(msgspec.json.decode(vm.ssh_keys)),
        tags=tuple(msgspec.json.decode(vm.tags)),
        notes=vm.notes,
        external_id=vm.external_id,
        anti_affinity=vm.anti_affinity,
        anti_affinity_soft=vm.anti_affinity_soft,
        firewall=firewall,
        plain_firewall=None if plain_firewall == firewall else plain_firewall,
        schedules=exported_schedules(reader, vm.id),
        settings=read_settings(reader, reader.holdings, "?", vm.id).get(vm.id, {}),
        was_on=vm.power == "on",
        line_s=present_line(reader),
    )


def saved_nics(reader: Database, vm: str) -> tuple[SavedNic, ...]:
    """Return the present interfaces of a VM as a backup has them."""
    numbers = {nic.mac: nic.n for nic in nics_of(reader, vm)}
    return tuple(
        SavedNic(
            number=numbers[nic.mac],
            network=nic.network.name,
            mac=nic.mac,
            address=nic.address,
            address6=nic.address6,
            secondary=nic.secondary,
        )
        for nic in interfaces_of(reader, vm)
    )
