"""Live migration with libvirt's peer-to-peer protocol.

libvirt and QEMU connect to Unix sockets, which ``migration/channel.py`` connects to the target. So neither of them
needs certificates, open ports or changed settings. The target's guest stays paused, because only an entry of the log
decides where a VM runs.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt

from girginosvm.core.errors import HostError, PreconditionFailed
from girginosvm.core.host.host_types import DiskCopySpec, DomainSpec, MigrationSpec, PowerState
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.storage.sources import Device, source_of
from girginosvm.hypervisor.backup.carriers import Carriers
from girginosvm.hypervisor.disk_switch import require_attached_disks
from girginosvm.hypervisor.guest_uptime import uptime_s, with_uptime
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.disk_copy import DiskCopier
from girginosvm.hypervisor.libvirt.domain_xml import (
    METADATA_URI,
    parse_domain,
    read_metadata,
)
from girginosvm.hypervisor.libvirt.domains import create_directories, end_guest, end_warm_standby, remove_definition
from girginosvm.hypervisor.libvirt.managed_domains import find_domain, find_running, look_up_domain
from girginosvm.hypervisor.libvirt.processors import record_origin
from girginosvm.hypervisor.libvirt.states import to_power_state
from girginosvm.hypervisor.libvirt.tuning_xml import set_host_tuning
from girginosvm.hypervisor.migration import switchover
from girginosvm.hypervisor.migration.stopped_disks import receive_disks, send_disks
from girginosvm.hypervisor.qemu_monitor import job_socket, monitor
from girginosvm.hypervisor.shared_disks.gate import WriteGate, shared
from girginosvm.hypervisor.shared_disks.source_xml import set_disk_path, source_path

# Both hosts name the sockets of QEMU alike, so this directory is the same in every environment.
SOCKET_DIRECTORY: Final = Path("/run/girginosvm/vm")
# Only root may use the socket that leads to the target's libvirt, or replace it. The other directory is QEMU's.
CONTROL_DIRECTORY: Final = Path("/run/girginosvm/migration")
_LIBVIRT_SOCKETS: Final = ("/run/libvirt/virtqemud-sock", "/run/libvirt/libvirt-sock")
_FLAGS: Final = (
    libvirt.VIR_MIGRATE_LIVE
    | libvirt.VIR_MIGRATE_PEER2PEER
    | libvirt.VIR_MIGRATE_PERSIST_DEST
    | libvirt.VIR_MIGRATE_PAUSED
    | libvirt.VIR_MIGRATE_ABORT_ON_ERROR
    | libvirt.VIR_MIGRATE_AUTO_CONVERGE
)
# A target with QEMU 7 needs several connections in their order, which the channel does not keep. 9.1.0 can crash at
# their end ("migration/multifd: Fix rb->receivedmap cleanup race").
_PARALLEL_QEMU: Final = 10
_PARALLEL_MEMORY_KIB: Final = 1024 * 1024  # less is copied before further connections pay off
# Copying many terabytes over a slow network takes days. A user can cancel it.
_MAX_DURATION_S: Final = 30 * 86_400
_COPIES_INTERVAL_S: Final = 0.5
# The Python binding lacks this name if it was built with an older libvirt, as that of the package is.
_DETECT_ZEROES_PARAMETER: Final = "migrate_disks_detect_zeroes"
_DETECT_ZEROES_LIBVIRT: Final = 10_009_000


class LibvirtMigrations:
    """The interface ``Migrations``."""

    def __init__(
        self, connection: LibvirtConnection, carriers: Carriers | None = None, gate: WriteGate | None = None
    ) -> None:
        self._connection, self._carriers = connection, carriers
        self._gate = gate or WriteGate(connection)
        self._copier = DiskCopier(connection, self._gate)

    def sockets(self, vm: str, *, is_target: bool) -> dict[str, str]:
        """See ``Migrations``."""
        control = next((path for path in _LIBVIRT_SOCKETS if os.path.exists(path)), _LIBVIRT_SOCKETS[-1])
        return {
            "libvirt": control if is_target else _control_path(vm, "libvirt"),
            "log": _control_path(vm, "log"),
            "snapshots": _control_path(vm, "snapshots"),
            "detached": _control_path(vm, "detached"),
            "memory": _socket_path(vm, "memory"),
            "disks": _socket_path(vm, "disks"),
        }

    async def prepare_source(self, vm: str) -> None:
        """See ``Migrations``."""
        await self._connection.call(f"preparing to migrate {vm}", lambda connection: _prepare_source(connection, vm))

    async def prepare_target(self, spec: DomainSpec) -> None:
        """See ``Migrations``."""
        paths = [disk.path for disk in spec.disks]
        await self._gate.probe(paths)
        self._gate.require_room(paths)
        await self._connection.call(f"preparing to receive {spec.id}", lambda connection: _prepare(connection, spec))
        self._gate.expect(spec.id, paths)

    async def send(self, spec: MigrationSpec, on_disks_copied: Callable[[], None] = lambda: None) -> None:
        """See ``Migrations``."""
        action = f"migrating {spec.vm}"
        name = await self._connection.call(action, lambda connection: str(_require_guest(connection, spec.vm).name()))
        has_left = asyncio.create_task(switchover.wait_for_confirmed_exit(name, spec.vm))
        send = partial(_send, spec=spec, carriers=self._carriers)
        call = asyncio.create_task(self._connection.call_separately(action, send, timeout_s=_MAX_DURATION_S))
        tasks = [has_left, call, asyncio.create_task(switchover.allow_longer_downtime(self._connection, spec.vm))]
        if spec.bandwidth_mib_s and spec.disks:
            tasks.append(asyncio.create_task(self._hand_over_limit(spec, on_disks_copied)))
        try:
            await asyncio.wait((has_left, call), return_when=asyncio.FIRST_COMPLETED)
            if not (has_left.done() and has_left.result()):
                await call
        finally:
            for task in tasks:
                task.cancel()  # libvirt continues the call
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _hand_over_limit(self, spec: MigrationSpec, on_disks_copied: Callable[[], None]) -> None:
        """End QEMU's limit for each disk when all copies have begun. It counts empty parts, which are not sent.

        The channel limits their sum. Data that waits there while a copy begins would make the guest wait, too.
        """
        await self._repeat(_end_limits, spec)
        await self._repeat(_are_disks_copied, spec)
        on_disks_copied()

    async def _repeat(self, attempt: Callable[[Any, MigrationSpec], bool], spec: MigrationSpec) -> None:
        """Return when an attempt has returned True."""
        action = f"watching the migration of {spec.vm}"
        while True:
            await asyncio.sleep(_COPIES_INTERVAL_S)
            with contextlib.suppress(HostError):  # the migration meets the same error, and reports it
                if await self._connection.call(action, lambda connection: attempt(connection, spec)):
                    return

    async def send_stopped(
        self, files: SnapshotFiles, writer: asyncio.StreamWriter, on_progress: Callable[[int], None]
    ) -> None:
        """See ``Migrations``."""
        await self._gate.open(disk.path for disk in files.disks)
        await send_disks(files, writer, on_progress)

    async def receive_stopped(self, files: SnapshotFiles, reader: asyncio.StreamReader) -> None:
        """See ``Migrations``."""
        await self._gate.open(disk.path for disk in files.disks)
        await receive_disks(files, reader)

    async def copy_disks(self, spec: DiskCopySpec) -> None:
        """See ``Migrations``."""
        await self._copier.copy(spec)

    async def progress(self, vm: str) -> int | None:
        """See ``Migrations``."""
        percent = await self._copier.progress(vm)
        if percent is not None:
            return percent
        return await self._connection.call(
            f"reading the progress of {vm}", lambda connection: _progress(connection, vm)
        )

    async def cancel(self, vm: str) -> None:
        """See ``Migrations``."""
        await self._copier.cancel(vm)
        await self._connection.call(f"cancelling the migration of {vm}", partial(_cancel, vm=vm, gate=self._gate))

    async def discard(self, vm: str, *, generation: int, keep_tpm: bool = False) -> None:
        """See ``Migrations``."""
        await self._connection.call(
            f"discarding {vm}", lambda connection: _discard(connection, vm, generation, keep_tpm=keep_tpm)
        )


def _socket_path(vm: str, name: str) -> str:
    return str(SOCKET_DIRECTORY / f"{vm}.{name}")


def _control_path(vm: str, name: str) -> str:
    return str(CONTROL_DIRECTORY / f"{vm}.{name}")


def _prepare_source(connection: Any, vm: str) -> None:
    create_directories(connection, (_socket_path(vm, "memory"),), ())
    _create_control_directory()


def _create_control_directory() -> None:
    try:
        CONTROL_DIRECTORY.mkdir(mode=0o700, exist_ok=True)
        os.chown(CONTROL_DIRECTORY, 0, 0)
        CONTROL_DIRECTORY.chmod(0o700)
    except OSError as error:
        raise HostError("directory-refused", f"cannot create {error.filename}: {error.strerror}") from error


def _prepare(connection: Any, spec: DomainSpec) -> None:
    end_warm_standby(connection, spec.id)
    domain = find_domain(connection, spec.id)
    if domain is not None:
        raise HostError("domain-exists", f"libvirt on this host already has the VM {domain.name()}")
    sockets = [_socket_path(spec.id, name) for name in ("memory", "disks")]
    create_directories(connection, (*sockets, spec.serial_socket, spec.vnc_socket), (spec.serial_log,))
    _create_control_directory()
    for path in sockets:  # QEMU does not listen on a socket that an earlier attempt has left
        with contextlib.suppress(FileNotFoundError):
            os.unlink(path)


def _require_guest(connection: Any, vm: str) -> Any:
    domain = find_running(connection, vm)
    if domain is None:
        raise HostError("domain-off", f"cannot migrate {vm}: it is not running")
    return domain


def _send(connection: Any, spec: MigrationSpec, carriers: Carriers | None) -> None:
    domain = _require_guest(connection, spec.vm)
    record_origin(connection, domain)
    definition = domain.XMLDesc(libvirt.VIR_DOMAIN_XML_SECURE | libvirt.VIR_DOMAIN_XML_MIGRATABLE)
    if parse_domain(definition).generation > spec.generation:
        raise PreconditionFailed("generation-stale", f"the host has a newer generation of {domain.name()}")
    require_attached_disks(domain.name(), parse_domain(definition).disks, spec.disks)
    target = target_xml(definition, spec)
    parameters: dict[str, Any] = {
        libvirt.VIR_MIGRATE_PARAM_URI: f"unix://{_socket_path(spec.vm, 'memory')}",
        libvirt.VIR_MIGRATE_PARAM_DEST_XML: with_uptime(target, uptime_s(domain)),
        libvirt.VIR_MIGRATE_PARAM_PERSIST_XML: with_uptime(target, None),
        libvirt.VIR_MIGRATE_PARAM_AUTO_CONVERGE_INCREMENT: switchover.THROTTLE_STEP_PERCENT,
    }
    if spec.bandwidth_mib_s:
        parameters[libvirt.VIR_MIGRATE_PARAM_BANDWIDTH] = spec.bandwidth_mib_s
    flags = _FLAGS
    if (count := memory_connections(domain.maxMemory(), os.cpu_count() or 1, spec.target_qemu)) > 1:
        parameters[libvirt.VIR_MIGRATE_PARAM_PARALLEL_CONNECTIONS] = count
        flags |= libvirt.VIR_MIGRATE_PARALLEL
    if disks := _disks_to_copy(definition, spec):
        parameters[libvirt.VIR_MIGRATE_PARAM_DISKS_URI] = f"unix://{_socket_path(spec.vm, 'disks')}"
        parameters[libvirt.VIR_MIGRATE_PARAM_MIGRATE_DISKS] = disks  # libvirt refuses one that is ejected meanwhile
        if connection.getLibVersion() >= _DETECT_ZEROES_LIBVIRT and (devices := _devices_to_copy(definition, spec)):
            parameters[_DETECT_ZEROES_PARAMETER] = devices
        copies_all = any(_loses_image(old, new) for old, new in spec.disks.items())
        flags |= libvirt.VIR_MIGRATE_NON_SHARED_DISK if copies_all else libvirt.VIR_MIGRATE_NON_SHARED_INC
    if not disks or shared(disk.path for disk in parse_domain(definition).disks):
        # libvirt refuses disks with a write-back cache, which a disk has until the next start after it was moved.
        # QEMU flushes that cache at the end, and the target opens the disk without one.
        flags |= libvirt.VIR_MIGRATE_UNSAFE
    uri = f"qemu+unix:///system?socket={_control_path(spec.vm, 'libvirt')}"
    domain.migrateSetMaxDowntime(switchover.FIRST_DOWNTIME_MS)
    with carriers.migrating(domain, spec) if carriers else contextlib.nullcontext():
        domain.migrateToURI3(uri, parameters, flags)


def _end_limits(connection: Any, spec: MigrationSpec) -> bool:
    """Return False if a copy has not begun. libvirt's own call for this would wait for the end of the migration."""
    domain = _require_guest(connection, spec.vm)
    jobs = _copy_jobs(domain)
    if len(jobs) < len(spec.disks):
        return False
    for job in jobs:
        monitor(domain, "block-job-set-speed", device=job["device"], speed=0)
    return True


