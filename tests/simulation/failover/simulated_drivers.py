"""The drivers of the fake host, without files, sockets and processes."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from contextlib import contextmanager

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PowerState
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.migration import FakeMigrations
from girginosvm.hypervisor.fake.replica_link import FakeResource
from girginosvm.hypervisor.fake.shared_storage.sections import SHARED_SECTIONS, joined_section
from girginosvm.hypervisor.fake.state import AgentMemory


class MemoryState:
    """Replaces ``FakeHostState``. Methods whose name begins with one of ``broken`` fail.

    Hosts with the same ``storage``, which is a further such state, reach the same Ceph and NFS.
    """

    path = "memory"
    has_virtual_time = True

    def __init__(self, storage=None, now_s=None):
        self.storage, self.now_s, self.agent = storage, now_s, AgentMemory()
        self._sections = defaultdict(dict)
        self.broken = ()
        self.stalls = {}  # by the beginning of a method's name, how long its next call waits before its effect

    def section(self, name):
        return self._sections[name]

    def join_storage(self):
        hosts = self.storage.section("hosts")
        address = self._sections["storage_link"]["address"] = f"192.0.2.{len(hosts) + 1}"
        hosts[address] = self.path
        for name in SHARED_SECTIONS:
            self._sections[name] = joined_section(name, self._sections[name], self.storage.section(name))

    def replace_section(self, name, section):
        self._sections[name] = section

    @contextmanager
    def edit(self, name):
        yield self._sections[name]

    async def apply_faults(self, method):
        if stalled := next((each for each in self.stalls if method.startswith(each)), None):
            await asyncio.sleep(self.stalls.pop(stalled))
        if method.startswith(self.broken):
            raise HostError("program-failed", f"{method} has failed")


class SimulatedDomains(FakeDomains):
    """A cluster can put something into ``memories`` by VM, which lasts as long as the VM's QEMU."""

    def __init__(self, state):
        super().__init__(state)
        self.memories = {}

    def is_hung(self, vm):
        return self._state.section("domains")[vm]["is_hung"]

    def _emit(self, vm, what):
        if what in ("stopped", "rebooted"):
            self.memories.pop(vm, None)
        super()._emit(vm, what)


class MemoryLink:
    """Replaces ``ReplicaLink``."""

    def __init__(self):
        self._resource = FakeResource()

    def read(self):
        return self._resource

    @contextmanager
    def edit(self):
        yield self._resource
        self._resource.settle()


class NoEffect:
    """Replaces what safety does not depend on: cloud-init seeds, serial logs, the process with the TLS connection."""

    is_running = True

    def __init__(self, *_):
        pass

    @classmethod
    async def start(cls, *_, **__):
        return cls()

    async def listen(self, _):
        return 49152

    async def ensure(self, *_, **__):
        return ""

    remove = stop = finish = cancel = ensure

    def close(self):
        pass

    end_limit = close


class SimulatedMigrations(FakeMigrations):
    """libvirt's migration, which needs the link and both agents until the source has got the target's answer."""

    def __init__(self, node):
        super().__init__(node.state, node.domains)
        self._node = node

    async def prepare_target(self, spec):
        await self._state.apply_faults("migrations.prepare_target")
        self._domains.end_warm_standby(spec.id)

    def _switch_disks(self, spec, used):
        node = self._node
        for old, new in spec.disks.items():
            if old.startswith("/dev/drbd") and old in used:
                node.files[new.path] = int(node.replicas.read(spec.vm) or 0)
        super()._switch_disks(spec, used)

    async def _send(self, spec):
        target = self._node.cluster.migration_target(self._node, spec)
        agent = target.agent

        async def transfer(stage):
            self._node.cluster.count_step(self._node, stage)
            await asyncio.sleep(self._node.cluster.transfer_s)
            if agent is None or target.agent is not agent or self._node.cluster.is_migration_cut(self._node, target):
                raise HostError("libvirt-refused", "the connection to the target was lost")
            if not self._state.section("domains").get(spec.vm):  # it was removed after a takeover
                raise HostError("domain-off", "the VM is not running")

        self._refuse_guest_with_io_error(spec.vm)
        await transfer("copy")
        self._refuse_guest_with_io_error(spec.vm)
        if not target.knows_migration(spec.vm):
            raise HostError("libvirt-refused", "the target no longer listens")
        domain = next(domain for domain in await self._domains.observe() if domain.id == spec.vm)
        if domain.power not in (PowerState.RUNNING, PowerState.PAUSED):
            raise HostError("domain-off", "the VM is not running")
        disks = tuple(msgspec.structs.replace(disk, path=spec.disks.get(disk.path, disk.path)) for disk in domain.disks)
        self._domains.require_responding(spec.vm)
        target.shared_pools.require_now(*(disk.path for disk in disks))
        self._domains.pause(spec.vm)
        await self._node.cluster.drain(self._node, spec.vm)
        if target.domains.has_guest(spec.vm):  # during a long wait for the disks, the target has taken the VM over
            raise HostError("libvirt-refused", "the target no longer listens")
        target.domains.guests.load(spec.vm, self._domains.guests.save(spec.vm), defines=True)
        target.domains.add_domain(msgspec.structs.replace(domain, disks=disks, power=PowerState.PAUSED, reason="user"))
        target.files |= {new: self._node.files.get(old, 0) for old, new in spec.disks.items()}
        self._node.cluster.on_arrival(spec.vm, self._node, target)
        await transfer("confirm")
        self._domains.kill(spec.vm, reason="migrated")
