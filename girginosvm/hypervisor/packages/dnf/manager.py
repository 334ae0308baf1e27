"""The ``PackageManager`` of AlmaLinux."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from girginosvm.core.host.package_types import JobResult, Package, PackageJob
from girginosvm.hypervisor.packages.dnf import boot_loader, installation, rpm_database
from girginosvm.hypervisor.packages.dnf.program import Dnf
from girginosvm.hypervisor.packages.manager import BootLoader, InstalledPackage, OnOutput, delay_shutdown


class DnfManager:
    """It keeps its records in ``directory``."""

    name: Final = "dnf"

    def __init__(self, directory: Path) -> None:
        self.boot_loader: BootLoader = boot_loader
        self._directory = directory
        self._installations = installation.Installations(directory)

    async def installed_packages(self) -> list[InstalledPackage]:
        """See ``PackageManager``."""
        return await rpm_database.installed_packages()

    def not_installed(self, packages: Iterable[Package], installed: list[InstalledPackage]) -> list[Package]:
        """See ``PackageManager``."""
        return rpm_database.not_installed(packages, installed)

    def find_newest_kernel(self, installed: list[InstalledPackage]) -> tuple[str, str]:
        """See ``PackageManager``."""
        return installation.find_newest_kernel(installed)

    async def is_in_transaction(self) -> bool:
        """See ``PackageManager``."""
        return await rpm_database.is_in_transaction()

    async def find_damage(self) -> str:
        """See ``PackageManager``."""
        return await self._installations.find_damage()

    async def check(self, job: PackageJob, on_output: OnOutput) -> JobResult:
        """See ``PackageManager``."""
        return JobResult("done", packages=tuple(await Dnf(self._directory, on_output, job.exclude).check()))

    async def download(self, job: PackageJob, on_output: OnOutput) -> JobResult:
        """See ``PackageManager``."""
        dnf, installed = Dnf(self._directory, on_output, job.exclude), await self.installed_packages()
        if not (packages := await dnf.select(job.packages, installed)):
            return JobResult("done")
        installation.require_boot_loader(packages, installed)
        uninstallable = await dnf.download(packages)
        skipped = {each.package for each in uninstallable}
        fetched = tuple(package for package in packages if package not in skipped)
        return JobResult("done", packages=fetched, uninstallable=tuple(uninstallable))

    async def install(self, job: PackageJob, on_output: OnOutput) -> JobResult:
        """See ``PackageManager``."""
        dnf, installed = Dnf(self._directory, on_output, job.exclude), await self.installed_packages()
        if packages := await dnf.select(job.packages, installed):
            delay_shutdown()
            await self._installations.install(dnf, packages, installed)
            installation.require_installed(packages, await self.installed_packages())
        return JobResult("done", packages=tuple(packages))
