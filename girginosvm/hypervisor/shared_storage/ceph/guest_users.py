"""Reads from libvirt with which Ceph users the guests of this host have opened their disks."""

from __future__ import annotations

from typing import Any
from xml.etree import ElementTree as ET

import libvirt

from girginosvm.hypervisor.shared_disks.source_xml import ceph_user, source_path


def read_users(connection: Any, path: str) -> dict[str, tuple[str, ...]]:
    """Return the users of each guest with a disk in the pool at ``path``, by the ID of its VM."""
    found = {}
    for domain in connection.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE):
        try:
            root = ET.fromstring(domain.XMLDesc(0))
        except libvirt.libvirtError as error:
            if error.get_error_code() != libvirt.VIR_ERR_NO_DOMAIN:  # deleted since it was listed
                raise
            continue
        disks = (*root.iterfind("devices/disk"), *root.iterfind("devices/disk/mirror"))
        if users := {ceph_user(disk) for disk in disks if source_path(disk).startswith(f"{path}/")}:
            found[domain.UUIDString()] = tuple(sorted(users))
    return found
