"""The driver ``WarmStandbys`` for libvirt.

A warm standby is a domain with the ID and the name of its VM, and with a metadata element of its own. All other drivers
take a domain with that element for a missing one. Its persistent definition has no replicated disks either, and shows
after a boot which UEFI variables have to be deleted.
"""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt
import msgspec

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.warm_standbys import (
    WARM_STANDBY_URI,
    ObservedWarmStandby,
    WarmStandbySpec,
    changed_file,
    file_versions,
)
from girginosvm.hypervisor.firmware.firmware_xml import VariableFile, find_variable_file, keep_firmware
from girginosvm.hypervisor.guest_uptime import record_start
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.domain_xml import domain_xml, metadata_for, sockets_and_logs
from girginosvm.hypervisor.libvirt.domains import create_directories, end_warm_standby, supports_io_threads
from girginosvm.hypervisor.libvirt.firmware import replace_variables
from girginosvm.hypervisor.libvirt.managed_domains import (
    look_up_domain,
    warm_standby_mark,
    write_metadata,
)
from girginosvm.hypervisor.libvirt.processor_xml import keep_processor
from girginosvm.hypervisor.libvirt.processors import host_vendor, record_origin
from girginosvm.hypervisor.libvirt.tuning_xml import io_threads
from girginosvm.hypervisor.shared_disks.gate import WriteGate
from girginosvm.hypervisor.shared_disks.source_xml import with_present_addresses
from girginosvm.hypervisor.warm_standby.standby_xml import (
    MARK_KEY,
    Mark,
    mark_text,
    opened_files,
    read_mark,
    split_disks,
    with_mark,
)

_START_TIMEOUT_S: Final = 120
# An activation that takes longer has met a QEMU that hangs. It is then faster to start another one.
_ACTIVATION_TIMEOUT_S: Final = 10
# libvirtd has 20 threads, and serves 5 calls of one connection at a time. So each activation has its own connection.
_MAX_ACTIVATIONS: Final = 16
_LIVE: Final = libvirt.VIR_DOMAIN_AFFECT_LIVE
_ELEMENT: Final = libvirt.VIR_DOMAIN_METADATA_ELEMENT


