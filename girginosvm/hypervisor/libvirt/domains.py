"""The driver ``Domains`` for libvirt. Unmanaged domains are listed and, except by ``adopt``, never changed."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import threading
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Collection, Iterable
from functools import partial
from pathlib import Path
from typing import Any, Final

import libvirt
import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.core.host.host_types import DomainEvent, DomainSpec, ObservedDomain
from girginosvm.core.system import path_checks
from girginosvm.hypervisor import file_ownership
from girginosvm.hypervisor.backup.carriers import Carriers
from girginosvm.hypervisor.firmware.firmware_xml import has_secure_boot, keep_firmware
from girginosvm.hypervisor.firmware.state_files import TPM_DIRECTORY, VARIABLES_DIRECTORY, variable_files
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection, first_answer
from girginosvm.hypervisor.libvirt.domain_list import list_domains
from girginosvm.hypervisor.libvirt.domain_xml import (
    DomainMetadata,
    domain_xml,
    metadata_for,
    parse_domain,
    sockets_and_logs,
)
from girginosvm.hypervisor.libvirt.guest_agents import read_addresses, request_reboot, request_shutdown
from girginosvm.hypervisor.libvirt.hung_qemu import kill_if_hung
from girginosvm.hypervisor.libvirt.managed_domains import (
    find_domain,
    is_warm_standby,
    look_up_domain,
    metadata_of,
    require_domain,
    require_managed,
    write_metadata,
)
from girginosvm.hypervisor.libvirt.processor_xml import keep_processor
from girginosvm.hypervisor.libvirt.processors import host_vendor, record_origin
from girginosvm.hypervisor.shared_disks.gate import WriteGate
from girginosvm.hypervisor.shared_disks.resumption import LOCK_COMMAND, disks_to_wait_for, lock_disks, resume_guest
from girginosvm.hypervisor.shared_disks.source_xml import with_present_addresses

# virDomainCreate returns when QEMU runs. Large memory or a slow disk delays that.
_START_TIMEOUT_S: Final = 120
# libvirt waits 5 s for the guest agent's first answer, then up to 60 s for one that stops answering.
_GUEST_REQUEST_TIMEOUT_S: Final = 40
_CALL_TIMEOUT_S: Final = 30
_IO_THREADS_FROM_QEMU: Final = 9_000_000  # 9.0, as libvirt writes it
# VMs start and arrive in several threads, and none may use a directory that does not have its owner yet.
_CREATING_DIRECTORY: Final = threading.Lock()


class LibvirtDomains:
    """Runs one call for each VM at a time. When a call hangs in libvirt after its caller was cancelled, the next one
    for that VM waits for its end, within its own timeout."""

    def __init__(
        self,
        connection: LibvirtConnection,
        observer: LibvirtConnection | None = None,
        host_shutdown: HostShutdown | None = None,
        starting: Callable[[str], contextlib.AbstractAsyncContextManager[object]] = contextlib.nullcontext,
        carriers: Carriers | None = None,
        gate: WriteGate | None = None,
    ) -> None:
        """``observer``: a second connection, so that VMs can be observed while other calls hang. ``starting``
        surrounds the start of each VM, and ends what holds its disks for a backup. ``carriers`` gives its QEMU
        the changes since its last backups."""
        self._starting, self._carriers = starting, carriers
        self._connection, self._gate = connection, gate or WriteGate(connection)
        self._observer = observer or connection
        self._host_shutdown = host_shutdown
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def observe(self, only: Collection[str] | None = None) -> tuple[ObservedDomain, ...]:
        """See ``Domains``."""
        ended_by_host = self._connection.ended_by_host
        return await first_answer(
            lambda: self._observer.call(
                "listing domains", lambda connection: list_domains(connection, ended_by_host, self._host_shutdown, only)
            )
        )

    async def define(self, spec: DomainSpec) -> None:
        """Make the persistent definition equal to ``spec``. A running VM uses it from its next start on."""
        await self._call_for_vm(spec.id, f"defining {spec.domain_name}", lambda connection: _define(connection, spec))

    async def start(self, vm: str, *, generation: int, reboots: int = 0, may_boot: bool = True) -> None:
        """Start the VM, or resume a paused one. Raises PreconditionFailed when another generation is defined."""

        def start(connection: Any, *, may_wait: bool = False) -> tuple[str, ...]:
            domain = require_domain(connection, vm)
            metadata = require_managed(domain, generation, exactly=True)
            is_active = domain.isActive()
            if not is_active and not may_boot:
                raise HostError("domain-off", "the VM is not running")
            if not may_wait and (disks := disks_to_wait_for(domain, self._gate)):
                return disks
            if is_active:
                resume_guest(domain, self._gate, self._carriers)
            else:
                _boot(domain, metadata, reboots, self._gate, self._carriers)
            return ()

        call = partial(self._call_for_vm, vm, f"starting {vm}", timeout_s=_START_TIMEOUT_S)
        async with self._starting(vm):
            if disks := await call(start):  # a shared pool that hangs must not occupy the connection of all VMs
                await self._gate.probe(disks)
                await self._gate.open(disks)
                await call(partial(start, may_wait=True), is_separate=True)

    async def pause_guest(self, vm: str, *, generation: int) -> None:
        """See ``Domains``."""
        pause = partial(_pause, vm=vm, generation=generation)
        await self._call_for_vm(vm, f"pausing {vm}", pause, is_separate=True)

    async def lock_disks(self, vm: str) -> None:
        """See ``Domains``."""
        await self._call_for_vm(vm, f"locking the disks of {vm}", partial(lock_disks, vm=vm), is_separate=True)

    async def can_lock_disks(self) -> bool:
        """See ``Domains``."""
        return await LOCK_COMMAND.exists()

    async def shutdown(self, vm: str, *, generation: int) -> str:
        """Return what was used, ``agent`` or ``acpi``, or an empty string when the VM is off."""
        return await self._call_for_vm(
            vm,
            f"shutting down {vm}",
            lambda connection: _shutdown(connection, vm, generation),
            timeout_s=_GUEST_REQUEST_TIMEOUT_S,
            is_separate=True,
        )

    async def power_off(self, vm: str, *, generation: int) -> None:
        """Turn the VM off at once. This does not wait for other calls, since it has to end a VM that hangs."""
        ended_by_host = self._connection.ended_by_host
        await self._connection.call_separately(
            f"powering off {vm}", lambda connection: _power_off(connection, vm, generation, ended_by_host)
        )

    async def reboot(self, vm: str, *, generation: int, count: int, force: bool = False) -> str:
        """Return ``agent``, ``acpi``, ``reset``, or an empty string when the request was done before. Raises HostError
        ``domain-off`` when the VM does not run."""
        return await self._call_for_vm(
            vm,
            f"rebooting {vm}",
            lambda connection: _reboot(connection, vm, generation, count, force),
            timeout_s=_GUEST_REQUEST_TIMEOUT_S,
            is_separate=True,
        )

    async def undefine(self, vm: str, *, generation: int, keep_tpm: bool = False) -> None:
        """Delete the definition of a stopped VM. Its log files are not libvirt's and stay."""
        await self._call_for_vm(
            vm,
            f"undefining {vm}",
            lambda connection: _undefine(connection, vm, generation, keep_tpm=keep_tpm, keep_variables=keep_tpm),
        )

    async def adopt(self, vm: str, *, generation: int, reboots: int | None = None) -> None:
        """Add our metadata, live and persistent, and change nothing else."""
        await self._call_for_vm(vm, f"adopting {vm}", lambda connection: _adopt(connection, vm, generation, reboots))

    async def disk_sizes(self, vm: str) -> dict[str, int]:
        """Return the virtual size of each disk in bytes, by path."""
        return await self._call_for_vm(
            vm, f"measuring the disks of {vm}", lambda connection: _disk_sizes(connection, vm)
        )

    async def guest_addresses(self, vm: str) -> dict[str, tuple[str, ...]]:
        """Return the IP addresses by MAC address, as the guest agent reports them."""
        return await self._connection.call_separately(
            f"asking {vm} for its addresses", lambda connection: read_addresses(connection, vm)
        )

    def events(self) -> AsyncIterator[DomainEvent]:
        """Yield lifecycle, reboot and agent events, and one with an empty id after each new connection."""
        return self._connection.events()

    async def _call_for_vm[AnswerT](
        self,
        vm: str,
        action: str,
        work: Callable[[Any], AnswerT],
        *,
        timeout_s: float = _CALL_TIMEOUT_S,
        is_separate: bool = False,
    ) -> AnswerT:
        lock = self._locks[vm]
        try:
            async with asyncio.timeout(timeout_s):
                await lock.acquire()
        except TimeoutError as error:
            detail = f"{action}: an earlier libvirt call for this VM has not finished"
            raise HostError("libvirt-timeout", detail) from error
        call = self._connection.call_separately if is_separate else self._connection.call
        return await call(action, work, timeout_s=timeout_s, on_finished=lock.release)


