"""The driver ``Devices`` of a real host. Disks are recognized by their serial number, interfaces by their MAC."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import SECOND_ISO_SERIAL, SEED_SERIAL, DiskSpec, DomainSpec, Limits
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.host.vm_types import Definition
from girginosvm.core.system import path_checks
from girginosvm.hypervisor.foreign_definition import data_targets, find_losses, find_obstacles
from girginosvm.hypervisor.growth.hotplug import grow_guest
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.definition_settings import read_definition
from girginosvm.hypervisor.libvirt.domain_xml import (
    disk_limits,
    domain_xml,
    network_limit,
    parse_domain,
)
from girginosvm.hypervisor.libvirt.managed_domains import find_running, require_domain, require_managed
from girginosvm.hypervisor.libvirt.tuning_xml import assign_io_thread, io_threads
from girginosvm.hypervisor.passthrough.device_xml import ordinary_interfaces
from girginosvm.hypervisor.shared_disks.gate import WriteGate, shared
from girginosvm.hypervisor.shared_disks.source_xml import set_disk_path, source_path
from girginosvm.hypervisor.shared_disks.stopped import StoppedDisks
from girginosvm.hypervisor.storage import lvm_growth
from girginosvm.hypervisor.windows.sata import require_sata_disks_stay

_LIVE: Final = libvirt.VIR_DOMAIN_AFFECT_LIVE
_RELEASE_TIMEOUT_S: Final = 60.0  # Linux waits 5 s before it releases a device
_GROWTH_TIMEOUT_S: Final = 120.0
_POLL_S: Final = 0.25


async def _not_connected(path: str, size_bytes: int) -> None:
    raise HostError("pool-unavailable", "this process has no connection to shared storage pools")


class LibvirtDevices:
    """The interface ``Devices``. ``grow_shared`` enlarges a logical volume in a shared pool."""

    def __init__(
        self,
        connection: LibvirtConnection,
        gate: WriteGate | None = None,
        disks: StoppedDisks | None = None,
        grow_shared: Callable[[str, int], Awaitable[None]] = _not_connected,
    ) -> None:
        self._connection, self._grow_shared = connection, grow_shared
        self._gate, self._disks = gate or WriteGate(connection), disks or StoppedDisks()

    async def update(self, spec: DomainSpec) -> None:
        """See ``Devices``."""
        await self._connection.call_separately(
            f"changing the devices of {spec.domain_name}",
            lambda connection: _update(connection, spec, self._gate),
            timeout_s=3 * _RELEASE_TIMEOUT_S,
        )

    async def grow_disk(self, vm: str, disk: DiskSpec, size_bytes: int) -> None:
        """See ``Devices``."""

        def grow_in_use(connection: Any) -> bool:
            domain = find_running(connection, vm)
            devices = () if domain is None else _devices(domain.XMLDesc(0)).values()
            target = next((_target(device) for device in devices if source_path(device) == disk.path), "")
            if domain is None or not target:
                return False
            # A block device has the size already, and only this call tells the guest.
            present_bytes = domain.blockInfo(target)[0]
            if present_bytes < size_bytes or (
                present_bytes == size_bytes and path_checks.is_block_device(Path(disk.path))
            ):
                self._gate.admit(domain, [disk.path])  # QEMU takes the lock for this, also for a paused guest
                domain.blockResize(target, size_bytes, libvirt.VIR_DOMAIN_BLOCK_RESIZE_BYTES)
            return True

        await self._gate.probe([disk.path])
        if is_volume := all(lvm_names(disk.path)):
            await (self._grow_shared if shared([disk.path]) else lvm_growth.grow)(disk.path, size_bytes)
        if not await self._connection.call(f"enlarging {disk.path}", grow_in_use) and not is_volume:
            await self._disks.grow(disk, size_bytes)

    async def grow_guest(self, spec: DomainSpec) -> None:
        """See ``Devices``."""
        await self._connection.call_separately(
            f"enlarging {spec.domain_name}",
            lambda connection: grow_guest(connection, spec),
            timeout_s=_GROWTH_TIMEOUT_S,
        )

    async def read_definition(self, vm: str) -> Definition:
        """See ``Devices``."""

        def read(connection: Any) -> Definition:
            return _read_definition(require_domain(connection, vm))

        return await self._connection.call(f"reading the definition of {vm}", read)

    async def avoid_cpus(self, vm: str, cpus: frozenset[int]) -> None:
        """See ``Devices``."""
        await self._connection.call(f"pinning {vm}", lambda connection: _avoid_cpus(connection, vm, cpus))


def _read_definition(domain: Any) -> Definition:
    text = domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_SECURE)
    root = ET.fromstring(text)
    obstacles = find_obstacles(
        root,
        has_autostart=bool(domain.autostart()),
        has_saved_memory=bool(domain.hasManagedSaveImage()),
        has_snapshots=bool(domain.snapshotNum()),
    )
    return replace(
        read_definition(text),
        text=text,
        data_targets=data_targets(root),
        losses=tuple(find_losses(root)),
        obstacles=tuple(obstacles),
    )


def _avoid_cpus(connection: Any, vm: str, cpus: frozenset[int]) -> None:
    """The emulator's threads are last, so that they show whether all is done."""
    domain = find_running(connection, vm)
    if domain is None:
        return
    root = ET.fromstring(domain.XMLDesc(0))
    is_dedicated, is_restricted = root.find("numatune") is not None, root.find("cputune") is not None
    if is_dedicated or not (cpus or is_restricted):
        return
    allowed = tuple(is_online and cpu not in cpus for cpu, is_online in enumerate(connection.getCPUMap()[1]))
    if tuple(domain.emulatorPinInfo(_LIVE)) != allowed:
        for vcpu in range(int(root.findtext("vcpu", "0"))):  # also empty sockets, for vCPUs that are added later
            domain.pinVcpuFlags(vcpu, allowed, _LIVE)
        for thread in io_threads(root):
            domain.pinIOThread(thread, allowed, _LIVE)
        domain.pinEmulator(allowed, _LIVE)


