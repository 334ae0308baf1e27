"""Copies disks of a VM to other volumes of the same host, and lets the VM use the copies.

QEMU's mirror (virDomainBlockCopy) copies the disks of a running VM, and then the guest's newer writes. libvirt knows
the state of a copy, so another process can continue or cancel it. qemu-img copies the disks of a VM that is off,
and those that a guest does not have. Neither writes blocks of zeros, whatever ``detect_zeroes`` says: libvirt takes
that setting from the disk, and all disks of girginosvm have it.

libvirt also writes each switched disk to the persistent definition. That one has to name the old disks until the log
decides. So it is written again afterwards, and has generation 0 meanwhile: if the host fails then, the VM is defined
from the log before it starts.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt
import msgspec

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.host_types import DiskCopySpec, DiskSpec, PowerState
from girginosvm.core.parsing.units import MIB, format_size
from girginosvm.core.storage.sources import File, is_rbd, source_of
from girginosvm.hypervisor.disk_switch import require_attached_disks
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.domain_xml import disk_xml, parse_domain
from girginosvm.hypervisor.libvirt.managed_domains import (
    find_domain,
    metadata_of,
    require_domain,
    require_managed,
    write_metadata,
)
from girginosvm.hypervisor.libvirt.states import to_power_state
from girginosvm.hypervisor.shared_disks.gate import WriteGate
from girginosvm.hypervisor.shared_disks.source_xml import source_path
from girginosvm.hypervisor.storage.directory_pool import disk_size
from girginosvm.hypervisor.storage.qemu_img import convert, describe, write_zeros

# The volume exists, also when it is empty. Without TRANSIENT_JOB libvirt refuses persistent domains.
# Never SYNCHRONOUS_WRITES: if such a copy is cancelled or fails during a write, QEMU uses freed memory and can crash.
_FLAGS: Final = libvirt.VIR_DOMAIN_BLOCK_COPY_REUSE_EXT | libvirt.VIR_DOMAIN_BLOCK_COPY_TRANSIENT_JOB
# A guest that keeps writing is paused for the rest of a disk when at most this much is left.
_MAX_REST_BYTES: Final = 32 * MIB
_BUSY_SHARE: Final = 32  # of the bandwidth, beside 1 for a copy that has nothing left to do
_IN_BYTES: Final = libvirt.VIR_DOMAIN_BLOCK_JOB_SPEED_BANDWIDTH_BYTES
_PROGRESS_AGE_S: Final = 0.15  # QEMU looks for new writes every 0.1 s
_CHECK_INTERVAL_S: Final = 0.5
# How long a guest may be paused until both disks are equal. Only its last writes are left to copy.
_MAX_PAUSE_S: Final = 60
_SWITCH_TIMEOUT_S: Final = 300
_RESTART_TIMEOUT_S: Final = 300  # of libvirt


class _State(Enum):
    OFF = auto()
    COPYING = auto()
    EQUAL = auto()  # except for the newest writes
    SWITCHED = auto()


class _Copy(msgspec.Struct, frozen=True):
    """What QEMU's mirror does with a disk: its new path, and whether QEMU has once copied all of it."""

    path: str
    is_ready: bool


class _Request(DiskCopySpec, frozen=True, kw_only=True):
    """``detached`` are the disks that the guest lacked at the beginning: it has ejected them, or had no free slot."""

    detached: tuple[DiskSpec, ...]
    image_sizes: dict[str, int] = {}  # of the new disks on Ceph


