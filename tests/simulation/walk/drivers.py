"""What the walk adds to the drivers of the fake host: disks have contents, pools fill up, and calls take time."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DomainEvent, ImageFacts
from girginosvm.core.host.vm_types import Counters
from girginosvm.core.parsing.units import GIB
from girginosvm.features.storage.pool.records import is_shared_path
from girginosvm.hypervisor.backup.reader import open_disk
from girginosvm.hypervisor.fake import replicas as fake_replicas
from girginosvm.hypervisor.fake.devices import FakeVolumes
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.migration import FakeMigrations
from girginosvm.hypervisor.fake.replicas import FakeReplicas
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_lun
from girginosvm.hypervisor.fake.vm_drivers import FakeSnapshots
from girginosvm.hypervisor.trial.fake import FakeTrials
from tests.simulation.failover.simulated_drivers import MemoryState
from tests.simulation.walk import luns
from tests.simulation.walk.loop import require_alive

_READS = ("observe", "facts", "uses", "problem", "addresses", "sizes", "read_tpm", "open_ports", "up_names")
_READS += ("shared_pools.probe", "read_notes", "shared_pools.clients", "is_locked", "guest_users")
_READS += ("probe_isolated", "luns.find", "luns.gate", "active_volumes", "read_group", "read_reservation")
_REPEATED = ("facts.", "leases.", "routing.", "neighbours.", "volumes.ensure_pool")  # in each round, or nearly
_REPEATED += ("networking.", "disk_exports.trim_snapshots")
_COPIES = ("send", "copy_disks", "volumes.copy", "export", "receive")


class HostState(MemoryState):
    """Counts the calls that change the host. Those whose number is in ``failing`` fail without an effect, and after
    those in ``fatal`` the agent is killed."""

    def __init__(self, path, random, kill_agent):
        super().__init__()
        self.path, self._random, self._kill_agent = path, random, kill_agent
        self.calls, self.failing, self.fatal = 0, set(), set()

    async def apply_faults(self, method):
        require_alive()
        if method.endswith(_READS) or method.startswith(_REPEATED):
            return
        await asyncio.sleep(self._random.uniform(0.2, 2) if method.endswith(_COPIES) else self._random.random() / 10)
        self.calls += 1
        if self.calls in self.fatal:
            asyncio.get_running_loop().call_soon(self._kill_agent)
        if self.calls in self.failing:
            raise HostError("program-failed", f"{method} has failed")


class Domains(FakeDomains):
    """Calls ``on_event``, and those that follow ``events``, instead of being polled for events."""

    _followers = ()

    def on_event(self, vm):
        pass

    def _emit(self, vm, what):
        self.on_event(vm)
        for queue in self._followers:
            queue.put_nowait(DomainEvent(vm, what))

    async def events(self):
        queue = asyncio.Queue()
        self._followers += (queue,)
        try:
            yield DomainEvent("", "connected")
            while True:
                yield await queue.get()
        finally:
            self._followers = tuple(each for each in self._followers if each is not queue)


class Usage:
    """Only the bytes that a test lets pass are counted. The counters of a guest end when a reading misses it."""

    def __init__(self, host):
        self._host, self._bytes = host, {}

    def transfer(self, vm, received, sent):
        """Let bytes pass the first interface of a guest."""
        before = self._bytes.get(vm, (0, 0))
        self._bytes[vm] = (before[0] + received, before[1] + sent)

    async def read(self):
        self._bytes = {vm: self._bytes.get(vm, (0, 0)) for vm in self._host.running_vms()}
        idle = dict.fromkeys((field.name for field in msgspec.structs.fields(Counters) if field.required), 0)
        return {
            vm: Counters(**idle, interfaces=tuple((nic.tap, *counted) for nic in self._host.guest(vm).nics[:1]))
            for vm, counted in self._bytes.items()
        }


class Volumes(FakeVolumes):
    """The section ``full_pools`` has the pools without space, and ``bases`` the image of each linked clone."""

    def __init__(self, host):
        super().__init__(host.state)
        self._host = host

    def _copy_origin(self, spec):
        size_bytes = super()._copy_origin(spec)
        self._state.section("contents")[spec.path] = self._host.read_backing(spec.origin)
        return size_bytes

    def _copy_content(self, source, target):
        try:
            if None in (self._host.read(source), self._host.read(target)):
                raise FileNotFoundError(source)
            self._host.write(target, self._host.read(source))
        except OSError as error:
            raise HostError("program-failed", str(error)) from error

    async def facts(self, path):
        facts = await super().facts(path)
        free_bytes = 0 if path in self._state.section("full_pools") else facts.free_bytes
        return msgspec.structs.replace(facts, free_bytes=free_bytes, filesystem=Path(path).name)

    async def ensure(self, spec):
        is_new = spec.path not in self._state.section("volumes")
        if is_new:
            _require_space(self._state, spec.pool or str(Path(spec.path).parent))
            if spec.base and not Path(spec.base).exists():
                raise HostError("volume-failed", f"the image of {spec.path} is missing")
        await super().ensure(spec)
        if is_new and spec.base and spec.format == "qcow2" and not spec.full_copy and not is_shared_path(spec.path):
            self._state.section("bases")[spec.path] = spec.base

    async def remove(self, path):
        await super().remove(path)
        if not is_on_lun(path):
            self.delete(path)

    def delete(self, path):
        """Delete a volume at once, with all that it contains."""
        if is_on_lun(path):
            luns.delete_by_hand(self._host, path)
        state = self._state.storage if is_shared_path(path) else self._state
        for section in ("volumes", "contents", "bases", "backup_snapshots"):
            state.section(section).pop(path, None)
        snapshots = state.section("snapshots")
        for snapshot, contents in list(snapshots.items()):  # they are inside of the volume
            contents.pop(path, None)
            if not contents:
                del snapshots[snapshot]


class Snapshots(FakeSnapshots):
    def __init__(self, host):
        super().__init__(host.state, host.domains)
        self._host = host
        self._disks_at_save = {}  # by the file of the memory
        self.outdated = []  # VMs whose saved memory was loaded although their disks had changed

    def _disks_of(self, vm):
        disks = (disk for disk in self._host.definition(vm).disks if not disk.read_only)
        return [(disk.path, self._host.read(disk.path)) for disk in disks]

    async def save_memory(self, vm, path):
        await super().save_memory(vm, path)
        self._disks_at_save.setdefault(path, self._disks_of(vm))

    async def load_memory(self, spec):
        had_guest = self._host.guest(spec.vm)
        await super().load_memory(spec)
        saved = self._disks_at_save.get(spec.memory_path)
        if saved and not had_guest and self._host.guest(spec.vm) and saved != self._disks_of(spec.vm):
            self.outdated.append(spec.vm)

    async def export(self, snapshot, source, target, volume=None):
        await super().export(snapshot, source, target, volume)
        if volume is None and (resource := self._host.replicas.find(source.path)):
            try:
                self._host.replicas.read(resource["vm"])
            except OSError as error:
                raise HostError("program-failed", str(error)) from error
            self._host.write(target.path, self._host.read(source.path))

    async def create(self, spec, capture=None):
        for disk in spec.disks[:1]:
            _require_space(self._state, str(Path(disk.path).parent))
        self._host.paused_vms.add(spec.vm)
        try:
            return await super().create(spec, capture)
        finally:
            self._host.paused_vms.discard(spec.vm)

    def _write(self, path, content):
        try:
            self._host.write(path, content)
        except OSError as error:
            raise HostError("program-failed", str(error)) from error


def _require_space(state, pool):
    if pool in state.section("full_pools"):
        raise HostError("disk-full", "No space left on device")


class Replicas(FakeReplicas):
    """The content of a resource is JSON, with that of each disk by its minor number."""

    def find(self, device):
        """The resource that has this device; None if it is an ordinary volume."""
        specs = self._state.section("replicas").values()
        return next((spec for spec in specs for disk in spec["disks"] if device == f"/dev/drbd{disk['minor']}"), None)

    async def ensure(self, spec):
        """Leave the data of a disk that is taken away in its backing volume. A new one with its number is empty."""
        before = self._state.section("replicas").get(spec.vm, {"disks": ()})["disks"]
        gone = [disk for disk in before if disk["backing"] not in {each.backing for each in spec.disks}]
        await super().ensure(spec)
        with fake_replicas._link(spec).edit() as resource:
            copy = resource.copies[spec.node]
            contents = msgspec.json.decode(copy.content or "{}")
            for disk in gone:
                self._state.section("contents")[disk["backing"]] = contents.get(f"/dev/drbd{disk['minor']}", "")
            known = {disk["backing"] for disk in before}
            new = {f"/dev/drbd{disk.minor}" for disk in spec.disks if before and disk.backing not in known}
            if new & contents.keys():
                kept = {device: content for device, content in contents.items() if device not in new}
                copy.content, copy.flushed = msgspec.json.encode(kept).decode(), None

    async def remove(self, vm):
        """Leave the data of each disk in its backing volume."""
        spec = self._state.section("replicas").get(vm)
        await super().remove(vm)
        if spec and (copy := self._state.section("replica_data").get(spec["disks"][0]["backing"])):
            contents = msgspec.json.decode(copy["content"] or "{}")
            for disk in spec["disks"]:
                self._state.section("contents")[disk["backing"]] = contents.get(f"/dev/drbd{disk['minor']}", "")


class Migrations(FakeMigrations):
    """Copies the contents of the disks at the moment at which the guest stops using the old ones."""

    def __init__(self, host, find_host):
        super().__init__(host.state, host.domains)
        self._host, self._find_host = host, find_host

    async def _send(self, spec):
        await super()._send(spec)
        for old, new in spec.disks.items():
            self._find_host(spec.target_root).write(new, self._host.read(old))

    def _switch_disks(self, spec, used):
        for old, new in spec.disks.items():
            if old in used:
                try:
                    self._host.write(new.path, self._host.read(old))
                except OSError as error:  # no copy of the new, replicated disk works
                    raise HostError("disk-copy-failed", str(error)) from error
        super()._switch_disks(spec, used)


class Trials(FakeTrials):
    """The guest of the acceptance test uses the disks as the other guests of the walk do."""

    def __init__(self, host):
        super().__init__(host.state, host.domains, host.replicas)
        self._host = host

    def _read(self, vm, path):
        return self._host.read(path)

    def _write(self, vm, path, text):
        self._host.write(path, text)


class Images:
    """Images are empty files. The copy of a disk has its marker, and takes ``copy_s``."""

    copy_s = 3

    def __init__(self, state):
        self._state = state

    async def copy_disk(self, disk, target, disk_format, on_progress):
        await self._state.apply_faults("images.copy_disk")
        target.parent.mkdir(exist_ok=True)
        with open_disk(disk) as source:
            size_bytes = target.write_bytes(source.read(0, 256).rstrip(b"\0") or b"\0")
        await asyncio.sleep(self.copy_s)
        return ImageFacts(disk_format, disk.size_bytes, size_bytes, "0" * 64)

    async def receive(self, fetch, target, *, sha256, size_bytes):
        await self._state.apply_faults("images.receive")
        await fetch(target, 0)
        return ImageFacts("qcow2", GIB, size_bytes, sha256)

    async def remove(self, path):
        await self._state.apply_faults("images.remove")
        path.unlink(missing_ok=True)


class Seeds:
    """The section ``seeds`` has the VM of each seed, by its path. ``written`` has the last one of each VM."""

    def __init__(self, state):
        self._state = state
        self.written = {}

    async def ensure(self, spec):
        await self._state.apply_faults("seeds.ensure")
        self.written[spec.machine] = spec
        self._state.section("seeds")[spec.path] = spec.machine

    async def remove(self, path):
        await self._state.apply_faults("seeds.remove")
        self._state.section("seeds").pop(path, None)


class Channels:
    """Replaces the processes that connect the sockets of a migration's source to those of its target."""

    def __init__(self):
        self._targets = []

    async def start(self):
        require_alive()
        return _Channel(self._targets)


class _Channel(msgspec.Struct):
    targets: list
    is_running: bool = True

    async def listen(self, settings):
        require_alive()
        if settings.port:
            target = self.targets[settings.port - 1]
            asyncio.get_running_loop().forwards |= {path: target[name] for name, path in settings.sockets.items()}
        else:
            self.targets.append(settings.sockets)
        return settings.port or len(self.targets)

    def end_limit(self):
        require_alive()

    async def stop(self, *, waits=True):
        self.is_running = False
