"""The drivers ``Devices``, ``Snapshots``, ``GuestAgents`` and ``Usage`` of the fake host."""

from __future__ import annotations

import asyncio
import itertools
import time
import zlib
from asyncio import StreamReader, StreamWriter
from collections.abc import Awaitable, Callable

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.failpoints import failpoint
from girginosvm.core.guests.programs import EndedProgram
from girginosvm.core.host.host_types import DiskSpec, DomainSpec, PowerState, VolumeSpec
from girginosvm.core.host.hung_domains import is_hung
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.host.vm_types import Consistency, Counters, Definition, SnapshotFiles, SnapshotSpec
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.guest_state import Guest
from girginosvm.hypervisor.fake.pools import require_visible
from girginosvm.hypervisor.fake.processors import require_runnable
from girginosvm.hypervisor.fake.replicas import require_primary
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_ceph, is_on_lun
from girginosvm.hypervisor.fake.shared_storage.volumes import SharedVolumes
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.host_counters import read_host_counters


class FakeDevices:
    """The interface ``Devices``."""

    def __init__(self, state: FakeHostState, domains: FakeDomains) -> None:
        self._state, self._domains = state, domains

    async def update(self, spec: DomainSpec) -> None:
        """See ``Devices``."""
        await self._state.apply_faults("devices.update")
        if record := self._domains.backup_jobs.find(spec.id):
            self._domains.backup_jobs.require_unexported(*set(record.in_guest) - {disk.path for disk in spec.disks})
        try:
            await self._domains.open_disks(spec.id, [disk.path for disk in spec.disks])
            self._domains.update_devices(spec)
        finally:
            self._domains.close_unused_disks(spec.id)

    async def grow_disk(self, vm: str, disk: DiskSpec, size_bytes: int) -> None:
        """See ``Devices``. The section ``device_sizes`` has what a guest was last told about a replicated disk."""
        await self._state.apply_faults("devices.grow_disk")
        self._domains.require_responding(vm)
        if size_bytes > self._state.section("volumes").get(disk.path, 0):
            self._domains.backup_jobs.require_unexported(disk.path)
        if disk.path.startswith("/dev/drbd"):
            with self._state.edit("device_sizes") as sizes:
                sizes[disk.path] = size_bytes
            return
        if is_on_lun(disk.path):
            await self._domains.shared_pools.grow_volume(disk.path, size_bytes)
            return
        require_visible(self._state, disk.path)
        if not self._domains.has_guest(vm):
            self._domains.shared_pools.require_unlocked(disk.path)
            await SharedVolumes(self._state).begin_change((disk.path,))
        with self._state.edit("volumes") as volumes:
            volumes[disk.path] = max(volumes[disk.path], size_bytes)

    async def grow_guest(self, spec: DomainSpec) -> None:
        """See ``Devices``."""
        await self._state.apply_faults("devices.grow_guest")
        self._domains.grow_guest(spec)

    async def read_definition(self, vm: str) -> Definition:
        """See ``Devices``."""
        await self._state.apply_faults("devices.read_definition")
        domain, guest = self._domains.definition(vm), self._domains.guests.defined(vm)
        if domain is None:
            raise HostError("domain-missing", f"libvirt on this host has no VM {vm}")
        return Definition(
            disks=domain.disks,
            macs=tuple(nic.mac for nic in domain.nics),
            limits=guest.limits,
            secure_boot=guest.has_secure_boot,
            tpm=guest.has_tpm,
            os=domain.os,
            disk_bus="virtio" if all(disk.read_only or disk.bus == "virtio" for disk in domain.disks) else "sata",
            nic_model="e1000e" if domain.emulated_nics else "virtio",
            has_extras=guest.is_pinned,
            data_targets=tuple(disk.target for disk in domain.disks if not disk.read_only),
        )

    async def avoid_cpus(self, vm: str, cpus: frozenset[int]) -> None:
        """The section ``avoided_cpus`` has them by VM."""
        await self._state.apply_faults("devices.avoid_cpus")
        self._domains.require_responding(vm)
        if sorted(cpus) != self._state.section("avoided_cpus").get(vm, []):
            with self._state.edit("avoided_cpus") as avoided:
                avoided[vm] = sorted(cpus)