class LibvirtWarmStandbys:
    """The interface ``WarmStandbys``. ``root`` is where this process finds the files of libvirt's host."""

    def __init__(self, connection: LibvirtConnection, root: Path = Path("/"), gate: WriteGate | None = None) -> None:
        self._connection, self._gate = connection, gate or WriteGate(connection)
        self._root = root
        self._activations = asyncio.Semaphore(_MAX_ACTIVATIONS)

    async def observe(self) -> dict[str, ObservedWarmStandby]:
        """See ``WarmStandbys``."""
        return await self._connection.call("listing warm standbys", self._list)

    async def ensure(self, spec: WarmStandbySpec) -> None:
        """See ``WarmStandbys``."""
        action = f"starting the warm standby of {spec.domain.domain_name}"
        if await self._connection.call(action, lambda connection: self._find_usable(connection, spec) is not None):
            return
        disks, file = await self._connection.call_separately(action, partial(_define, spec=spec))
        if file is not None:
            local = VariableFile(*(self._root / str(path).lstrip("/") for path in file))
            await replace_variables(local, spec.variables)
        start = partial(self._start, spec=spec, disks=disks)
        await self._connection.call_separately(action, start, timeout_s=_START_TIMEOUT_S)

    async def activate(self, spec: WarmStandbySpec, *, reboots: int = 0) -> bool:
        """See ``WarmStandbys``."""
        await self._gate.probe(disk.path for disk in spec.domain.disks)
        self._gate.require_room(disk.path for disk in spec.domain.disks)
        async with self._activations:
            return await self._connection.call_separately(
                f"activating the warm standby of {spec.domain.domain_name}",
                partial(self._activate, spec=spec, reboots=reboots),
                timeout_s=_ACTIVATION_TIMEOUT_S,
            )

    async def remove(self, vm: str) -> None:
        """See ``WarmStandbys``."""
        await self._connection.call_separately(f"ending the warm standby of {vm}", partial(end_warm_standby, vm=vm))

    # The methods and functions below run in threads of the connection.

    def _list(self, connection: Any) -> dict[str, ObservedWarmStandby]:
        standbys = {}
        for domain in connection.listAllDomains(0):
            try:
                if (text := warm_standby_mark(domain)) is not None:
                    standbys[domain.UUIDString()] = self._describe(domain, read_mark(text))
            except libvirt.libvirtError as error:
                if error.get_error_code() != libvirt.VIR_ERR_NO_DOMAIN:  # deleted since it was listed
                    raise
        return standbys

    def _describe(self, domain: Any, mark: Mark) -> ObservedWarmStandby:
        state = domain.state()[0]
        if state == libvirt.VIR_DOMAIN_RUNNING:
            return ObservedWarmStandby(mark.fingerprint, "it was resumed")
        if state != libvirt.VIR_DOMAIN_PAUSED or not mark.fingerprint:
            return ObservedWarmStandby("", "it is not running")
        return ObservedWarmStandby(mark.fingerprint, changed_file(mark.files, self._root))

    def _find_usable(self, connection: Any, spec: WarmStandbySpec) -> tuple[Any, Mark] | None:
        domain = look_up_domain(connection, spec.domain.id)
        if domain is None or (text := warm_standby_mark(domain)) is None:
            return None
        mark = read_mark(text)
        return None if self._describe(domain, mark).difference(spec) else (domain, mark)

    def _start(self, connection: Any, spec: WarmStandbySpec, disks: tuple[str, ...]) -> None:
        domain = connection.lookupByUUIDString(spec.domain.id)
        if warm_standby_mark(domain) is None:
            raise _domain_exists(domain)
        create_directories(connection, *sockets_and_logs(domain.XMLDesc(0)))
        record_origin(connection, domain)
        domain.createWithFlags(libvirt.VIR_DOMAIN_START_PAUSED)
        mark = Mark(spec.fingerprint, disks, file_versions(opened_files(domain.XMLDesc(0)), self._root))
        domain.setMetadata(_ELEMENT, mark_text(mark), MARK_KEY, WARM_STANDBY_URI, _LIVE)

    def _activate(self, connection: Any, spec: WarmStandbySpec, reboots: int) -> bool:
        """If this is interrupted while the domain has its mark, it is ended. Afterwards it is a VM that is paused."""
        found = self._find_usable(connection, spec)
        if found is None:
            return False
        domain, mark = found
        for disk in mark.disks:
            domain.attachDeviceFlags(with_present_addresses(disk), _LIVE)
        try:
            self._gate.admit(domain, (disk.path for disk in spec.domain.disks))
        except Problem:
            end_warm_standby(connection, spec.domain.id)
            raise
        domain.reset(0)  # QEMU gives the firmware its list of boot devices only then
        previous = domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE)
        has_io_threads = bool(io_threads(ET.fromstring(previous)))
        vm, vendor = keep_processor(spec.domain, previous), host_vendor(connection, spec.domain)
        definition = domain_xml(vm, reboots=reboots, has_io_threads=has_io_threads, vendor=vendor)
        connection.defineXML(keep_firmware(definition, previous))
        write_metadata(domain, metadata_for(spec.domain, reboots), _LIVE)
        domain.setMetadata(_ELEMENT, None, None, WARM_STANDBY_URI, _LIVE)
        domain.resume()
        record_start(domain)
        return True


def _define(connection: Any, spec: WarmStandbySpec) -> tuple[tuple[str, ...], VariableFile | None]:
    """Define the whole VM first, so that libvirt assigns the PCI addresses that a cold start would have."""
    end_warm_standby(connection, spec.domain.id)
    if (domain := look_up_domain(connection, spec.domain.id)) is not None:
        raise _domain_exists(domain)
    vm = msgspec.structs.replace(spec.domain, generation=0)
    whole = domain_xml(vm, has_io_threads=supports_io_threads(connection), vendor=host_vendor(connection, vm))
    domain = connection.defineXML(with_mark(whole))
    definition, disks = split_disks(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE))
    connection.defineXML(definition)
    return disks, find_variable_file(definition)


def _domain_exists(domain: Any) -> HostError:
    return HostError("domain-exists", f"libvirt on this host already has the VM {domain.name()}")