# The functions below run in threads of the connection. libvirt-python has no types, so domains are ``Any``.


def _disk_sizes(connection: Any, vm: str) -> dict[str, int]:
    domain, sizes = require_domain(connection, vm), {}
    for disk in parse_domain(domain.XMLDesc(0)).disks:
        with contextlib.suppress(libvirt.libvirtError):  # its file is missing, or the storage does not report a size
            sizes[disk.path] = int(domain.blockInfo(disk.target)[0])
    return sizes


def _define(connection: Any, spec: DomainSpec) -> None:
    end_warm_standby(connection, spec.id)
    domain = find_domain(connection, spec.id)
    name, reboots, previous = "", 0, ""
    if domain is not None:
        reboots = require_managed(domain, spec.generation).reboots
        name = domain.name()  # defining does not rename; an adopted domain keeps its name
        previous = domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE)
        spec = keep_processor(spec, previous)
        if _needs_new_variables(previous, spec):
            _undefine(connection, spec.id, spec.generation, keep_tpm=True, keep_variables=False)
            previous = ""
    kind = "test" if connection.getType() == "TEST" else ""
    has_io_threads, vendor = supports_io_threads(connection), host_vendor(connection, spec)
    definition = domain_xml(spec, name=name, kind=kind, reboots=reboots, has_io_threads=has_io_threads, vendor=vendor)
    domain = connection.defineXML(keep_firmware(definition, previous) if previous else definition)
    if domain.isActive():  # so that both definitions show the same generation
        write_metadata(domain, metadata_for(spec, reboots), libvirt.VIR_DOMAIN_AFFECT_LIVE)