class FakeSnapshots:
    """The section ``snapshots`` has the contents of the disks by snapshot. Tests can write those of a disk, by its
    path, to the section ``contents``. ``saved_processors`` has the processor of each guest in saved memory,
    and ``saved_guests`` the rest of it."""

    def __init__(self, state: FakeHostState, domains: FakeDomains) -> None:
        self._state, self._domains = state, domains
        self._shared = SharedVolumes(state)

    async def _begin_change(self, spec: SnapshotSpec, *, needs_space: bool = True) -> None:
        paths = [disk.path for disk in spec.disks]
        if not self._domains.has_guest(spec.vm):
            self._shared.pools.require_unlocked(*paths)
        await self._shared.begin_change(paths, needs_space=needs_space)

    async def create(self, spec: SnapshotSpec, capture: Callable[[], Awaitable[None]] | None = None) -> Consistency:
        """See ``Snapshots``."""
        await self._state.apply_faults("snapshots.create")
        await self._begin_change(spec)
        self._domains.require_responding(spec.vm)
        if not self._domains.has_guest(spec.vm):  # QEMU has its disks open
            require_visible(self._state, *(disk.path for disk in spec.disks))
        self._domains.backup_jobs.require_unexported(*(disk.path for disk in spec.disks))
        if spec.memory_path:
            self._domains.require_running(spec.vm)
            domain = next(domain for domain in await self._domains.observe() if domain.id == spec.vm)
            if is_on_ceph(spec.memory_path):
                raise HostError("libvirt-refused", f"{spec.memory_path}: No such file or directory")
            holder = self._shared.holder_of(spec.memory_path)
            with holder.edit("saved_processors") as saved:
                saved[spec.id] = msgspec.to_builtins(domain.processor)
            with holder.edit("saved_nesting") as saved:
                saved[spec.id] = domain.nested
            with holder.edit("saved_guests") as saved:
                saved[spec.id] = msgspec.to_builtins(self._domains.guests.save(spec.vm))
        if capture is not None:
            await capture()
        contents = self._state.section("contents")
        if spec.disks:
            with self._state.edit("snapshots") as snapshots:
                snapshots[spec.id] = {disk.path: contents.get(disk.path, "") for disk in spec.disks}
        self._shared.save_sizes(spec)
        if spec.memory_path or not self._domains.has_guest(spec.vm):
            return "memory" if spec.memory_path else "stopped"
        return "crash" if self._state.section("domains")[spec.vm]["power"] == PowerState.PAUSED else "frozen"

    async def resume_guest(self, vm: str) -> None:
        """``create`` is one step here, and leaves nothing frozen."""
        await self._state.apply_faults("snapshots.resume_guest")
        self._domains.require_responding(vm)

    async def revert(self, spec: SnapshotSpec) -> None:
        """See ``Snapshots``."""
        await self._state.apply_faults("snapshots.revert")
        await self._begin_change(spec)
        self._domains.require_responding(spec.vm)
        await self._shared.pools.open_disks([disk.path for disk in spec.disks])
        require_visible(self._state, *(disk.path for disk in spec.disks))
        snapshot = {disk.path: self._read(spec.volumes.get(disk.path, disk), spec.id) for disk in spec.disks}
        if missing := [path for path, content in snapshot.items() if content is None]:
            raise HostError("snapshot-lost", f"the VM was not changed: the snapshot is missing in {missing[0]}")
        if not self._domains.has_guest(spec.vm):
            self._domains.backup_jobs.require_unexported(*(disk.path for disk in spec.disks))
        self._domains.kill(spec.vm)
        for path, content in snapshot.items():
            self._shared.require_unwatched(path)
            self._write(path, content or "")
            self._shared.revert_size(spec, path)
            failpoint("snapshot.revert-disk:after")
        if spec.memory_path:
            holder = self._shared.holder_of(spec.memory_path)
            guest = msgspec.convert(holder.section("saved_processors").get(spec.id), GuestProcessor | None)
            require_runnable(self._state, guest)
            self._domains.restore_paused(spec.vm, guest, holder.section("saved_nesting").get(spec.id))
            saved = msgspec.convert(holder.section("saved_guests").get(spec.id, {}), Guest)
            self._domains.guests.load(spec.vm, saved, defines=False)
            if spec.domain is not None:
                self._domains.guests.set_limits(spec.vm, spec.domain.limits)

    async def save_memory(self, vm: str, path: str) -> None:
        """See ``Snapshots``. The section ``saved_memory`` has the guest, by the path of its file."""
        await self._state.apply_faults("snapshots.save_memory")
        self._domains.require_responding(vm)
        holder = self._shared.holder_of(path)
        if self._domains.has_guest(vm):
            self._domains.backup_jobs.require_no_job(vm)
            (domain,) = await self._domains.observe([vm])
            with holder.edit("saved_memory") as saved:
                saved[path] = msgspec.to_builtins((domain.processor, domain.nested, self._domains.guests.save(vm)))
            self._domains.kill(vm, reason="saved")
        elif path not in holder.section("saved_memory"):
            raise HostError("domain-off", "cannot save the memory of the VM: it is not running")

    async def load_memory(self, spec: SnapshotSpec) -> None:
        """See ``Snapshots``."""
        await self._state.apply_faults("snapshots.load_memory")
        holder = self._shared.holder_of(spec.memory_path)
        stored = holder.section("saved_memory").get(spec.memory_path)
        if stored is not None and not self._domains.has_guest(spec.vm):
            processor, nested, guest = msgspec.convert(stored, tuple[GuestProcessor | None, bool | None, Guest])
            await self._shared.pools.require(*(disk.path for disk in spec.disks if is_on_ceph(disk.path)))
            await self._shared.pools.open_disks([disk.path for disk in spec.disks])
            require_primary(self._state, spec.vm, (disk.path for disk in spec.disks))
            self._domains.backup_jobs.require_unexported(*(disk.path for disk in spec.disks))
            require_runnable(self._state, processor)
            self._domains.restore_paused(spec.vm, processor, nested)
            self._domains.pause(spec.vm, reason="migration")
            self._domains.backup_jobs.begin_qemu(spec.vm)
            self._domains.guests.load(spec.vm, guest, defines=False)
            if spec.domain is not None:
                self._domains.guests.set_limits(spec.vm, spec.domain.limits)
        with holder.edit("saved_memory") as saved:
            saved.pop(spec.memory_path, None)

    def _read(self, source: DiskSpec | VolumeSpec, snapshot: str) -> str | None:
        """Return what a qcow2 file or Ceph has in a snapshot, or what a raw volume has; None if it does not exist."""
        require_visible(self._state, source.path)
        content: str | None = self._state.section("snapshots").get(snapshot, {}).get(source.path)
        if source.format == "raw" and not is_on_ceph(source.path) and source.path in self._state.section("volumes"):
            content = self._state.section("contents").get(source.path, "")
        return content

    def _write(self, path: str, content: str) -> None:
        self._shared.pools.write_as_program(path, content)

    async def delete(self, spec: SnapshotSpec) -> None:
        """See ``Snapshots``."""
        await self._state.apply_faults("snapshots.delete")
        await self._begin_change(spec, needs_space=False)
        self._domains.require_responding(spec.vm)
        if not self._domains.has_guest(spec.vm):  # QEMU has its disks open
            require_visible(self._state, *(disk.path for disk in spec.disks))
        self._domains.backup_jobs.require_no_job(spec.vm)
        if spec.id in self._state.section("snapshots"):
            self._domains.backup_jobs.require_unexported(*(disk.path for disk in spec.disks))
        with self._state.edit("snapshots") as snapshots:
            paths = {disk.path for disk in spec.disks}
            if elsewhere := {path: held for path, held in snapshots.pop(spec.id, {}).items() if path not in paths}:
                snapshots[spec.id] = elsewhere

    async def export(self, snapshot: str, source: DiskSpec, target: DiskSpec, volume: VolumeSpec | None = None) -> None:
        """See ``Snapshots``."""
        await self._state.apply_faults("snapshots.export")
        await self._shared.pools.open_disks((source.path, target.path))
        require_visible(self._state, source.path, target.path)
        content = (
            self._read(volume or source, snapshot) if snapshot else self._state.section("contents").get(source.path, "")
        )
        if content is None:
            raise HostError("program-failed", f"qemu-img failed: {source.path} has no snapshot {snapshot}")
        self._write(target.path, content)

    async def send(
        self, files: SnapshotFiles, reader: StreamReader, writer: StreamWriter, on_progress: Callable[[int], None]
    ) -> None:
        """See ``Snapshots``."""
        await self._state.apply_faults("snapshots.send")
        snapshots = self._state.section("snapshots")
        try:
            contents = [{name: snapshots[name][disk.path] for name in files.ids_in(disk)} for disk in files.disks]
        except KeyError as error:  # the VM was deleted meanwhile
            raise FileNotFoundError(f"No such file or directory: {error}") from error
        saved = {
            section: {name: guest for name, guest in self._state.section(section).items() if name in files.ids}
            for section in ("saved_processors", "saved_guests")
        }
        writer.write(msgspec.json.encode((contents, saved)) + b"\n")
        if await reader.readline() != b"\n":
            raise HostError("channel-failed", "the target did not take the snapshots: the connection was closed")
        on_progress(100)

    async def receive(self, files: SnapshotFiles, reader: StreamReader, writer: StreamWriter) -> None:
        """See ``Snapshots``."""
        await self._state.apply_faults("snapshots.receive")
        paths, (received, guests) = [disk.path for disk in files.disks], msgspec.json.decode(await reader.readline())
        for section, entries in guests.items():
            with self._state.edit(section) as saved:
                saved.update(entries)
        with self._state.edit("snapshots") as snapshots:
            for path, disk in zip(paths, received, strict=True):
                for name, content in disk.items():
                    snapshots.setdefault(name, {})[path] = content
        writer.write(b"\n")


