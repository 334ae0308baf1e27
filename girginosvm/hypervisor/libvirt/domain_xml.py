"""Creates and parses libvirt's domain XML, always as a tree and never by joining strings.

Format: libvirt's "Domain XML format" (formatdomain.html). A test validates the result against libvirt's RELAX NG
schema.

Our metadata element holds id, generation, epoch and the addresses assigned to the interfaces, so that they are known
when a host joins or returns with the VM. A domain without this element is unmanaged.
"""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import (
    Acceleration,
    DiskSpec,
    DomainSpec,
    Firmware,
    Limits,
    NicSpec,
    ObservedDomain,
    ObservedNic,
    PowerState,
)
from girginosvm.core.storage.sources import libvirt_source, source_of
from girginosvm.hypervisor.firmware import boot_xml
from girginosvm.hypervisor.growth.size_xml import add_headroom, parse_memory, parse_vcpu
from girginosvm.hypervisor.guest_probe.isolated_xml import add_isolated_nics
from girginosvm.hypervisor.libvirt.processor_xml import add_cpu, parse_nested, parse_processor
from girginosvm.hypervisor.libvirt.tuning_xml import add_guest_tuning, add_io_threads, add_nic_queues, set_host_tuning
from girginosvm.hypervisor.passthrough.device_xml import add_host_devices, ordinary_interfaces, parse_host_devices
from girginosvm.hypervisor.shared_disks.source_xml import fails_at_fence, set_disk_path, source_path
from girginosvm.hypervisor.windows.platform_xml import add_windows_platform, parse_os
from girginosvm.hypervisor.windows.sata import add_sata_ports

METADATA_URI: Final = "urn:girginosvm:machine:1"
METADATA_KEY: Final = "girginosvm"
_TAG: Final = f"{{{METADATA_URI}}}machine"
AGENT_CHANNEL: Final = "org.qemu.guest_agent.0"
_DOMAIN_TYPES: Final = {Acceleration.KVM: "kvm", Acceleration.TCG: "qemu"}
_SPARE_PORTS: Final = 4  # for devices that are added while the VM runs; each one makes the boot longer
_FIXED_DEVICES: Final = 4  # USB, the channel of the guest agent, balloon, random numbers
_WATCHDOG_MODEL: Final = "i6300esb"
_MAX_TAP_BYTES: Final = 15  # IFNAMSIZ - 1

ET.register_namespace(METADATA_KEY, METADATA_URI)


def _add(parent: ET.Element, tag: str, text: str | None = None, **attributes: str | int) -> ET.Element:
    child = ET.SubElement(
        parent, tag, {key: _check_text(str(value), f"{tag}/@{key}") for key, value in attributes.items()}
    )
    if text is not None:
        child.text = _check_text(text, tag)
    return child


def _check_text(text: str, where: str) -> str:
    """Return ``text``. Raises HostError for a character that XML does not allow or that breaks a line."""
    invalid = next((letter for letter in text if ord(letter) < 32 or ord(letter) in _UNPRINTABLE), None)
    if invalid is not None:
        raise HostError(
            "domain-unwritable", f"{where} contains the invalid character U+{ord(invalid):04X}: {text[:80]!r}"
        )
    return text


_UNPRINTABLE: Final = frozenset({*range(0x7F, 0xA0), *range(0xD800, 0xE000), 0x2028, 0x2029, 0xFFFE, 0xFFFF})


class DomainMetadata(msgspec.Struct, frozen=True):
    """Our metadata element of a domain.

    ``generation``: the desired state that it was defined from. ``reboots``: number of reboot requests carried out.
    ``addresses``: pairs of MAC and IPv4 address (in XML ``"MAC=ADDRESS MAC=ADDRESS"``). ``ended``: when the guest shut
    itself down (seconds, UTC), else 0; libvirt forgets why a domain is off."""

    generation: int
    epoch: int = 0
    reboots: int = 0
    addresses: tuple[tuple[str, str], ...] = ()
    ended: int = 0


_NUMBER_ATTRIBUTES: Final = ("generation", "epoch", "reboots")


def metadata_for(spec: DomainSpec, reboots: int) -> DomainMetadata:
    """Return the metadata of a domain that is defined from ``spec``."""
    addresses = tuple((nic.mac, address) for nic in spec.nics for address in nic.addresses)
    return DomainMetadata(spec.generation, spec.epoch, reboots, addresses)


def metadata_element(vm: str, metadata: DomainMetadata) -> ET.Element:
    """Return the metadata element of this VM."""
    element = ET.Element(_TAG)
    element.set("id", _check_text(vm, "machine/@id"))
    for key in _NUMBER_ATTRIBUTES:
        element.set(key, str(getattr(metadata, key)))
    if metadata.ended:
        element.set("ended", str(metadata.ended))
    if metadata.addresses:
        pairs = " ".join(f"{mac}={address}" for mac, address in metadata.addresses)
        element.set("addresses", _check_text(pairs, "machine/@addresses"))
    return element


