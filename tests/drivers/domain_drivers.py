"""The implementations that ``test_domains.py`` tests: the fake host, libvirt's test driver, and QEMU in a lab host."""

from __future__ import annotations

import asyncio
import uuid
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

import msgspec

from girginosvm.core.host.host_types import (
    Acceleration,
    DiskSpec,
    DomainEvent,
    DomainSpec,
    Firmware,
    NicSpec,
    ObservedDomain,
    PowerState,
)
from girginosvm.hypervisor.drivers import Domains, Migrations
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.migration import FakeMigrations
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.domains import LibvirtDomains
from girginosvm.hypervisor.libvirt.migration import LibvirtMigrations

if TYPE_CHECKING:
    from tests.support.lab.lab_host import LabHost

MIB = 1 << 20


async def wait_until(check: Callable[[], Awaitable[Any]], description: str, *, seconds: float = 20) -> Any:
    """Call ``check`` every 20 ms until its result is true, and return the result."""
    deadline = asyncio.get_running_loop().time() + seconds
    while not (result := await check()):
        assert asyncio.get_running_loop().time() < deadline, f"waited {seconds} s for {description}"
        await asyncio.sleep(0.02)
    return result


class Driver(ABC):
    """An implementation of ``Domains`` to test. ``unsupported_tests`` maps tests that it cannot run to the reason."""

    name: ClassVar[str]
    unsupported_tests: ClassVar[dict[str, str]] = {}
    domains: Domains
    migrations: Migrations

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def spec(self, name: str = "web", **changes: Any) -> DomainSpec:
        """Return the specification of a new small VM with a blank disk."""
        vm_id = str(uuid.uuid4())
        disk = self.folder / f"{vm_id}.raw"
        with disk.open("wb") as blank:
            blank.truncate(MIB)
        spec = DomainSpec(
            id=vm_id,
            name=name,
            generation=1,
            vcpu=1,
            memory_bytes=64 * MIB,
            firmware=Firmware.BIOS,
            acceleration=Acceleration.TCG,
            disks=(DiskSpec(str(disk), "raw", "vda", serial="root"),),
            nics=(NicSpec("52:54:00:00:00:07", "br-vsw", f"gvm{vm_id[:8]}0"),),
            serial_log=str(self.folder / "log" / f"{vm_id}.log"),
            serial_socket=str(self.folder / "vm" / f"{vm_id}.serial"),
            vnc_socket=str(self.folder / "vm" / f"{vm_id}.vnc"),
        )
        return msgspec.structs.replace(spec, **changes)

    async def observe(self, domain_id: str) -> ObservedDomain | None:
        """Return the observed domain with this id."""
        return next((domain for domain in await self.domains.observe() if domain.id == domain_id), None)

    @asynccontextmanager
    async def collect_events(self) -> AsyncIterator[list[DomainEvent]]:
        """Collect events into the returned list while the block runs. It begins when events are being reported."""
        events: list[DomainEvent] = []

        async def listen() -> None:
            async for event in self.domains.events():
                events.append(event)

        task = asyncio.create_task(listen())
        await asyncio.sleep(0)
        await self.domains.observe()
        try:
            yield events
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    @abstractmethod
    async def create_unmanaged(self) -> str:
        """Create a running domain that girginosvm does not manage, and return its id."""

    @abstractmethod
    async def kill(self, spec: DomainSpec) -> None:
        """Kill the domain without using the driver."""

    async def close(self) -> None:  # noqa: B027 - not every driver has something to clean up
        """Remove all domains and close connections."""


class FakeDriver(Driver):
    """The fake host's implementation."""

    name = "fake"

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.state = FakeHostState(folder / "host.json")
        self.domains = self.fake = FakeDomains(self.state)
        self.migrations = FakeMigrations(self.state, self.fake)

    async def create_unmanaged(self) -> str:
        domain = ObservedDomain(id=str(uuid.uuid4()), name="theirs", managed=False, power=PowerState.RUNNING, vcpu=1)
        self.fake.add_domain(domain)
        return domain.id

    async def kill(self, spec: DomainSpec) -> None:
        self.fake.kill(spec.id)


class LibvirtDriver(Driver):
    """Base of the two drivers that use libvirt."""

    domain_type: ClassVar[str]

    def __init__(self, folder: Path, uri: str) -> None:
        super().__init__(folder)
        self.connection = LibvirtConnection(uri)
        self.domains = LibvirtDomains(self.connection)
        self.migrations = LibvirtMigrations(self.connection)

    async def create_unmanaged(self) -> str:
        domain_id = str(uuid.uuid4())
        xml = (
            f"<domain type='{self.domain_type}'><name>theirs-{domain_id[:8]}</name><uuid>{domain_id}</uuid>"
            "<memory unit='MiB'>64</memory><os><type arch='x86_64' machine='q35'>hvm</type></os></domain>"
        )
        await self.connection.call("making a foreign domain", lambda connection: connection.defineXML(xml).create())
        return domain_id

    async def close(self) -> None:
        def clear(connection: Any) -> None:
            for domain in connection.listAllDomains(0):
                # The test driver's default domain is shared by all connections of this process.
                if domain.name() == "test":
                    continue
                if domain.isActive():
                    domain.destroy()
                domain.undefineFlags(0 if connection.getType() == "TEST" else 4)  # 4: with its NVRAM

        await self.connection.call("clearing", clear)
        await self.connection.close()


class LibvirtTestDriver(LibvirtDriver):
    """libvirt's test driver, which runs in this process."""

    name = "libvirt-test"
    domain_type = "test"
    unsupported_tests: ClassVar[dict[str, str]] = {
        "test_forced_reboot_resets_domain": "the test driver has no reset",
    }

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, "test:///default")

    async def kill(self, spec: DomainSpec) -> None:
        await self.connection.call("killing", lambda connection: connection.lookupByUUIDString(spec.id).destroy())


class QemuDriver(LibvirtDriver):
    """libvirtd and QEMU (TCG) in a lab host."""

    name = "qemu"
    domain_type = "qemu"

    def __init__(self, host: LabHost) -> None:
        super().__init__(host.root, host.uri)
        self.host = host

    async def kill(self, spec: DomainSpec) -> None:
        self.host.run("sh", "-c", f"kill -9 $(cat /run/libvirt/qemu/{spec.domain_name}.pid)")