class FakeGuestAgents:
    """The sections ``ssh_keys`` and ``passwords`` have what guests got, by ``VM USER``.

    A guest has the programs ``echo``, ``cat``, ``sleep``, ``true`` and ``false``, and an ``sh -c`` that only splits
    words. It refuses them if the section ``exec_disabled`` has its VM.
    """

    def __init__(self, state: FakeHostState, domains: FakeDomains) -> None:
        self._state, self._domains = state, domains
        self._pids = itertools.count(100)
        self._programs: dict[tuple[str, int], tuple[float, EndedProgram]] = {}  # with the time of their end

    async def add_ssh_keys(self, vm: str, user: str, keys: tuple[str, ...]) -> None:
        """See ``GuestAgents``."""
        await self._state.apply_faults("guest_agents.add_ssh_keys")
        self._domains.require_running(vm)
        with self._state.edit("ssh_keys") as known:
            known[f"{vm} {user}"] = list(dict.fromkeys((*known.get(f"{vm} {user}", ()), *keys)))

    async def set_password(self, vm: str, user: str, password: str) -> None:
        """See ``GuestAgents``. Only a checksum is kept."""
        await self._state.apply_faults("guest_agents.set_password")
        self._domains.require_running(vm)
        with self._state.edit("passwords") as passwords:
            passwords[f"{vm} {user}"] = zlib.crc32(password.encode())

    async def start_program(self, vm: str, command: tuple[str, ...], stdin: bytes, *, has_shell: bool) -> int:
        """See ``GuestAgents``."""
        await self._state.apply_faults("guest_agents.start_program")
        self._domains.require_running(vm)
        if self._state.section("exec_disabled").get(vm):
            raise HostError("guest-exec-disabled", "the guest agent is set up to refuse commands")
        if command[0] in ("sh", "/bin/sh") and command[1:2] == ("-c",) and command[2:]:
            command = tuple(command[2].split(" "))
        program, arguments = command[0], " ".join(command[1:])
        output = {"echo": f"{arguments}\n".encode(), "cat": stdin, "sleep": b"", "true": b"", "false": b""}.get(program)
        if output is not None:
            ended = EndedProgram(exit_code=int(program == "false"), stdout=output)
        elif has_shell:
            ended = EndedProgram(exit_code=127, stderr=f"sh: exec: {program}: not found\n".encode())
        else:
            raise HostError(
                "guest-agent-failed", "the guest agent did not start the command: No such file or directory"
            )
        seconds, pid = int(arguments) if program == "sleep" and arguments.isdecimal() else 0, next(self._pids)
        self._programs[vm, pid] = asyncio.get_running_loop().time() + seconds, ended
        return pid

    async def program_result(self, vm: str, pid: int) -> EndedProgram | None:
        """See ``GuestAgents``."""
        await self._state.apply_faults("guest_agents.program_result")
        self._domains.require_running(vm)
        if (vm, pid) not in self._programs:
            raise HostError("guest-agent-failed", "the guest agent did not report on the command: no such process")
        is_over = self._programs[vm, pid][0] <= asyncio.get_running_loop().time()
        return self._programs.pop((vm, pid))[1] if is_over else None


