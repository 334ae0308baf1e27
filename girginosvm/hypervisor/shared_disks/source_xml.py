"""The element ``source`` of a disk in libvirt's domain XML, and the options that each kind of volume needs."""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.storage.sources import (
    LIBVIRT_ADDRESS_ATTRIBUTES,
    Device,
    LibvirtSource,
    is_rbd,
    libvirt_source,
    rbd_path,
    source_of,
)

# DRBD fails only while no copy is usable, and a shared pool for a guest that was fenced or has filled it. A guest that
# saw the error would make its file system read-only.
_PAUSE_ON_ERRORS: Final = {"error_policy": "stop", "rerror_policy": "stop"}


def set_disk_path(disk: ET.Element, path: str) -> None:
    """Let the element ``disk`` name another volume. Raises HostError for a pool on Ceph that is not connected.

    The cache mode of a local file is the default, write-back with flushes. ``none`` needs O_DIRECT, which some file
    systems lack. Other volumes need it, because another host may use the same one after a migration."""
    source, fence, had_file_lock = source_of(path), kind_of(path).fence, kind_of(source_path(disk)).fence == "lock"
    address = libvirt_source(source)
    disk.set("type", address.type)
    for element in disk.iterfind("source"):
        for child in list(element):
            if child.tag in ("host", "auth") or (child.tag == "seclabel" and (had_file_lock or fence != "none")):
                element.remove(child)
        _set_address(element, address)
        if fence == "lock":  # at the end of an old QEMU, libvirt would take the file away from the new one
            ET.SubElement(element, "seclabel", model="dac", relabel="no")
    for driver in disk.iterfind("driver"):
        _set_options(driver, {"cache": "none"}, are_wanted=isinstance(source, Device) or fence != "none")
        _set_options(driver, {"io": "native"}, are_wanted=isinstance(source, Device))
        _set_options(driver, _PAUSE_ON_ERRORS, are_wanted=path.startswith("/dev/drbd") or fence != "none")


def fails_at_fence(disk: ET.Element) -> bool:
    """Return whether the fence of its whole host would give the guest I/O errors on this disk, instead of a pause.

    A disk that has moved keeps its reaction to errors: QEMU takes that when it creates the device, and libvirt refuses
    a change (``virDomainDiskChangeSupported``)."""
    return kind_of(source_path(disk)).fence == "reservation" and disk.find("driver[@error_policy='stop']") is None


def with_present_addresses(definition: str) -> str:
    """Return the XML of a domain or a disk with the present monitors and user of its pools on Ceph.

    It is the same text if they have not changed."""
    root, has_changed = ET.fromstring(definition), False
    for disk in root.iter("disk"):
        if is_rbd(path := source_path(disk)):
            address = libvirt_source(source_of(path))
            hosts = tuple(host.attrib for host in disk.iterfind("source/host"))
            if (hosts, ceph_user(disk)) != (address.hosts, address.user):
                set_disk_path(disk, path)
                has_changed = True
    return ET.tostring(root, encoding="unicode") if has_changed else definition


def ceph_user(disk: ET.Element) -> str:
    """Return the user with which QEMU opens a disk on Ceph."""
    return next((auth.get("username", "") for auth in disk.iterfind("source/auth")), "")


def _set_address(source: ET.Element, address: LibvirtSource) -> None:
    for name in LIBVIRT_ADDRESS_ATTRIBUTES:
        if name not in address.attributes:
            source.attrib.pop(name, None)
    source.attrib.update(address.attributes)
    for host in address.hosts:
        ET.SubElement(source, "host", host)
    if address.user:
        auth = ET.SubElement(source, "auth", username=address.user)
        ET.SubElement(auth, "secret", type="ceph", usage=address.secret_usage)


def _set_options(driver: ET.Element, options: dict[str, str], *, are_wanted: bool) -> None:
    for name, value in options.items():
        if are_wanted:
            driver.set(name, value)
        elif driver.get(name) == value:
            del driver.attrib[name]


def source_path(disk: ET.Element) -> str:
    """Return the file, device or other volume that a disk, or its mirror, names."""
    source = disk.find("source")
    if source is None:
        return ""
    name = next((value for key in ("file", "dev", "name", "volume") if (value := source.get(key))), "")
    secret = disk.find("source/auth/secret") if source.get("protocol") == "rbd" else None
    return name if secret is None else rbd_path(name, secret.get("usage", "")) or name