class DiskCopier:
    """Carries out ``Migrations.copy_disks``, with its progress and its cancellation."""

    def __init__(self, connection: LibvirtConnection, gate: WriteGate) -> None:
        self._connection, self._gate = connection, gate
        self._calls: set[str] = set()
        self._copying: dict[str, asyncio.Task[bool]] = {}  # can be cancelled
        self._percent: dict[str, int] = {}  # of VMs that are off

    async def copy(self, request: DiskCopySpec) -> None:
        """See ``Migrations.copy_disks``."""
        spec = await self._connection.call(f"reading the disks of {request.vm}", partial(_with_detached, request))
        resumes = await self._connection.call(
            f"copying disks of {spec.vm}", lambda connection: _is_to_run(connection, spec)
        )
        self._calls.add(spec.vm)
        try:
            await self._gate.probe(disk.path for disk in spec.disks.values())
            await self._gate.open((*spec.disks, *(disk.path for disk in spec.disks.values())))
            for path in filter(is_rbd, (disk.path for disk in spec.disks.values())):
                spec.image_sizes[path] = (await describe(path, "raw"))["virtual-size"]
            while await self._copy_until_equal(spec) and not await self._switch(spec):
                pass  # the VM was turned off at the last moment, or libvirt was restarted
        except Problem:
            await self._wait_for_call(spec.vm, partial(_abandon, vm=spec.vm, gate=self._gate, resumes=resumes))
            raise
        finally:
            self._calls.discard(spec.vm)

    async def progress(self, vm: str) -> int | None:
        """Return how much has been copied, in percent, or None when nothing is being copied."""
        if vm in self._percent:
            return self._percent[vm]
        return await self._connection.call(
            f"reading the progress of {vm}", lambda connection: _progress(connection, vm)
        )

    async def cancel(self, vm: str) -> None:
        """Let ``copy`` fail, unless the VM uses the new disks already. Ends a copy that an earlier process began."""
        if vm in self._copying:
            self._copying[vm].cancel()
        elif vm not in self._calls:
            await self._connection.call(
                f"ending the copy of {vm}", lambda connection: _abandon(connection, vm, self._gate, resumes=False)
            )

    async def _wait_for_call[AnswerT](self, vm: str, work: Callable[[Any], AnswerT]) -> AnswerT:
        """Call libvirt, and wait while it does not run, for example during its update. QEMU continues to copy."""
        end = time.monotonic() + _RESTART_TIMEOUT_S
        while True:
            try:
                return await self._connection.call(f"copying disks of {vm}", work)
            except HostError as error:
                if error.code != "libvirt-unreachable" or time.monotonic() > end:
                    raise
            await asyncio.sleep(_CHECK_INTERVAL_S)

    async def _copy_until_equal(self, spec: _Request) -> bool:
        """Return True when the disks of the running VM can be switched, False when nothing is left to do."""
        task = self._copying[spec.vm] = asyncio.create_task(self._copy(spec))
        try:
            return await task
        except asyncio.CancelledError:
            caller = asyncio.current_task()
            if caller is not None and caller.cancelling():
                raise  # this process ends, and the next one continues
            raise HostError("disk-copy-failed", f"copying disks of {spec.vm} was cancelled") from None
        finally:
            del self._copying[spec.vm]

    async def _copy(self, spec: _Request) -> bool:
        await self._convert(spec, spec.detached)
        begun: set[str] = set()
        while True:
            state = await self._wait_for_call(spec.vm, lambda connection: _continue_copies(connection, spec, begun))
            if state is _State.OFF:
                begun.clear()
                if await self._copy_stopped(spec):
                    return False
            elif state is not _State.COPYING:
                return state is _State.EQUAL
            await asyncio.sleep(_CHECK_INTERVAL_S)

    async def _copy_stopped(self, spec: _Request) -> bool:
        """Copy the disks of a VM that is off. qemu-img locks them, so the VM cannot start. Returns False when it was
        started before or after that."""

        def load(connection: Any) -> tuple[bool, tuple[DiskSpec, ...]]:
            domain = require_domain(connection, spec.vm)
            return bool(domain.isActive()), _old_disks(domain, spec)

        is_active, disks = await self._connection.call(f"reading the disks of {spec.vm}", load)
        if is_active:
            return False
        await self._convert(spec, disks)
        return await self._connection.call(f"reading the disks of {spec.vm}", load) == (False, disks)

    async def _convert(self, spec: _Request, disks: tuple[DiskSpec, ...]) -> None:
        try:
            for number, disk in enumerate(disks):
                if spec.bandwidth_mib_s:  # the limit of qemu-img would count the zeros that it writes
                    await write_zeros(spec.disks[disk.path], (await describe(disk.path, disk.format))["virtual-size"])
                await convert(
                    disk,
                    spec.disks[disk.path],
                    is_zero=bool(spec.bandwidth_mib_s),
                    bandwidth_mib_s=spec.bandwidth_mib_s,
                    on_progress=partial(self._report_percent, spec.vm, number, len(disks)),
                )
        finally:
            self._percent.pop(spec.vm, None)

    def _report_percent(self, vm: str, done: int, total: int, percent: float) -> None:
        self._percent[vm] = int((100 * done + percent) / total)

    async def _switch(self, spec: _Request) -> bool:
        try:
            return await self._connection.call_separately(
                f"switching disks of {spec.vm}",
                lambda connection: _switch(connection, spec, self._gate),
                timeout_s=_SWITCH_TIMEOUT_S,
            )
        except HostError as error:
            if error.code != "libvirt-unreachable":
                raise
            return False


# The functions below run in threads of the connection. libvirt-python has no types, so domains are ``Any``.


