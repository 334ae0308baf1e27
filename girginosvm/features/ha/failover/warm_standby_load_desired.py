"""Reads from the database for which VMs a node may keep a warm standby."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import msgspec

from girginosvm.features.replication.firmware.uefi_transfer import logged_variables
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection.service import ALL_NODES, NODES, PROTECTIONS
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host.load_desired import desired_vm, moving_vms, standby_vms
from girginosvm.state.reader import Reader

# From this feature level on, a standby node keeps the interfaces of a VM closed.
_LEVEL: Final = 3
# A node sees the end of its former clients only while it has no QEMU for their VM.
_STANDBY_OF: Final = f"""SELECT s.vm, protected FROM {NODES} r JOIN {PROTECTIONS} s ON s.vm = r.vm
  JOIN vm ON vm.id = r.vm WHERE r.node = ?1 AND vm.node <> ?1 AND ?2 IN ('', r.vm)
  AND NOT EXISTS (SELECT 1 FROM disk_client c WHERE c.vm = r.vm AND +c.node = ?1 AND NOT c.has_ended) ORDER BY r.vm"""
_OWN_VMS: Final = """SELECT id, power = 'on' AND doomed = '' FROM vm
  WHERE id IN (SELECT value FROM json_each(?)) AND +node = ? ORDER BY id"""


class Candidate(msgspec.Struct, frozen=True):
    """A VM that this node would start after a failover, with the UEFI variables that it would get."""

    vm: DesiredVm
    variables: bytes
    is_protected: bool


class WarmStandbyRows(msgspec.Struct, frozen=True):
    """``starting`` are the VMs of this node that are to run. The files of those ``in_use`` belong to the VM itself,
    since it is here, arrives or has just left. ``prepared`` are all VMs in whose protection it has a part."""

    candidates: dict[str, Candidate]
    starting: frozenset[str]
    in_use: frozenset[str]
    prepared: frozenset[str]


def load_warm_standbys(
    reader: Reader, context: NodeContext, only_vm: str = "", known: Collection[str] = ()
) -> WarmStandbyRows:
    """Return the rows for all VMs, or those for one. ``known`` are VMs that may have a warm standby here. Other VMs of
    this node are left out, unless they are prepared for a failover."""
    node = context.node
    prepared = frozenset(reader.column(f"SELECT vm FROM {ALL_NODES} WHERE node = ? ORDER BY vm", (node,)))
    ids = msgspec.json.encode([only_vm] if only_vm else prepared.union(known)).decode()
    own, (_, moving) = reader.mapping(_OWN_VMS, (ids, node)), moving_vms(reader, node)
    is_enabled = reader.level >= _LEVEL and context.settings.ha_warm_standby
    protected = reader.mapping(_STANDBY_OF, (node, only_vm)) if is_enabled else {}
    vms: tuple[DesiredVm, ...] = ()
    if protected:
        vms = (desired_vm(reader, context, only_vm),) if only_vm else standby_vms(reader, context)
    return WarmStandbyRows(
        candidates={
            vm.id: Candidate(vm, logged_variables(reader, context, vm.id, vm.firmware), bool(protected[vm.id]))
            for vm in vms
            if vm.id in protected and vm.id not in moving and _can_wait(vm) and fences.can_fail_over(reader, vm.id)
        },
        starting=frozenset(vm for vm, is_on in own.items() if is_on and vm not in moving),
        in_use=moving.union(own),
        prepared=prepared,
    )


def _can_wait(vm: DesiredVm) -> bool:
    """Whether QEMU can be started in advance. swtpm would begin with a state that the VM does not have."""
    if vm.power != "on" or vm.deletion or vm.adopted or vm.options.tpm or vm.iso_waiting_for:
        return False
    # QEMU cannot attach a SATA disk later. With a host device, it would take all memory of the guest at once.
    return vm.options.disk_bus == "virtio" and not vm.host_devices