def metadata_text(vm: str, metadata: DomainMetadata) -> str:
    """Return the element for virDomainSetMetadata: without a prefix, which libvirt adds."""
    element = metadata_element(vm, metadata)
    element.tag = "machine"
    return ET.tostring(element, encoding="unicode")


def read_metadata(element: ET.Element) -> DomainMetadata:
    """Parse our metadata element. Unknown attributes of newer releases are ignored, missing ones are 0."""
    pairs = (pair.partition("=") for pair in (element.get("addresses") or "").split())
    generation, epoch, reboots = (int(element.get(key) or 0) for key in _NUMBER_ATTRIBUTES)
    addresses = tuple((mac, address) for mac, _, address in pairs if address)
    return DomainMetadata(generation, epoch, reboots, addresses, int(element.get("ended") or 0))


def domain_xml(
    spec: DomainSpec, *, name: str = "", kind: str = "", reboots: int = 0, has_io_threads: bool = True, vendor: str = ""
) -> str:
    """Return the persistent definition.

    When a domain is defined again, ``reboots`` and ``name`` keep its reboot count and the name of an adopted domain.
    ``kind`` overrides the domain type; libvirt's test driver supports only ``test``. ``vendor`` is that of the host's
    processor. Raises HostError ``domain-unwritable`` for text that XML cannot hold."""
    name = name or spec.domain_name
    if "/" in name or not name.strip() or name.startswith("."):
        raise HostError("domain-unwritable", f"{name[:80]!r} is not a valid name for a libvirt domain")
    root = ET.Element("domain", type=kind or _DOMAIN_TYPES[spec.acceleration])
    _add(root, "name", name)
    _add(root, "uuid", spec.id)
    if spec.title:
        _add(root, "title", spec.title)
    _add(root, "metadata").append(metadata_element(spec.id, metadata_for(spec, reboots)))
    _add(root, "memory", str(spec.memory_bytes >> 10), unit="KiB")
    _add(root, "currentMemory", str(spec.memory_bytes >> 10), unit="KiB")
    _add(root, "vcpu", str(spec.vcpu), placement="static")
    _add_platform(root, spec)
    _add_devices(_add(root, "devices"), spec)
    if has_io_threads:
        add_io_threads(root, spec.vcpu)
    add_nic_queues(root, spec.vcpu)
    if spec.tuning is not None:
        add_guest_tuning(root, spec.tuning, spec.vcpu, spec.memory_bytes, vendor=vendor)
        set_host_tuning(root, spec.tuning)
    elif spec.headroom is not None:
        add_headroom(root, spec.headroom)
    if spec.os == "windows":
        add_windows_platform(root)
    if spec.boot_targets:
        boot_xml.set_boot_order(root, spec)
    if spec.smbios_uuid:
        boot_xml.add_smbios_uuid(root, spec.smbios_uuid)
    if spec.isolated_nics:
        add_isolated_nics(root, spec.isolated_nics, spec.nic_model)
    ET.indent(root)
    return ET.tostring(root, encoding="unicode") + "\n"


def _add_platform(root: ET.Element, spec: DomainSpec) -> None:
    """Firmware, processor, clocks, and what happens when the guest stops."""
    boot = _add(root, "os", **({"firmware": "efi"} if spec.firmware is Firmware.UEFI else {}))
    _add(boot, "type", "hvm", arch="x86_64", machine=spec.machine_type or "q35")  # libvirt stores the newest version
    if spec.firmware is Firmware.UEFI:
        features = _add(boot, "firmware")
        for name in ("enrolled-keys", "secure-boot"):
            _add(features, "feature", enabled="yes" if spec.secure_boot else "no", name=name)
    for device in ("cdrom", "hd") if spec.boots_iso else ("hd", "cdrom") if spec.iso else ("hd",):
        _add(boot, "boot", dev=device)
    features = _add(root, "features")
    _add(features, "acpi")
    _add(features, "apic")
    if spec.secure_boot:  # keeps the guest's kernel from changing the keys
        _add(features, "smm", state="on")
    add_cpu(root, spec)
    clock = _add(root, "clock", offset="utc")
    _add(clock, "timer", name="rtc", tickpolicy="catchup")
    _add(clock, "timer", name="pit", tickpolicy="delay")
    _add(clock, "timer", name="hpet", present="no")
    _add(root, "on_poweroff", "destroy")
    _add(root, "on_reboot", "restart")
    _add(root, "on_crash", "destroy")  # its reason is then "crashed", and the reconciler decides what follows
    power = _add(root, "pm")
    _add(power, "suspend-to-mem", enabled="no")
    _add(power, "suspend-to-disk", enabled="no")


