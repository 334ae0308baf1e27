"""Finds out for how long a guest has run.

Usually that is the age of its QEMU, which libvirt does not report. A guest that has arrived by live migration is older
than its QEMU, and one that was a warm standby is younger. Their running definition has a metadata element with the
start of the guest. The element also says when its QEMU was started, so it has no effect if it comes back later, for
example with a snapshot.
"""

from __future__ import annotations

import contextlib
import os
import time
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt

from girginosvm.hypervisor.lease.guests import STATUS_DIRECTORY

_URI: Final = "urn:girginosvm:start:1"
_KEY: Final = "girginosvm-start"
_ELEMENT: Final = libvirt.VIR_DOMAIN_METADATA_ELEMENT
# The source of a migration writes the time of its own clock, shortly before the target starts QEMU.
_SAME_PROCESS_S: Final = 300

ET.register_namespace(_KEY, _URI)


def uptime_s(domain: Any) -> int | None:
    """Return the seconds since the guest was started, or None if its QEMU cannot be found."""
    process_s = _process_start_s(domain)
    if process_s is None:
        return None
    started_s = process_s
    with contextlib.suppress(libvirt.libvirtError, ValueError):  # most domains have no such element
        element = ET.fromstring(domain.metadata(_ELEMENT, _URI, libvirt.VIR_DOMAIN_AFFECT_LIVE))
        if abs(int(element.get("process", "")) - process_s) <= _SAME_PROCESS_S:
            started_s = int(element.get("guest", ""))
    return max(0, int(time.time()) - started_s)


def record_start(domain: Any) -> None:
    """Note that the guest starts now, in a QEMU that was started earlier. A failure only makes its uptime too long."""
    if (process_s := _process_start_s(domain)) is not None:
        text = ET.tostring(ET.Element("start", _attributes(int(time.time()), process_s)), encoding="unicode")
        with contextlib.suppress(libvirt.libvirtError):
            domain.setMetadata(_ELEMENT, text, _KEY, _URI, libvirt.VIR_DOMAIN_AFFECT_LIVE)


def with_uptime(definition: str, seconds: int | None) -> str:
    """Return the definition for a QEMU that is about to take over a guest with this uptime. None removes the uptime."""
    root, now_s = ET.fromstring(definition), int(time.time())
    for metadata in root.iterfind("metadata"):
        for element in metadata.findall(f"{{{_URI}}}start"):
            metadata.remove(element)
        if seconds is not None:
            ET.SubElement(metadata, f"{{{_URI}}}start", _attributes(now_s - seconds, now_s))
    return ET.tostring(root, encoding="unicode")


def _attributes(guest_s: int, process_s: int) -> dict[str, str]:
    return {"guest": str(guest_s), "process": str(process_s)}


def _process_start_s(domain: Any) -> int | None:
    """Return when the domain's QEMU was started, in seconds since 1970 (``starttime`` in proc_pid_stat(5))."""
    try:
        pid = int((STATUS_DIRECTORY / f"{domain.name()}.pid").read_bytes())
        ticks = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2].split()[19])
    except OSError, ValueError, IndexError:
        return None
    return int(time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + ticks / os.sysconf("SC_CLK_TCK"))