def _are_disks_copied(connection: Any, spec: MigrationSpec) -> bool:
    return sum(job["ready"] for job in _copy_jobs(_require_guest(connection, spec.vm))) >= len(spec.disks)


def _copy_jobs(domain: Any) -> list[dict[str, Any]]:
    return [job for job in monitor(domain, "query-block-jobs") if job["type"] == "mirror"]


def memory_connections(memory_kib: int, processors: int, target_qemu: str) -> int:
    """Return the number of connections for a guest's memory. Each keeps up to two processors of a host busy."""
    major = target_qemu.partition(".")[0]
    if memory_kib < _PARALLEL_MEMORY_KIB or not major.isdecimal() or int(major) < _PARALLEL_QEMU:
        return 1
    return max(2, min(8, processors // 8))


def _loses_image(old: str, new: str) -> bool:
    """A linked clone has an image below it on the target, too, unless it becomes raw or either pool is shared."""
    is_shared = "cluster" in (kind_of(old).reach, kind_of(new).reach)
    return format_of(old) == "qcow2" and (format_of(new) == "raw" or is_shared)


def _disks_to_copy(definition: str, spec: MigrationSpec) -> list[str]:
    """The target names of the disks to copy. The target already has the cloud-init seed and replicated disks."""
    return [disk.target for disk in parse_domain(definition).disks if disk.path in spec.disks]


def _devices_to_copy(definition: str, spec: MigrationSpec) -> list[str]:
    """The target names of the block devices to copy. QEMU finds their empty parts only by reading them."""
    disks = (disk for disk in parse_domain(definition).disks if disk.path in spec.disks)
    return [disk.target for disk in disks if isinstance(source_of(disk.path), Device)]


def target_xml(definition: str, spec: MigrationSpec) -> str:
    """Return the definition for the target: other paths and processors, which the guest cannot notice."""
    root = ET.fromstring(definition)
    for disk in root.iterfind("devices/disk"):
        path, driver = source_path(disk), disk.find("driver")
        for chain in disk.findall("backingStore"):  # the target reads it from the file
            disk.remove(chain)
        if (shared([path]) or isinstance(source_of(path), Device)) and path not in spec.disks:  # the target has it, too
            set_disk_path(disk, path)
        if path in spec.disks:
            set_disk_path(disk, spec.disks[path])
            _set_format(disk, format_of(spec.disks[path]))
            if spec.detect_zeroes and driver is not None:
                driver.set("detect_zeroes", "unmap" if driver.get("discard") == "unmap" else "on")
    set_host_tuning(root, spec.tuning)
    if spec.root != spec.target_root:
        moved = frozenset(spec.disks.values())
        for element in root.iter():
            for name, value in element.items():
                if value not in moved and value.startswith(spec.root.rstrip("/") + "/"):
                    element.set(name, spec.target_root.rstrip("/") + value[len(spec.root.rstrip("/")) :])
            if element.tag == "nvram" and element.text and element.text.startswith(spec.root):
                element.text = spec.target_root + element.text[len(spec.root) :]
    return ET.tostring(root, encoding="unicode")


def _set_format(disk: ET.Element, disk_format: str) -> None:
    for driver in disk.iterfind("driver"):
        driver.set("type", disk_format)
    for source in disk.iterfind("source") if disk_format != "raw" else ():
        for slices in source.findall("slices"):  # the part of a raw disk that the guest sees
            source.remove(slices)


def _progress(connection: Any, vm: str) -> int | None:
    domain = find_domain(connection, vm)
    if domain is None or not domain.isActive():
        return None
    statistics = domain.jobStats()
    if statistics.get("operation") == libvirt.VIR_DOMAIN_JOB_OPERATION_BACKUP:
        return None
    left, done = int(statistics.get("data_remaining", 0)), int(statistics.get("data_processed", 0))
    if not done + left:
        return None
    if not statistics.get("memory_total"):  # libvirt counts the memory only when the disks are copied
        left += domain.maxMemory() * 1024
    return 100 * done // (done + left)


def _cancel(connection: Any, vm: str, gate: WriteGate) -> None:
    domain = find_domain(connection, vm)
    if domain is None or not domain.isActive() or job_socket(domain) is not None:  # the abort would end a backup
        return
    try:
        domain.abortJob()
    except libvirt.libvirtError:  # it has ended, or has not begun
        # A libvirtd that was restarted at the end of a migration leaves the guest paused, because it might run on the
        # target. It does not: the target gets it only when it is off here.
        if domain.state() == [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_MIGRATION]:
            gate.resume(domain)


def _discard(connection: Any, vm: str, generation: int, *, keep_tpm: bool) -> None:
    end_warm_standby(connection, vm)
    domain = look_up_domain(connection, vm)
    if domain is None:
        return
    power, reason = to_power_state(*domain.state())
    text = domain.metadata(libvirt.VIR_DOMAIN_METADATA_ELEMENT, METADATA_URI, libvirt.VIR_DOMAIN_AFFECT_CURRENT)
    if read_metadata(ET.fromstring(text)).generation > generation:
        raise PreconditionFailed("generation-stale", f"the host has a newer generation of {domain.name()}")
    if power is PowerState.RUNNING:
        raise HostError("domain-running", f"cannot remove {domain.name()} from libvirt: it is running ({reason})")
    is_persistent = domain.isPersistent()  # first: one that has not arrived completely is gone with its process
    if domain.isActive():
        end_guest(domain)
    if is_persistent:
        remove_definition(connection, domain, keep_tpm=keep_tpm, keep_variables=keep_tpm)
