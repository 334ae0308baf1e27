"""Resumes a paused guest if it may write to its disks. These functions run in threads of the connection."""

from __future__ import annotations

from typing import Any, Final

import libvirt

from girginosvm.core.host.host_types import PowerState
from girginosvm.hypervisor.backup.carriers import Carriers
from girginosvm.hypervisor.disk_switch import require_defined_disks, still_copying
from girginosvm.hypervisor.libvirt.disk_copy import is_copying
from girginosvm.hypervisor.libvirt.domain_xml import parse_domain
from girginosvm.hypervisor.libvirt.managed_domains import require_running
from girginosvm.hypervisor.libvirt.states import to_power_state
from girginosvm.hypervisor.qemu_monitor import monitor_if_known
from girginosvm.hypervisor.shared_disks.gate import WriteGate, disks_of, shared, with_clients
from girginosvm.hypervisor.shared_disks.qemu_commands import QemuCommand

LOCK_COMMAND: Final = QemuCommand("blockdev-set-active", since=10)


def disks_to_wait_for(domain: Any, gate: WriteGate) -> tuple[str, ...]:
    """Return the disks whose pools have to answer before a domain boots or continues."""
    if not domain.isActive():
        return shared(disks_of(domain))
    disks = with_clients(disks_of(domain))
    is_paused = disks and to_power_state(*domain.state())[0] is PowerState.PAUSED
    return disks if is_paused and not gate.is_recorded_arrival(domain, disks) else ()


def lock_disks(connection: Any, vm: str) -> None:
    """Activate the disks of a paused guest. QEMU otherwise does that, and takes their locks, only when it continues."""
    domain = require_running(connection, vm)
    if domain.state()[0] == libvirt.VIR_DOMAIN_PAUSED:
        monitor_if_known(domain, LOCK_COMMAND.name, active=True)


def resume_guest(domain: Any, gate: WriteGate, carriers: Carriers | None) -> None:
    """Let a guest continue that is paused or has suspended itself."""
    if domain.state()[0] == libvirt.VIR_DOMAIN_PMSUSPENDED:
        gate.admit(domain)
        domain.pMWakeup(0)
    elif to_power_state(*domain.state())[0] is PowerState.PAUSED:
        if is_copying(domain):  # first: when the copy has ended, the disks below are final
            raise still_copying(domain.name())
        used, defined = (parse_domain(domain.XMLDesc(flag)).disks for flag in (0, libvirt.VIR_DOMAIN_XML_INACTIVE))
        require_defined_disks(domain.name(), used, defined)
        gate.resume(domain)
        if carriers is not None:
            carriers.take_arrivals(domain)
