"""The driver for the packages and the boot of the host. The rules of ``hypervisor/drivers.py`` apply.

It is not part of ``Host``, because a witness needs it, too.
"""

from __future__ import annotations

from typing import Protocol

from girginosvm.core.host.package_types import HostSoftware, JobResult, PackageJob
from girginosvm.core.settings import Settings
from girginosvm.hypervisor.failpoints import with_failpoints
from girginosvm.hypervisor.packages.driver import HostPackages


class Packages(Protocol):
    """dnf or apt, the boot loader and the power of this host. It never lists or installs girginosvm itself."""

    def boot_id(self) -> str:
        """Return a text that changes with each boot. It does not block."""
        ...

    async def observe(self) -> HostSoftware:
        """Return the present state. It takes about a second, and contacts no server."""
        ...

    async def request(self, job: PackageJob) -> None:
        """Start a job, unless this host has had its id before. Jobs wait for each other, and outlive the agent.

        An installation leaves the older of the default and the running kernel as the default. It fails while the
        host has ``damage``."""
        ...

    async def result(self, job_id: str) -> JobResult | None:
        """Return how far a job has got; None if this host does not know it. The last 20 of each action are kept."""
        ...

    async def drbd_problem(self, kernel: str) -> str:
        """Return why DRBD cannot run with this installed kernel and what to do, or an empty text."""
        ...

    async def reboot(self, boot_id: str, kernel: str = "") -> None:
        """Begin an orderly reboot, unless the host has booted since ``boot_id``.

        ``kernel`` is used for this one boot. Raises HostError if it cannot be booted, or while an installation runs."""
        ...

    async def power_off(self, boot_id: str) -> None:
        """Begin an orderly power-off, with the conditions of ``reboot``."""
        ...

    async def keep_running_kernel(self) -> None:
        """Make the running kernel the default one, unless the boot loader does not say which that is."""
        ...


def open_packages(config: Settings) -> Packages:
    """Return the driver of the node with these settings, real or fake."""
    if not config.fake_host:
        return with_failpoints(HostPackages(config.path("packages"), config.runtime_path()), "packages")
    from girginosvm.hypervisor.fake.state import FakeHostState
    from girginosvm.hypervisor.packages.fake import FakePackages

    return with_failpoints(FakePackages(FakeHostState(config.path("fake-host.json"))), "packages")