class FakeUsage:
    """Each running VM has a constant load that follows from its id, unless the section ``cpu_percent`` has one for it.

    The host has 8 processors and 32 GiB, and little load besides its guests. Its other counters are the real ones.
    """

    def __init__(self, domains: FakeDomains, state: FakeHostState | None = None) -> None:
        self._domains, self._state = domains, state
        self._cpu_ns: dict[str, int] = {}
        self._read_ms = 0

    async def read(self) -> dict[str, Counters]:
        """See ``Usage``."""
        counters, domains, now_ms = {}, await self._domains.observe(), time.monotonic_ns() // 10**6
        uptimes_s, chosen = self._domains.uptimes_s(), self._state.section("cpu_percent") if self._state else {}
        passed_ms, self._read_ms, host_percent = now_ms - self._read_ms, now_ms, 10
        for domain in domains:
            if domain.power is PowerState.RUNNING and not is_hung(domain):
                percent = 1 + zlib.crc32(domain.id.encode()) % 50
                busy_percent = domain.vcpu * chosen.get(domain.id, percent)
                host_percent += busy_percent
                counters[domain.id] = Counters(
                    cpus=domain.vcpu,
                    cpu_ns=self._count_cpu(domain.id, passed_ms, busy_percent),
                    memory_used_bytes=domain.memory_bytes * percent // 100,
                    memory_bytes=domain.memory_bytes,
                    read_bytes=now_ms * percent * 40,
                    written_bytes=now_ms * percent * 20,
                    received_bytes=now_ms * percent * 5,
                    sent_bytes=now_ms * percent * 10,
                    io_wait_ns=now_ms * domain.vcpu * percent * 10**3,
                    steal_ns=now_ms * domain.vcpu * percent * 500,
                    memory_needed_bytes=domain.memory_bytes * percent // 100,
                    uptime_s=uptimes_s.get(domain.id),
                    resident_bytes=domain.memory_bytes * percent // 100,
                    interfaces=tuple((nic.tap, now_ms * percent * 5, now_ms * percent * 10) for nic in domain.nics),
                )
        used_bytes = min(32 << 30, (1 << 30) + sum(each.resident_bytes for each in counters.values()))
        host = msgspec.structs.replace(
            read_host_counters(),
            cpus=8,
            cpu_ns=self._count_cpu("", passed_ms, min(800, host_percent)),
            memory_bytes=32 << 30,
            memory_used_bytes=used_bytes,
            memory_needed_bytes=used_bytes,
        )
        return {"": host} | counters

    def _count_cpu(self, key: str, ms: int, percent: int) -> int:
        self._cpu_ns[key] = self._cpu_ns.get(key, 0) + ms * percent * 10**4
        return self._cpu_ns[key]