def _with_detached(spec: DiskCopySpec, connection: Any) -> _Request:
    domain = require_domain(connection, spec.vm)
    used, defined = (parse_domain(domain.XMLDesc(flag)).disks for flag in (0, libvirt.VIR_DOMAIN_XML_INACTIVE))
    targets = {disk.target for disk in used}
    detached = tuple(disk for disk in defined if disk.path in spec.disks and disk.target not in targets)
    return _Request(**msgspec.structs.asdict(spec), detached=detached)


def _is_to_run(connection: Any, spec: _Request) -> bool:
    """Whether the guest has to run after an error: it runs, or a process that was killed has paused it."""
    domain = require_domain(connection, spec.vm)
    require_managed(domain, spec.generation)
    if to_power_state(*domain.state())[0] is PowerState.PAUSED:
        return bool(_copies(domain))
    return bool(domain.isActive())


def is_copying(domain: Any) -> bool:
    """Whether QEMU copies a disk of the domain to another volume of this host."""
    return bool(_copies(domain))


def _copies(domain: Any) -> dict[str, _Copy]:
    """Return what is being copied, by the target name of the disk (``vda``)."""
    copies = {}
    for disk in ET.fromstring(domain.XMLDesc(0)).iterfind("devices/disk"):
        mirror, target = disk.find("mirror[@job='copy']"), disk.find("target")
        if mirror is not None and target is not None:
            copies[target.get("dev", "")] = _Copy(source_path(mirror), mirror.get("ready") == "yes")
    return copies


def _old_disks(domain: Any, spec: _Request) -> tuple[DiskSpec, ...]:
    """Return the disks that the VM still has to exchange."""
    disks = parse_domain(domain.XMLDesc(0)).disks
    paths = {disk.path for disk in (*disks, *spec.detached)}
    require_attached_disks(
        domain.name(), disks, (old for old, new in spec.disks.items() if not {old, new.path} & paths)
    )
    return tuple(disk for disk in disks if disk.path in spec.disks)


def _continue_copies(connection: Any, spec: _Request, begun: set[str]) -> _State:
    """Begin the copies that are missing. Raises HostError when one of ``begun`` has failed."""
    domain = require_domain(connection, spec.vm)
    require_managed(domain, spec.generation)
    if not domain.isActive():
        return _State.OFF
    disks, copies = _old_disks(domain, spec), _copies(domain)
    speeds = _speeds(domain, disks, spec.bandwidth_mib_s)
    for disk in disks:
        new, copy = spec.disks[disk.path], copies.get(disk.target)
        if copy is not None and copy.path == new.path:
            if spec.bandwidth_mib_s:
                with contextlib.suppress(libvirt.libvirtError):  # a copy that has just failed is reported next time
                    domain.blockJobSetSpeed(disk.target, speeds[disk.target], _IN_BYTES)
            continue
        if disk.target in begun:
            raise HostError("disk-copy-failed", _describe_failure(domain, disk, new))
        if copy is not None:  # to another volume, for an earlier request
            domain.blockJobAbort(disk.target)
        target = disk_xml(new, used_bytes=_used_bytes(domain, disk, new, spec))
        bandwidth = {libvirt.VIR_DOMAIN_BLOCK_COPY_BANDWIDTH: speeds[disk.target]}
        domain.blockCopy(disk.target, target, bandwidth if spec.bandwidth_mib_s else None, _FLAGS)
        begun.add(disk.target)
    if not disks:
        return _State.SWITCHED
    is_equal = all(disk.target in copies and _has_caught_up(domain, disk, copies[disk.target]) for disk in disks)
    return _State.EQUAL if is_equal else _State.COPYING