def _devices(definition: str) -> dict[str, ET.Element]:
    """Disks and interfaces, without drives and seed: a running guest keeps those with which it has booted."""
    root = ET.fromstring(definition)
    disks = {disk.findtext("serial", ""): disk for disk in root.iterfind("devices/disk[@device='disk']")}
    nics = {mac.get("address", ""): nic for nic in ordinary_interfaces(root) for mac in nic.iterfind("mac")}
    return {key: disk for key, disk in disks.items() if key and not key.startswith(SEED_SERIAL)} | nics


def _update(connection: Any, spec: DomainSpec, gate: WriteGate) -> None:
    domain = find_running(connection, spec.id)
    if domain is None:
        return
    require_managed(domain, spec.generation)
    live = domain.XMLDesc(0)
    used = parse_domain(live).disks
    spec = replace(spec.with_serials_of(used), boot_targets=())  # libvirt refuses a place that does not fit the guest's
    require_sata_disks_stay(used, spec.disks)
    _change_media(domain, live, spec)
    present, wanted = _devices(live), _devices(domain_xml(spec))
    for key in sorted(present.keys() - wanted.keys()):
        _detach(domain, key, present[key])
    for key in sorted(wanted.keys() & present.keys()):
        _set_link(domain, present[key], wanted[key])  # first, since it passes the former limits again
        _set_limits(domain, key, present[key], spec.limits)
    for key in sorted(wanted.keys() - present.keys()):
        if wanted[key].find("target[@bus='sata']") is not None:  # QEMU adds it only at a start
            continue
        if wanted[key].tag == "disk":  # the guest may have fewer I/O threads than its next start will have
            assign_io_thread(wanted[key], ET.fromstring(domain.XMLDesc(0)))
        try:
            with gate.attaching(domain, source_path(wanted[key])):
                domain.attachDeviceFlags(_text(wanted[key]), _LIVE)
        except libvirt.libvirtError as error:
            if "No more available PCI slots" not in str(error):
                raise


def _target(disk: ET.Element) -> str:
    return next(target.get("dev", "") for target in disk.iterfind("target"))


def _text(element: ET.Element) -> str:
    return ET.tostring(element, encoding="unicode")


def _change_media(domain: Any, live: str, spec: DomainSpec) -> None:
    """Change the ISO images in the drives that the guest has. A drive is added at the next start."""
    for drive in ET.fromstring(live).iterfind("devices/disk[@device='cdrom']"):
        serial = drive.findtext("serial", "")
        path = spec.second_iso if serial == SECOND_ISO_SERIAL else spec.iso
        if not serial.startswith(SEED_SERIAL) and source_path(drive) != path:
            _change_medium(domain, drive, path)


def _change_medium(domain: Any, drive: ET.Element, path: str) -> None:
    for child in (*drive.findall("source"), *drive.findall("backingStore")):
        drive.remove(child)
    if path:
        ET.SubElement(drive, "source")
        set_disk_path(drive, path)
        for driver in drive.iterfind("driver"):
            driver.set("type", "qcow2")
    domain.updateDeviceFlags(_text(drive), _LIVE | libvirt.VIR_DOMAIN_DEVICE_MODIFY_FORCE)


def _detach(domain: Any, key: str, device: ET.Element) -> None:
    """QEMU only asks the guest. One that is still booting, or has crashed, does not answer."""
    deadline_s = time.monotonic() + _RELEASE_TIMEOUT_S
    try:
        domain.detachDeviceFlags(_text(device), _LIVE)
    except libvirt.libvirtError as error:
        if "already in the process of unplug" not in str(error):
            raise
    while domain.isActive() and key in _devices(domain.XMLDesc(0)):
        if time.monotonic() > deadline_s:
            detail = f"the guest has not released the {device.tag} within {_RELEASE_TIMEOUT_S:.0f} s"
            raise HostError("device-in-use", f"{detail}; repeat the command, or stop the VM first")
        time.sleep(_POLL_S)


def _set_link(domain: Any, present: ET.Element, wanted: ET.Element) -> None:
    was, state = ("up" if nic.find("link[@state='down']") is None else "down" for nic in (present, wanted))
    if was != state:
        for link in present.findall("link") or [ET.SubElement(present, "link")]:
            link.set("state", state)
        domain.updateDeviceFlags(_text(present), _LIVE)


def _set_limits(domain: Any, key: str, device: ET.Element, limits: Limits) -> None:
    if device.tag == "disk":
        values = disk_limits(limits)
        if any(int(device.findtext(f"iotune/{name}", "0")) != value for name, value in values.items()):
            domain.setBlockIoTune(_target(device), values, _LIVE)
    elif limits.network_mbit_s or device.find("bandwidth") is not None:
        sides = ("inbound", "outbound")
        values = {f"{side}.{name}": value for side in sides for name, value in network_limit(limits).items()}
        domain.setInterfaceParameters(key, values, _LIVE)