def supports_io_threads(connection: Any) -> bool:
    """Return whether guests of this host may have I/O threads.

    QEMU 7.2 accepts them, but then crashes in the backup of a guest that writes. Only the version can show that."""
    return bool(connection.getVersion() >= _IO_THREADS_FROM_QEMU)


def _needs_new_variables(definition: str, spec: DomainSpec) -> bool:
    """The keys of Secure Boot are UEFI variables. With the old ones, the firmware would check no signature."""
    return has_secure_boot(definition) != spec.secure_boot


def _boot(domain: Any, metadata: DomainMetadata, reboots: int, gate: WriteGate, carriers: Carriers | None) -> None:
    connection = domain.connect()
    definition = domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_SECURE)
    if (renewed := with_present_addresses(definition)) != definition:  # a change of a pool raises no generation
        connection.defineXML(renewed)
    if metadata.reboots < reboots or metadata.ended:
        write_metadata(domain, msgspec.structs.replace(metadata, reboots=max(metadata.reboots, reboots), ended=0))
    if connection.getType() == "QEMU":
        _ensure_directories(connection, definition)
    record_origin(connection, domain)
    with carriers.booting(domain) if carriers else contextlib.nullcontext():
        gate.boot(domain)


def _ensure_directories(connection: Any, definition: str) -> None:
    """Create the directories of sockets and logs, since /run is empty after a boot. Existing ones are not changed."""
    create_directories(connection, *sockets_and_logs(definition))


def create_directories(connection: Any, sockets: Iterable[str], logs: Iterable[str]) -> None:
    """Create the directories of these files. QEMU creates its sockets itself."""
    try:
        for path in sockets:
            directory = Path(path).parent
            with _CREATING_DIRECTORY:
                if not path_checks.exists(directory):
                    owner = file_ownership.detect_qemu_user(connection.getCapabilities())
                    directory.mkdir(parents=True)
                    os.chmod(directory, 0o750)
                    os.chown(directory, *owner)
        for path in logs:
            Path(path).parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise HostError("directory-refused", f"cannot create {error.filename}: {error.strerror}") from error