def _speeds(domain: Any, disks: tuple[DiskSpec, ...], mib_s: int) -> dict[str, int]:
    """Divide a limit among the copies of these disks, in bytes per second, by target name."""
    jobs: dict[str, dict[str, int]] = {disk.target: domain.blockJobInfo(disk.target) if mib_s else {} for disk in disks}
    shares = {target: 1 if job and job["end"] <= job["cur"] else _BUSY_SHARE for target, job in jobs.items()}
    return {target: mib_s * MIB * share // sum(shares.values()) for target, share in shares.items()}


def _has_caught_up(domain: Any, disk: DiskSpec, copy: _Copy) -> bool:
    """Whether only the newest writes are left to copy. QEMU may never call the copy of a busy disk ready."""
    job = domain.blockJobInfo(disk.target)
    if not job:
        return False
    rest = job["end"] - job["cur"]
    return bool(rest <= _MAX_REST_BYTES and (copy.is_ready or 100 * rest < job["cur"]))


def _used_bytes(domain: Any, disk: DiskSpec, new: DiskSpec, spec: _Request) -> int:
    """QEMU's mirror needs a target of the same size. Return how much of a larger raw one it has to use, such as a
    logical volume, whose size was rounded up. Raises HostError, because QEMU's reason does not reach us."""
    needed = int(domain.blockInfo(disk.target)[0])
    try:
        size = spec.image_sizes.get(new.path) or disk_size(Path(new.path), new.format)
    except OSError as error:
        raise HostError("disk-copy-failed", f"cannot copy a disk to {new.path}: {error.strerror}") from error
    if size < needed or (size > needed and new.format != "raw"):
        detail = f"cannot copy {disk.path} to {new.path}: they have {needed:,} and {size:,} bytes"
        raise HostError("disk-copy-failed", detail)
    return needed if size > needed else 0


def _describe_failure(domain: Any, disk: DiskSpec, new: DiskSpec) -> str:
    """QEMU does not say why a copy has failed. The usual reason is a full disk."""
    text = f"copying {disk.path} of {domain.name()} to {new.path} failed"
    if not isinstance(source_of(new.path), File):
        return text
    with contextlib.suppress(OSError):
        space = os.statvfs(os.path.dirname(new.path))
        return f"{text}; {format_size(space.f_bavail * space.f_frsize)} are free there"
    return text


def _progress(connection: Any, vm: str) -> int | None:
    domain = find_domain(connection, vm)
    if domain is None or not domain.isActive():
        return None
    copies = [domain.blockJobInfo(target) for target in _copies(domain)]
    total = sum(copy.get("end", 0) for copy in copies)
    if not copies:
        return None
    return 100 * sum(copy.get("cur", 0) for copy in copies) // total if total else 0


def _switch(connection: Any, spec: _Request, gate: WriteGate) -> bool:
    """Pause the guest and let it use the new disks. Returns False when it was turned off before."""
    domain = require_domain(connection, spec.vm)
    metadata = require_managed(domain, spec.generation)
    definition = domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_SECURE)
    try:
        gate.admit(domain, (copy.path for copy in _copies(domain).values()))
        if to_power_state(*domain.state())[0] is PowerState.RUNNING:
            domain.suspend()
        disks = _old_disks(domain, spec)
        _wait_until_equal(domain, disks)
        write_metadata(domain, msgspec.structs.replace(metadata, generation=0), libvirt.VIR_DOMAIN_AFFECT_CONFIG)
        switched = 0
        try:
            if to_power_state(*domain.state())[0] is not PowerState.PAUSED:
                raise HostError("disk-copy-failed", f"{domain.name()} was resumed while its disks were switched")
            for disk in disks:
                domain.blockJobAbort(disk.target, libvirt.VIR_DOMAIN_BLOCK_JOB_ABORT_PIVOT)
                switched += 1
        finally:
            # If only some were switched, the guest has to stay paused until the next call has switched the others.
            if switched in (0, len(disks)):
                connection.defineXML(definition)
    except libvirt.libvirtError:
        if not domain.isActive():
            return False
        raise
    return True


def _wait_until_equal(domain: Any, disks: tuple[DiskSpec, ...]) -> None:
    """Wait for the last writes of a paused guest, so that switching cannot fail for lack of space."""
    end = time.monotonic() + _MAX_PAUSE_S
    for disk in disks:
        with contextlib.suppress(libvirt.libvirtError):  # a copy that has failed is reported below
            domain.blockJobSetSpeed(disk.target, 0)
    time.sleep(_PROGRESS_AGE_S)
    for disk in disks:
        while not (copy := domain.blockJobInfo(disk.target)) or not _is_complete(domain, disk, copy):
            if not copy or time.monotonic() > end:
                raise HostError("disk-copy-failed", f"copying the last writes to {disk.path} failed")
            time.sleep(0.02)


def _is_complete(domain: Any, disk: DiskSpec, job: dict[str, int]) -> bool:
    copy = _copies(domain).get(disk.target)
    return job["cur"] >= job["end"] and copy is not None and copy.is_ready


def _abandon(connection: Any, vm: str, gate: WriteGate, *, resumes: bool) -> None:
    """End all copies. Resume the guest if it was paused for them."""
    domain = find_domain(connection, vm)
    if domain is None or not domain.isActive():
        return
    metadata = metadata_of(domain)
    if metadata is None or not metadata.generation:
        return  # a disk was switched
    copies = _copies(domain)
    for target in copies:
        with contextlib.suppress(libvirt.libvirtError):  # it has failed by itself
            domain.blockJobAbort(target)
    if (resumes or copies) and domain.state() == [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_USER]:
        gate.resume(domain)