def _add_devices(devices: ET.Element, spec: DomainSpec) -> None:
    for disk in spec.disks:
        element = _add_disk(devices, disk)
        _limit_disk(element, Limits() if disk.read_only else spec.limits)
        for driver in element.iterfind("driver") if spec.pauses_on_disk_errors else ():
            driver.attrib.update(error_policy="stop", rerror_policy="stop")
    for drive in spec.drives:
        _add_disk(devices, drive).set("device", "cdrom")
    add_sata_ports(devices)
    _add(devices, "controller", type="usb", model="qemu-xhci")
    _add(devices, "controller", type="pci", index=0, model="pcie-root")
    for index in range(len(spec.disks) + len(spec.nics) + len(spec.isolated_nics) + _FIXED_DEVICES + _SPARE_PORTS):
        _add(devices, "controller", type="pci", index=index + 1, model="pcie-root-port")
    for nic in spec.nics:
        _add_nic(devices, nic, spec.limits, spec.nic_model)
    add_host_devices(devices, spec.host_devices)
    serial = _add(devices, "serial", type="unix")
    _add(serial, "source", mode="bind", path=spec.serial_socket)
    _add(serial, "log", file=spec.serial_log, append="on")
    _add(serial, "target", type="isa-serial", port=0)
    channel = _add(devices, "channel", type="unix")
    _add(channel, "target", type="virtio", name=AGENT_CHANNEL)
    _add(devices, "input", type="tablet", bus="usb")
    screen = _add(devices, "graphics", type="vnc")
    _add(screen, "listen", type="socket", socket=spec.vnc_socket)
    _add(_add(devices, "video"), "model", type="vga")
    balloon = _add(devices, "memballoon", model="virtio")
    if spec.tuning is None:  # a VM with dedicated cores keeps its memory, which is on their NUMA node
        balloon.set("freePageReporting", "on")
    _add(balloon, "stats", period=10)
    entropy = _add(devices, "rng", model="virtio")
    _add(entropy, "backend", "/dev/urandom", model="random")
    _add(devices, "panic", model="isa")
    if spec.tpm:
        _add(_add(devices, "tpm", model="tpm-crb"), "backend", type="emulator", version="2.0")
    if spec.watchdog:  # on the root bus: a PCI bridge for it would change the addresses of the other devices
        watchdog = _add(devices, "watchdog", model=_WATCHDOG_MODEL, action="reset")
        _add(watchdog, "address", type="pci", domain="0x0000", bus="0x00", slot="0x1c", function="0x0")


def disk_xml(spec: DiskSpec, *, used_bytes: int = 0) -> str:
    """Return the element of one disk. ``used_bytes`` is the part of a raw disk that the guest sees; 0: all of it."""
    devices = ET.Element("devices")
    _add_disk(devices, spec)
    for source in devices.iterfind("disk/source") if used_bytes else ():
        _add(_add(source, "slices"), "slice", type="storage", offset=0, size=used_bytes)
    return ET.tostring(devices[0], encoding="unicode")


def _add_disk(devices: ET.Element, spec: DiskSpec) -> ET.Element:
    address = libvirt_source(source_of(spec.path))
    disk = _add(devices, "disk", type=address.type, device="disk")
    driver = _add(disk, "driver", name="qemu", type=spec.format)
    if not spec.read_only:
        driver.set("discard", "unmap")
        driver.set("detect_zeroes", "unmap")
    _add(disk, "source", None, **address.attributes)
    set_disk_path(disk, spec.path)
    _add(disk, "target", dev=spec.target, bus=spec.bus)
    if spec.read_only:
        _add(disk, "readonly")
    if spec.serial:
        _add(disk, "serial", spec.serial)
    return disk


def disk_limits(limits: Limits) -> dict[str, int]:
    """Return the values of a disk's ``iotune``."""
    return {"total_iops_sec": limits.disk_iops, "total_bytes_sec": limits.disk_mib_s << 20}


def network_limit(limits: Limits) -> dict[str, int]:
    """Return the values for each direction of an interface. tc takes the rate in units of 1,000 bytes."""
    return {"average": limits.network_mbit_s * 125}


def _limit_disk(disk: ET.Element, limits: Limits) -> None:
    if values := {name: value for name, value in disk_limits(limits).items() if value}:
        tuning = _add(disk, "iotune")
        for name, value in values.items():
            _add(tuning, name, str(value))


