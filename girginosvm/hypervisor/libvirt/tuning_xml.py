"""The parts of libvirt's domain XML that tune a VM: I/O threads, queues and dedicated cores.

A running guest keeps the threads and queues of its start, and may have none (``docs/adr/0079-threads-and-queues.md``).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Final
from xml.etree import ElementTree as ET

from girginosvm.core.host.tuning_types import HUGE_PAGE_BYTES, GuestLayout, IoOptions, Tuning
from girginosvm.core.parsing.units import MIB

_MAX_IO_THREADS: Final = 4
_MAX_NIC_QUEUES: Final = 16  # each has a thread of vhost-net on the host, and receive buffers in the guest
_TOPOEXT_VENDORS: Final = ("AMD", "Hygon")
_VIRTIO_NICS: Final = "devices/interface/model[@type='virtio']/.."


def add_io_threads(root: ET.Element, vcpu: int) -> None:
    """Take the writable virtio disks off QEMU's main thread, which also serves the console and libvirt.

    Their queues need no setting: QEMU gives each disk one for each vCPU that the guest starts with."""
    disks = [disk for disk in root.iterfind("devices/disk") if _can_use_io_thread(disk)]
    if disks:
        ET.SubElement(root, "iothreads").text = str(min(len(disks), vcpu, _MAX_IO_THREADS))
    for disk in disks:
        assign_io_thread(disk, root)


def assign_io_thread(disk: ET.Element, root: ET.Element) -> None:
    """Give a disk the I/O thread of the domain ``root`` that has the fewest disks, or none if the domain has none."""
    threads = io_threads(root) if _can_use_io_thread(disk) else []
    disk_counts = Counter(driver.get("iothread") for driver in root.iterfind("devices/disk/driver"))
    for driver in disk.iterfind("driver"):
        driver.attrib.pop("iothread", None)
        if threads:
            driver.set("iothread", str(min(threads, key=lambda thread: disk_counts[str(thread)])))


def io_threads(root: ET.Element) -> list[int]:
    """Return the IDs of the I/O threads of a domain. libvirt lists them only if they were set explicitly."""
    listed = [int(thread.attrib["id"]) for thread in root.iterfind("iothreadids/iothread")]
    return listed or list(range(1, int(root.findtext("iothreads", "0")) + 1))


def _can_use_io_thread(disk: ET.Element) -> bool:
    return disk.find("target[@bus='virtio']") is not None and disk.find("readonly") is None


def add_nic_queues(root: ET.Element, vcpu: int) -> None:
    """Give each virtio interface a pair of queues for each vCPU, so that the guest can spread its connections."""
    for nic in root.iterfind(_VIRTIO_NICS) if vcpu > 1 else ():
        _nic_driver(nic).set("queues", str(min(vcpu, _MAX_NIC_QUEUES)))


def _nic_driver(nic: ET.Element) -> ET.Element:
    """Return the element ``driver`` of an interface, and add it if it is missing.

    It has no name, so libvirt uses vhost-net where it can. Naming that would fail on a host without it."""
    driver = nic.find("driver")
    return ET.SubElement(nic, "driver") if driver is None else driver


def add_guest_tuning(root: ET.Element, tuning: Tuning, vcpu: int, memory_bytes: int, *, vendor: str = "") -> None:
    """Add what a guest with dedicated cores can notice. It stays the same in a migration.

    ``vendor`` is that of the host's processor. AMD's processors tell a guest through the feature ``topoext`` which
    vCPUs share a core. QEMU leaves that feature out of the host's processor; the named models of EPYC have it."""
    layout = tuning.pinning.layout
    for cpu in root.iterfind("cpu"):
        if layout.threads > 1 and vendor in _TOPOEXT_VENDORS and cpu.get("mode") == "host-passthrough":
            ET.SubElement(cpu, "feature", policy="require", name="topoext")
        _add_topology(cpu, layout, vcpu, memory_bytes)
    if layout.huge_pages:
        backing = ET.SubElement(root, "memoryBacking")
        ET.SubElement(ET.SubElement(backing, "hugepages"), "page", size=str(HUGE_PAGE_BYTES >> 10), unit="KiB")
        ET.SubElement(backing, "source", type="memfd")  # needs no mount of hugetlbfs
    for driver in map(_nic_driver, root.findall(_VIRTIO_NICS)):
        if not tuning.io.vhost:
            driver.set("name", "qemu")
        driver.set("rx_queue_size", str(tuning.io.rx_queue_size))


def _add_topology(cpu: ET.Element, layout: GuestLayout, vcpu: int, memory_bytes: int) -> None:
    """Each NUMA node of the guest is one socket. The last one has the rest of the memory."""
    count, each = layout.numa_nodes, vcpu // layout.numa_nodes
    ET.SubElement(cpu, "topology", sockets=str(count), cores=str(each // layout.threads), threads=str(layout.threads))
    if count == 1:
        return
    page_bytes = HUGE_PAGE_BYTES if layout.huge_pages else 2 * MIB
    share_bytes = memory_bytes // count // page_bytes * page_bytes
    cells = ET.SubElement(cpu, "numa")
    for number in range(count):
        size_bytes = share_bytes if number < count - 1 else memory_bytes - number * share_bytes
        cpus = _cpu_list(range(number * each, (number + 1) * each))
        ET.SubElement(cells, "cell", id=str(number), cpus=cpus, memory=str(size_bytes >> 10), unit="KiB")


def set_host_tuning(root: ET.Element, tuning: Tuning | None) -> None:
    """Replace what depends on the host: processors, NUMA node and the access to disks. None: the VM is not pinned."""
    for element in (*root.findall("cputune"), *root.findall("numatune")):
        root.remove(element)
    if tuning is None:
        return
    cpus = tuning.pinning.cpus
    pins = ET.SubElement(root, "cputune")
    for vcpu, cpu in enumerate(cpus[: int(root.findtext("vcpu", "0"))]):
        ET.SubElement(pins, "vcpupin", vcpu=str(vcpu), cpuset=str(cpu))
    ET.SubElement(pins, "emulatorpin", cpuset=_cpu_list(cpus))  # the VM's I/O is not done at the cost of others
    for thread in io_threads(root):
        ET.SubElement(pins, "iothreadpin", iothread=str(thread), cpuset=_cpu_list(cpus))
    ET.SubElement(ET.SubElement(root, "numatune"), "memory", mode="strict", nodeset=str(tuning.pinning.numa_node))
    for disk in root.iterfind("devices/disk"):
        if disk.find("readonly") is None:
            _set_disk_io(disk, tuning.io)


def _set_disk_io(disk: ET.Element, options: IoOptions) -> None:
    mode = options.device_io if disk.get("type") == "block" else options.file_io
    for driver in disk.iterfind("driver"):
        driver.set("io", mode)
        if mode == "native":  # needs O_DIRECT
            driver.set("cache", "none")


def _cpu_list(cpus: Iterable[int]) -> str:
    return ",".join(map(str, sorted(cpus)))
