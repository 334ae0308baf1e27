"""Migration between fake hosts: the definition of the VM travels over the same encrypted connection as real ones.
Only the disks of a VM that is off bring their contents along."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import tempfile
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.guests.pauses import INTERNAL_ERROR, IO_ERROR
from girginosvm.core.host.host_types import DiskCopySpec, DomainSpec, MigrationSpec, ObservedDomain, PowerState
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.hypervisor.disk_switch import require_attached_disks
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.guest_state import Guest
from girginosvm.hypervisor.fake.pools import require_visible
from girginosvm.hypervisor.fake.processors import require_runnable
from girginosvm.hypervisor.fake.shared_storage.link import StorageLink
from girginosvm.hypervisor.fake.state import FakeHostState

_SAVED_MEMORY: Final = ("saved_processors", "saved_guests")


class _SentGuest(msgspec.Struct, frozen=True, array_like=True):
    """A guest on its way, with the sizes and the dirty bitmaps of its disks by their new paths."""

    domain: ObservedDomain
    sizes: dict[str, int]
    guest: Guest
    uptime_s: int
    bitmaps: dict[str, dict[str, str]] = {}


class _Disk(msgspec.Struct, frozen=True):
    """A disk on its way. ``snapshots`` has its content in each snapshot that covers it."""

    content: Any
    format: str
    snapshots: dict[str, Any]


class FakeMigrations:
    """The interface ``Migrations``. The target receives the definition in place of libvirt."""

    def __init__(self, state: FakeHostState, domains: FakeDomains) -> None:
        self._state = state
        self._domains = domains
        self._running: dict[str, asyncio.Task[None]] = {}
        self._servers: dict[str, asyncio.Server] = {}

    def sockets(self, vm: str, *, is_target: bool) -> dict[str, str]:
        """See ``Migrations``. The path is short, as sockets need it (unix(7))."""
        digest = hashlib.sha256(f"{self._state.path}/{vm}/{is_target}".encode()).hexdigest()[:16]
        path = Path(tempfile.gettempdir()) / f"girginosvm-{digest}"
        return {"libvirt": str(path), "log": f"{path}-log", "snapshots": f"{path}-snap", "detached": f"{path}-det"}

    async def prepare_source(self, vm: str) -> None:
        """See ``Migrations``."""
        await self._state.apply_faults("migrations.prepare_source")

    async def prepare_target(self, spec: DomainSpec) -> None:
        """See ``Migrations``."""
        vm = spec.id
        await self._state.apply_faults("migrations.prepare_target")
        self._domains.end_warm_standby(vm)
        if await self._domains.observe((vm,)):
            raise HostError("domain-exists", f"libvirt on this host already has the VM {vm}")
        if vm not in self._servers:
            path = self.sockets(vm, is_target=True)["libvirt"]
            Path(path).unlink(missing_ok=True)
            self._servers[vm] = await asyncio.start_unix_server(self._receive, path)

    async def send(self, spec: MigrationSpec, on_disks_copied: Callable[[], None] = lambda: None) -> None:
        """See ``Migrations``. No disks pass through the channel."""
        cancelled = HostError("libvirt-refused", f"migrating {spec.vm}: the migration was cancelled")
        with self._domains.migrating(spec.vm):
            await self._run(spec.vm, partial(self._send, spec), cancelled)

    async def send_stopped(
        self, files: SnapshotFiles, writer: asyncio.StreamWriter, on_progress: Callable[[int], None]
    ) -> None:
        """See ``Migrations``."""
        await self._state.apply_faults("migrations.send")
        await self._domains.shared_pools.open_disks([disk.path for disk in files.disks])
        _send_disks(self._state, files, writer)
        on_progress(100)

    async def receive_stopped(self, files: SnapshotFiles, reader: asyncio.StreamReader) -> None:
        """See ``Migrations``."""
        await self._state.apply_faults("migrations.receive")
        await self._domains.shared_pools.open_disks([disk.path for disk in files.disks])
        await _receive_disks(self._state, files, reader)

    async def copy_disks(self, spec: DiskCopySpec) -> None:
        """See ``Migrations``."""
        cancelled = HostError("disk-copy-failed", f"copying disks of {spec.vm} was cancelled")
        await self._run(spec.vm, partial(self._copy_disks, spec), cancelled)

    async def _run(self, vm: str, work: Callable[[], Coroutine[Any, Any, None]], cancelled: HostError) -> None:
        if vm not in self._running:
            self._running[vm] = asyncio.create_task(work())
        try:
            await self._running[vm]
        except asyncio.CancelledError:
            raise cancelled from None
        finally:
            self._running.pop(vm, None)

    async def _copy_disks(self, spec: DiskCopySpec) -> None:
        await self._domains.shared_pools.open_disks([*spec.disks, *(disk.path for disk in spec.disks.values())])
        detached = self._detached_paths(spec)
        used = self._require_disks_to_copy(spec, detached)
        volumes = self._state.section("volumes")
        for old, new in spec.disks.items():
            self._domains.shared_pools.require_now(old, new.path)
            size = volumes.get(new.path)
            if not new.path.startswith("/dev/") and (size is None or size < volumes.get(old, size)):
                raise HostError("disk-copy-failed", f"cannot copy {old} to {new.path}: it is missing or too small")
        if used & spec.disks.keys():
            self._domains.backup_jobs.require_no_job(spec.vm)
            with self._state.edit("copies") as copies:  # as in QEMU, a copy outlives a process that is killed
                copies[spec.vm] = True
            try:
                await self._state.apply_faults("migrations.copy_disks")
                await self._domains.open_disks(spec.vm, [new.path for old, new in spec.disks.items() if old in used])
                self._switch_disks(spec, self._require_disks_to_copy(spec, detached))
            finally:
                self._end_copy(spec.vm)

    def _switch_disks(self, spec: DiskCopySpec, used: set[str]) -> None:
        """Let the VM use the new disks in place of those in ``used``. Tests may copy their contents first."""
        if any(disk.path in spec.disks for disk in self._domains.used_disks(spec.vm, generation=spec.generation)):
            self._domains.switch_disks(spec)

    def _detached_paths(self, spec: DiskCopySpec) -> set[str]:
        targets = {disk.target for disk in self._domains.used_disks(spec.vm, generation=spec.generation)}
        defined = self._domains.definition(spec.vm)
        return {disk.path for disk in defined.disks if disk.target not in targets} if defined else set()

    def _require_disks_to_copy(self, spec: DiskCopySpec, detached: set[str]) -> set[str]:
        """Return the paths that the VM has. Raises HostError unless they have the old or the new one of each disk."""
        disks = self._domains.used_disks(spec.vm, generation=spec.generation)
        used = {disk.path for disk in disks} | detached
        require_attached_disks(spec.vm, disks, (old for old, new in spec.disks.items() if not {old, new.path} & used))
        return used

    def _end_copy(self, vm: str) -> None:
        with self._state.edit("copies") as copies:
            copies.pop(vm, None)
        self._domains.close_unused_disks(vm)

    async def _guest_to_send(self, spec: MigrationSpec) -> ObservedDomain:
        domain = next(iter(await self._domains.observe((spec.vm,))), None)
        if domain is None or domain.power not in (PowerState.RUNNING, PowerState.PAUSED):
            raise HostError("domain-off", f"cannot migrate {spec.vm}: it is not running")
        self._domains.backup_jobs.require_no_job(spec.vm)
        self._refuse_guest_with_io_error(spec.vm)
        require_attached_disks(domain.name, self._domains.used_disks(spec.vm, generation=spec.generation), spec.disks)
        return domain

    def _refuse_guest_with_io_error(self, vm: str) -> None:
        if self._state.section("domains").get(vm, {}).get("reason") == IO_ERROR:
            raise HostError("libvirt-refused", f"migrating {vm}: failed due to I/O error")

    async def _send(self, spec: MigrationSpec) -> None:
        await self._guest_to_send(spec)
        await self._state.apply_faults("migrations.send")
        domain = await self._guest_to_send(spec)  # it may have ended, or have ejected a disk, during the copy
        disks = tuple(msgspec.structs.replace(disk, path=spec.disks.get(disk.path, disk.path)) for disk in domain.disks)
        volumes = self._state.section("volumes")
        carried = self._domains.backup_jobs.carried_bitmaps(spec.vm)
        bitmaps = {new: carried[old] for old, new in spec.disks.items() if old in carried and format_of(new) == "qcow2"}
        sent = (
            msgspec.structs.replace(domain, disks=disks, fails_at_fence=False),
            {new: volumes.get(old, 0) for old, new in spec.disks.items()},
            self._domains.guests.save(spec.vm),
            self._domains.uptimes_s().get(spec.vm, 0),
            *([bitmaps] if bitmaps else []),  # earlier releases do not expect them
        )
        try:
            reader, writer = await asyncio.open_unix_connection(self.sockets(spec.vm, is_target=False)["libvirt"])
            writer.write(msgspec.json.encode(sent) + b"\n")
            answer = await reader.readline()
            writer.close()
        except OSError as error:
            raise HostError("libvirt-refused", f"migrating {spec.vm}: {error.strerror}") from error
        if answer != b"received\n":
            raise HostError("libvirt-refused", f"migrating {spec.vm}: the target has ended the connection")
        self._domains.kill(spec.vm, reason="migrated")

    async def _receive(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, msgspec.MsgspecError, HostError):
            line = await reader.readline()
            domain, sizes, guest, uptime_s, bitmaps = msgspec.structs.astuple(
                msgspec.json.decode(line, type=_SentGuest)
            )
            volumes = self._state.section("volumes")
            if any(volumes.get(path, -1) < size for path, size in sizes.items()):
                raise HostError("libvirt-refused", "a disk is missing or too small")
            require_runnable(self._state, domain.processor)
            self._domains.guests.load(domain.id, guest, defines=True)
            reason = INTERNAL_ERROR if domain.reason == INTERNAL_ERROR else "user"  # QEMU sends its run state along
            self._domains.add_domain(msgspec.structs.replace(domain, power=PowerState.PAUSED, reason=reason), uptime_s)
            self._domains.backup_jobs.receive_bitmaps(domain.id, bitmaps)
            writer.write(b"received\n")
            await writer.drain()
        writer.close()

    async def progress(self, vm: str) -> int | None:
        """See ``Migrations``."""
        self._domains.require_responding(vm)
        return 50 if vm in self._running else None

    async def cancel(self, vm: str) -> None:
        """See ``Migrations``."""
        self._domains.require_responding(vm)
        if vm in self._running:
            self._running[vm].cancel()
        else:
            self._end_copy(vm)

    async def discard(self, vm: str, *, generation: int, keep_tpm: bool = False) -> None:
        """See ``Migrations``."""
        await self._state.apply_faults("migrations.discard")
        self._domains.end_warm_standby(vm)
        server = self._servers.pop(vm, None)
        if server is not None:
            server.close()
        Path(self.sockets(vm, is_target=True)["libvirt"]).unlink(missing_ok=True)
        domain = next(iter(await self._domains.observe((vm,))), None)
        if domain is None:
            return
        if domain.power is PowerState.RUNNING:
            raise HostError("domain-running", f"cannot remove {domain.name} from libvirt: it is running")
        await self._domains.power_off(vm, generation=generation)
        await self._domains.undefine(vm, generation=generation, keep_tpm=keep_tpm)

    def close(self) -> None:
        """Stop listening."""
        for vm, server in self._servers.items():
            server.close()
            Path(self.sockets(vm, is_target=True)["libvirt"]).unlink(missing_ok=True)


def _send_disks(state: FakeHostState, files: SnapshotFiles, writer: asyncio.StreamWriter) -> None:
    """See ``Migrations.send_stopped``."""
    contents, snapshots = state.section("contents"), state.section("snapshots")
    disks = [
        _Disk(
            contents.get(path, ""),
            _format_on_link(files, path),
            {name: held[path] for name, held in snapshots.items() if path in held and path not in files.converted},
        )
        for path in _existing_paths(state, files)
    ]
    saved = {
        section: {name: guest for name, guest in state.section(section).items() if name in files.ids}
        for section in _SAVED_MEMORY
    }
    writer.write(msgspec.json.encode((disks, saved)) + b"\n")


async def _receive_disks(state: FakeHostState, files: SnapshotFiles, reader: asyncio.StreamReader) -> None:
    """See ``Migrations.receive_stopped``."""
    disks, saved = msgspec.json.decode(await reader.readuntil(), type=tuple[list[_Disk], dict[str, dict[str, Any]]])
    for path, disk in zip(_existing_paths(state, files), disks, strict=True):
        if disk.format != _format_on_link(files, path):
            raise HostError("disk-copy-failed", f"{path} has arrived in another format")
        StorageLink(state).write_as_program(path, disk.content)
        with state.edit("snapshots") as snapshots:
            for name, content in disk.snapshots.items():
                snapshots.setdefault(name, {})[path] = content
    for section, entries in saved.items():
        with state.edit(section) as known:
            known.update(entries)


def _format_on_link(files: SnapshotFiles, path: str) -> str:
    return "raw" if path in files.converted else next(disk.format for disk in files.disks if disk.path == path)


def _existing_paths(state: FakeHostState, files: SnapshotFiles) -> list[str]:
    paths = [disk.path for disk in files.disks]
    require_visible(state, *paths)
    for path in paths:
        if path not in state.section("volumes"):
            raise FileNotFoundError(f"No such file or directory: {path}")
    return paths
