"""Two hosts on which the tests of ``Replicas`` run: fake ones, which are files."""

from __future__ import annotations

import asyncio
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path

from girginosvm.core.host.host_types import DiskSpec, ObservedDomain, PowerState, VolumeSpec
from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ObservedReplica, ReplicaDisk, ReplicaNode, ReplicaSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.fake.devices import FakeVolumes
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.replica_link import FakeCopy, ReplicaLink
from girginosvm.hypervisor.fake.replicas import FakeReplicas
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.storage_drivers import Replicas

DISK_BYTES = 32 * MIB


class ReplicaHost(ABC):
    """One of the two hosts."""

    replicas: Replicas
    other_address: str  # on another network than that of ``node``
    poll_s = 0.05

    def __init__(self, node: ReplicaNode) -> None:
        self.node = node

    @abstractmethod
    async def create_volume(self, path: str, size_bytes: int) -> None:
        """Create an empty volume for a copy."""

    @abstractmethod
    async def write(self, spec: ReplicaSpec, content: str) -> None:
        """Write to the beginning of the disk and flush it. Raises OSError unless this host is primary."""

    async def write_completes(self, spec: ReplicaSpec, content: str) -> bool:
        """Begin a write, and return whether it has completed without waiting for the other host."""
        try:
            await self.write(spec, content)
        except BlockingIOError:
            return False
        return True

    @abstractmethod
    async def read(self, spec: ReplicaSpec) -> str:
        """Return what ``write`` has written. Raises OSError unless this host is primary."""

    @abstractmethod
    async def open_disk(self, spec: ReplicaSpec) -> None:
        """Let a program use the disk, as QEMU does, until ``close_disk``."""

    @abstractmethod
    async def close_disk(self, spec: ReplicaSpec) -> None:
        """End that program."""

    @abstractmethod
    async def fail_disk(self, spec: ReplicaSpec) -> None:
        """Detach this copy by force. After a real error DRBD 9 also begins a new generation, which is kinder."""

    async def interrupt_ensure(self, vm: str) -> None:  # noqa: B027 - the fake changes everything at once
        """Leave the resource as when the service was killed just before the end of ``ensure``."""

    @abstractmethod
    async def lose_power(self) -> None:
        """End the host at once, and start it again when ``start`` is called."""

    @abstractmethod
    async def start(self) -> None:
        """Start the host after ``lose_power``. No resource is up then."""

    async def observe(self, vm: str) -> ObservedReplica | None:
        """Return the state of one resource."""
        return next((replica for replica in await self.replicas.observe() if replica.vm == vm), None)

    async def wait_for(self, vm: str, is_reached: Callable[[ObservedReplica], bool], what: str) -> ObservedReplica:
        """Observe the resource until ``is_reached``, at most 60 s."""
        deadline = time.monotonic() + 60
        while True:
            replica = await self.observe(vm)
            if replica is not None and is_reached(replica):
                return replica
            assert time.monotonic() < deadline, f"waited for {what}: {replica}"
            await asyncio.sleep(self.poll_s)


class ReplicaHosts(ABC):
    """Both hosts, and the network between them."""

    first: ReplicaHost
    second: ReplicaHost
    directory: str
    is_version_9: bool
    reverses_resyncs = True  # for a copy that discards its data, as DRBD 9 does

    def __init__(self) -> None:
        self._count = 0
        self.spare: tuple[ReplicaSpec, ReplicaSpec] | None = None  # equal copies that no test uses

    async def create(self, vm: str) -> tuple[ReplicaSpec, ReplicaSpec]:
        """Create the volumes of a resource on both hosts, and return what describes it to each."""
        self._count += 1
        backing = f"{self.directory}/{vm}-0.raw"
        specs = []
        for host in (self.first, self.second):
            await host.create_volume(backing, backing_bytes(DISK_BYTES))
            spec = ReplicaSpec(
                vm=vm,
                node=host.node.id,
                nodes=(self.first.node, self.second.node),
                port=7800 + self._count,
                secret="correct horse",
                disks=(ReplicaDisk(0, 100 + self._count, backing, DISK_BYTES),),
                verifiable=True,
            )
            specs.append(spec)
        return specs[0], specs[1]

    @abstractmethod
    def cut(self, spec: ReplicaSpec) -> None:
        """Lose all frames between the hosts."""

    @abstractmethod
    def restore(self, spec: ReplicaSpec) -> None:
        """End what ``cut`` has begun."""

    @abstractmethod
    def slow_sync(self, spec: ReplicaSpec, *, slow: bool) -> None:
        """Let a resync take so long that its progress can be seen."""


class FakeReplicaHost(ReplicaHost):
    """A fake host."""

    def __init__(self, node: ReplicaNode, directory: Path) -> None:
        super().__init__(node)
        state = FakeHostState(directory / f"{node.id}.json")
        self._volumes = FakeVolumes(state)
        self._state = state
        self.other_address = f"198.51.100.{node.number + 1}"
        self.replicas = self._fake = FakeReplicas(state)

    async def create_volume(self, path: str, size_bytes: int) -> None:
        await self._volumes.ensure(VolumeSpec(path=path, format="raw", size_bytes=size_bytes))

    async def write(self, spec: ReplicaSpec, content: str) -> None:
        self._fake.write(spec.vm, content)

    async def read(self, spec: ReplicaSpec) -> str:
        return self._fake.read(spec.vm)

    async def open_disk(self, spec: ReplicaSpec) -> None:
        disk = DiskSpec(f"/dev/drbd{spec.disks[0].minor}", "raw", "vda")
        domain = ObservedDomain(id=spec.vm, name="web", managed=True, power=PowerState.RUNNING, disks=(disk,))
        FakeDomains(self._state).add_domain(domain)

    async def close_disk(self, spec: ReplicaSpec) -> None:
        FakeDomains(self._state).kill(spec.vm)

    async def fail_disk(self, spec: ReplicaSpec) -> None:
        with ReplicaLink(spec.vm).edit() as resource:
            resource.detach(self.node.id)

    async def lose_power(self) -> None:
        for replica in await self.replicas.observe():
            with ReplicaLink(replica.vm).edit() as resource:
                resource.copies[self.node.id].up = False

    async def start(self) -> None:
        pass


class FakeReplicaHosts(ReplicaHosts):
    """Two fake hosts."""

    directory = "/srv/disks"

    def __init__(self, directory: Path, *, is_version_9: bool = False) -> None:
        super().__init__()
        self.is_version_9 = is_version_9
        self.first = FakeReplicaHost(ReplicaNode("n1", 0, "192.0.2.1"), directory)
        self.second = FakeReplicaHost(ReplicaNode("n2", 1, "192.0.2.2"), directory)

    async def create(self, vm: str) -> tuple[ReplicaSpec, ReplicaSpec]:
        with ReplicaLink(vm).edit() as resource:
            resource.is_version_9 = self.is_version_9
            resource.copies[self.first.node.id] = FakeCopy()  # a resource without copies is not saved
        return await super().create(vm)

    def cut(self, spec: ReplicaSpec) -> None:
        with ReplicaLink(spec.vm).edit() as resource:
            resource.cut = True

    def restore(self, spec: ReplicaSpec) -> None:
        with ReplicaLink(spec.vm).edit() as resource:
            resource.cut = False

    def slow_sync(self, spec: ReplicaSpec, *, slow: bool) -> None:
        with ReplicaLink(spec.vm).edit() as resource:
            resource.sync_percent = 40 if slow else 100