def _add_nic(devices: ET.Element, spec: NicSpec, limits: Limits, model: str) -> None:
    if not 0 < len(spec.tap.encode()) <= _MAX_TAP_BYTES or spec.tap.startswith(("vnet", "vif", "macvtap")):
        raise HostError("domain-unwritable", f"{spec.tap!r} is not a valid name for a network interface of a VM")
    nic = _add(devices, "interface", type="bridge")
    _add(nic, "mac", address=spec.mac)
    _add(nic, "source", bridge=spec.bridge)
    _add(nic, "target", dev=spec.tap)
    _add(nic, "model", type=model)
    if not spec.is_connected:
        _add(nic, "link", state="down")
    if spec.mtu != 1500:
        _add(nic, "mtu", size=spec.mtu)
    if limits.network_mbit_s:
        bandwidth = _add(nic, "bandwidth")
        for direction in ("inbound", "outbound"):
            _add(bandwidth, direction, None, **network_limit(limits))


def parse_domain(
    text: str, *, power: PowerState = PowerState.UNKNOWN, reason: str = "", persistent: bool = True
) -> ObservedDomain:
    """Parse the XML of a domain, managed or not. ``power`` and ``reason`` come from virDomainGetState."""
    root = ET.fromstring(text)
    element = root.find(f"metadata/{_TAG}")
    metadata = read_metadata(element) if element is not None else DomainMetadata(0)
    kind = root.get("type", "")
    return ObservedDomain(
        id=root.findtext("uuid", ""),
        name=root.findtext("name", ""),
        managed=element is not None,
        generation=metadata.generation,
        epoch=metadata.epoch,
        reboot_count=metadata.reboots,
        power=power,
        reason=reason,
        vcpu=parse_vcpu(root),
        memory_bytes=parse_memory(root),
        acceleration={domain_type: acceleration for acceleration, domain_type in _DOMAIN_TYPES.items()}.get(kind),
        firmware=_parse_firmware(root.find("os")),
        disks=tuple(_parse_disk(disk) for disk in root.iterfind("devices/disk")),
        nics=tuple(_parse_nic(nic, metadata) for nic in ordinary_interfaces(root)),
        persistent=persistent,
        agent_connected=any(
            target.get("name") == AGENT_CHANNEL and target.get("state") == "connected"
            for target in root.iterfind("devices/channel/target")
        ),
        watchdog=root.find(f"devices/watchdog[@model='{_WATCHDOG_MODEL}']") is not None,
        os=parse_os(root),
        emulated_nics=tuple(
            _attribute(nic, "mac", "address")
            for nic in ordinary_interfaces(root)
            if not _attribute(nic, "model", "type").startswith("virtio")
        ),
        disconnected_nics=tuple(
            _attribute(nic, "mac", "address") for nic in root.iterfind("devices/interface/link[@state='down']/..")
        ),
        boot_targets=boot_xml.parse_boot_targets(root),
        smbios_uuid=boot_xml.parse_smbios_uuid(root),
        host_devices=parse_host_devices(root),
        processor=parse_processor(root, has_guest=power in (PowerState.RUNNING, PowerState.PAUSED)),
        nested=parse_nested(root),
        fails_at_fence=any(map(fails_at_fence, root.iterfind("devices/disk"))),
    )


def sockets_and_logs(text: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the paths of sockets, which QEMU creates, and of logs, which libvirt opens. Both need their
    directories."""
    devices = ET.fromstring(text).find("devices")
    if devices is None:
        return (), ()
    serial = [source.get("path") for source in devices.iterfind("serial[@type='unix']/source[@mode='bind']")]
    screen = [listen.get("socket") for listen in devices.iterfind("graphics/listen[@type='socket']")]
    logs = [log.get("file") for log in devices.iterfind("serial/log")]
    return tuple(path for path in (*serial, *screen) if path), tuple(path for path in logs if path)


def _parse_firmware(start: ET.Element | None) -> Firmware:
    if start is None:
        return Firmware.BIOS
    efi = start.get("firmware") == "efi" or start.find("loader[@type='pflash']") is not None
    return Firmware.UEFI if efi else Firmware.BIOS


def _attribute(parent: ET.Element, tag: str, *keys: str) -> str:
    """Return the first of these attributes that ``tag`` has, or an empty string. Unmanaged domains may lack any."""
    child = parent.find(tag)
    return next((value for key in keys if child is not None and (value := child.get(key))), "")


def _parse_disk(disk: ET.Element) -> DiskSpec:
    return DiskSpec(
        path=source_path(disk),
        format=_attribute(disk, "driver", "type") or "raw",
        target=_attribute(disk, "target", "dev"),
        bus=_attribute(disk, "target", "bus"),
        serial=disk.findtext("serial", ""),
        read_only=disk.find("readonly") is not None,
    )


def _parse_nic(nic: ET.Element, metadata: DomainMetadata) -> ObservedNic:
    mac = _attribute(nic, "mac", "address")
    return ObservedNic(
        mac=mac,
        bridge=_attribute(nic, "source", "bridge", "network", "dev"),
        tap=_attribute(nic, "target", "dev"),
        addresses=tuple(address for nic_mac, address in metadata.addresses if nic_mac == mac),
    )
