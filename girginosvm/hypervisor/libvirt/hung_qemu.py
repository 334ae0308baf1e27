"""Recognizes, describes and ends a QEMU that does not answer, without waiting for it.

libvirt lets one call at a time talk to a QEMU. When that call gets no answer, nearly all others for the domain wait
for it, from libvirt 11 on also the one that returns its XML. ``state``, ``controlInfo`` and ``metadata`` do not wait.
"""

from __future__ import annotations

import os
import select
import signal
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt

from girginosvm.core.errors import HostError
from girginosvm.core.host.hung_domains import HUNG_AFTER_S
from girginosvm.core.system import linux_calls, storage_threads
from girginosvm.hypervisor.lease.guests import STATUS_DIRECTORY
from girginosvm.hypervisor.libvirt.domain_xml import parse_domain

# A QEMU that is to be powered off gets no chance to end by itself once it has not answered for this time.
_KILL_AFTER_S: Final = 2
_EXIT_TIMEOUT_S: Final = 10


def _control_state(domain: Any) -> tuple[int, float]:
    """Return what libvirt is doing with the domain's QEMU, and for how many seconds."""
    try:
        state, _, duration_ms = domain.controlInfo()
    except libvirt.libvirtError:  # the domain is off; a lost connection fails the next call too
        return libvirt.VIR_DOMAIN_CONTROL_OK, 0
    return state, duration_ms / 1000


def is_busy(domain: Any) -> bool:
    """Return whether a call for this domain may have to wait for another one."""
    return bool(_control_state(domain)[0] != libvirt.VIR_DOMAIN_CONTROL_OK)


def is_hung(domain: Any, after_s: float | None = None) -> bool:
    """Return whether QEMU has left a request unanswered for ``after_s``, by default for ``HUNG_AFTER_S``."""
    state, duration_s = _control_state(domain)
    return state == libvirt.VIR_DOMAIN_CONTROL_OCCUPIED and duration_s >= (HUNG_AFTER_S if after_s is None else after_s)


def status_path(name: str) -> Path:
    """Return the file in which libvirt saves the state of the running domain with this name."""
    return STATUS_DIRECTORY / f"{name}.xml"


def read_status(name: str, vm: str) -> ET.Element | None:
    """Return what libvirt has saved about the running domain with this name and ID, or None."""
    try:
        status = ET.parse(status_path(name)).getroot()
    except OSError, ET.ParseError:
        return None
    return status if status.findtext("domain/uuid") == vm else None


def saved_xml(domain: Any) -> str | None:
    """Return the XML of a running domain as libvirt has saved it after its last change, or None without that file."""
    status = read_status(domain.name(), domain.UUIDString())
    definition = None if status is None else status.find("domain")
    if definition is None:
        return None
    for nic in definition.iterfind("devices/interface"):  # the bridge of one that is in a network of libvirt
        source, actual = nic.find("source"), nic.find("actual/source")
        if source is not None and actual is not None:
            source.attrib.update(actual.attrib)
    return ET.tostring(definition, encoding="unicode")


def _open_disks(domain: Any) -> list[str]:
    text = saved_xml(domain)
    try:
        return [disk.path for disk in parse_domain(text).disks] if text else []
    except ValueError:  # a domain that we cannot describe can still be ended
        return []


def stalled_pool(domain: Any) -> str | None:
    """Return a stalled pool in which a guest has a disk. A request to its QEMU could then stay without an answer."""
    if not storage_threads.is_any_stalled():
        return None
    return next(filter(None, map(storage_threads.stalled_pool_of, _open_disks(domain))), None)


def _waits_for_storage(domain: Any) -> bool:
    """libvirt opens the files of a guest that has ended, so this also waits until that cannot hang."""
    for disk in filter(storage_threads.is_remote_file, _open_disks(domain)):
        storage_threads.wait_until_harmless(disk)
    return stalled_pool(domain) is not None


def kill_if_hung(domain: Any) -> None:
    """Kill a QEMU that does not answer, and wait for its end. Raises HostError while the kernel keeps the process.

    libvirt would wait 10 s before it sends SIGKILL, and 30 s more for a process that waits for a dead disk. Meanwhile
    it lists no domains at all. If the process cannot be found or signalled, that remains the way to end it."""
    cannot_end = _waits_for_storage(domain) or is_hung(domain, _KILL_AFTER_S)
    status = read_status(domain.name(), domain.UUIDString()) if cannot_end else None
    if status is None:
        return
    try:
        has_ended = _kill(int(status.get("pid", "")), domain.UUIDString())
    except OSError, ValueError:
        return
    if not has_ended:
        detail = f"the QEMU of {domain.name()} was killed, but cannot end until its storage answers or fails"
        raise HostError("vm-not-responding", detail)


def _kill(pid: int, vm: str) -> bool:
    """Return whether the process has ended. Raises ProcessLookupError unless it is the QEMU of this VM."""
    process = linux_calls.pidfd_open(pid)  # first, so that the signal cannot reach a later process with this number
    try:
        name, _, fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")
        was_killed = b"(qemu" in name and fields.startswith(b"Z")  # it has no command line any more
        if not was_killed:
            if vm.encode() not in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0"):
                raise ProcessLookupError(pid)
            linux_calls.pidfd_send_signal(process, signal.SIGKILL)
        poller = select.poll()
        poller.register(process, select.POLLIN)
        return bool(poller.poll(_EXIT_TIMEOUT_S * 1000))
    finally:
        os.close(process)