def _pause(connection: Any, vm: str, generation: int) -> None:
    domain = require_domain(connection, vm)
    require_managed(domain, generation)
    if domain.state()[0] == libvirt.VIR_DOMAIN_RUNNING:
        domain.suspend()


def _shutdown(connection: Any, vm: str, generation: int) -> str:
    domain = find_domain(connection, vm)
    if domain is None:
        return ""
    require_managed(domain, generation)
    if not domain.isActive():
        return ""
    return request_shutdown(domain)


def _power_off(connection: Any, vm: str, generation: int, ended_by_host: set[str]) -> None:
    domain = look_up_domain(connection, vm)
    if domain is None:
        return
    require_managed(domain, generation)
    if domain.isActive():
        ended_by_host.add(vm)  # libvirt takes a QEMU that was killed for one that has crashed
        end_guest(domain)


def end_guest(domain: Any) -> None:
    """End the QEMU of a domain at once, also one that hangs."""
    kill_if_hung(domain)
    try:
        domain.destroy()
    except libvirt.libvirtError as error:
        has_ended = error.get_error_code() == libvirt.VIR_ERR_NO_DOMAIN or not domain.isActive()
        if not has_ended:
            raise


def end_warm_standby(connection: Any, vm: str) -> None:
    """End the warm standby of a VM, if it has one, and delete its definition and its UEFI variables."""
    domain = look_up_domain(connection, vm)
    if domain is None or not is_warm_standby(domain):
        return
    is_persistent = domain.isPersistent()
    if domain.isActive():
        end_guest(domain)
    if is_persistent:
        remove_definition(connection, domain, keep_tpm=True, keep_variables=False)


def _reboot(connection: Any, vm: str, generation: int, count: int, force: bool) -> str:
    domain = require_domain(connection, vm)
    metadata = require_managed(domain, generation)
    if metadata.reboots >= count:
        return ""
    if not domain.isActive():
        raise HostError("domain-off", f"cannot reboot {domain.name()}: it is not running")
    write_metadata(domain, msgspec.structs.replace(metadata, reboots=count))
    try:
        return _request_reboot(domain, force)
    except libvirt.libvirtError:
        write_metadata(domain, metadata)  # libvirt refused, so the request was not carried out
        raise


def _request_reboot(domain: Any, force: bool) -> str:
    if force:
        domain.reset(0)
        return "reset"
    return request_reboot(domain)


def _undefine(connection: Any, vm: str, generation: int, *, keep_tpm: bool, keep_variables: bool) -> None:
    domain = find_domain(connection, vm)
    if domain is None:
        return
    require_managed(domain, generation)
    if domain.isActive():
        raise HostError("domain-running", f"cannot remove {domain.name()} from libvirt: it is running")
    remove_definition(connection, domain, keep_tpm=keep_tpm, keep_variables=keep_variables)


def remove_definition(connection: Any, domain: Any, *, keep_tpm: bool, keep_variables: bool) -> None:
    """Undefine a stopped domain. Delete the state of its TPM and its UEFI variables, unless they are to be kept."""
    flags = libvirt.VIR_DOMAIN_UNDEFINE_MANAGED_SAVE | libvirt.VIR_DOMAIN_UNDEFINE_SNAPSHOTS_METADATA
    if connection.getType() == "QEMU":
        flags |= libvirt.VIR_DOMAIN_UNDEFINE_KEEP_NVRAM if keep_variables else libvirt.VIR_DOMAIN_UNDEFINE_NVRAM
        for path in () if keep_variables else variable_files(VARIABLES_DIRECTORY, domain.name()):
            path.unlink(missing_ok=True)  # libvirt deletes it only with a definition that still has UEFI
        if keep_tpm:
            flags |= libvirt.VIR_DOMAIN_UNDEFINE_KEEP_TPM
        else:  # libvirt deletes it only with a definition that still has the TPM
            shutil.rmtree(TPM_DIRECTORY / domain.UUIDString(), ignore_errors=True)
    domain.undefineFlags(flags)


def _adopt(connection: Any, vm: str, generation: int, reboots: int | None) -> None:
    domain = require_domain(connection, vm)
    metadata = metadata_of(domain)
    if metadata is not None:
        require_managed(domain, generation)
    metadata = msgspec.structs.replace(metadata or DomainMetadata(0), generation=generation)
    write_metadata(domain, metadata if reboots is None else msgspec.structs.replace(metadata, reboots=reboots))
