"""The jobs of a fake host with apt. Only the solver is its own; what a run may install is decided as on a real host."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import JobResult, Package, PackageJob
from girginosvm.hypervisor.packages.apt import dpkg_database
from girginosvm.hypervisor.packages.apt.output import Offer, Transaction
from girginosvm.hypervisor.packages.apt.program import describe_lock
from girginosvm.hypervisor.packages.apt.resolution import resolve
from girginosvm.hypervisor.packages.manager import InstalledPackage
from girginosvm.hypervisor.packages.versions import debian_key

if TYPE_CHECKING:
    from girginosvm.hypervisor.packages.fake import FakeSystem


def not_installed(system: FakeSystem, packages: Iterable[Package]) -> list[Package]:
    """Return those of the packages that still wait."""
    installed = (InstalledPackage(name, version, "amd64", 0) for name, version in system.installed.items())
    return dpkg_database.not_installed(packages, installed)


class FakeApt:
    """It changes nothing in ``system``."""

    def __init__(self, system: FakeSystem) -> None:
        self._system = system
        oldest_first = sorted(system.repository, key=lambda package: debian_key(package.version))
        self._candidates = {package.name: package for package in oldest_first}

    async def carry_out(self, job: PackageJob) -> tuple[JobResult, list[Package]]:
        """Return the result of a job, and the packages that it installs."""
        system = self._system
        try:
            reason = system.failures.get(job.action) or (system.damage if job.action != "check" else "")
            if reason := describe_lock(system.locked_by, 4711) if system.locked_by else reason:
                raise HostError("program-failed", reason)
            if job.action == "check":
                return JobResult("done", packages=await self._check(job), output="Reading package lists...\n"), []
            return await self._upgrade(job)
        except HostError as error:
            return JobResult("failed", error.detail, output="Reading package lists...\n"), []

    async def _check(self, job: PackageJob) -> tuple[Package, ...]:
        system = self._system
        offered = (each for each in self._candidates.values() if not any(map(each.matches, job.exclude)))
        waiting = [package for package in not_installed(system, offered) if package.installed]
        transaction = (await resolve(waiting, self._simulate, system.held, job.exclude)).transaction
        waiting = not_installed(system, [*waiting, *(package for package in transaction if not package.installed)])
        return tuple(
            replace(each, is_security=self._corrects(each), is_held=each.name in system.held) for each in waiting
        )

    def _corrects(self, package: Package) -> bool:
        versions = {each.version: each.is_security for each in self._system.repository if each.name == package.name}
        return Offer(package.version, versions).corrects(package.installed, package.version)

    async def _upgrade(self, job: PackageJob) -> tuple[JobResult, list[Package]]:
        system = self._system
        wanted, offered = not_installed(system, job.packages), {package.full_name for package in system.repository}
        if missing := [each.full_name for each in wanted if each.installed and each.full_name not in offered]:
            raise HostError("program-failed", f"no repository of this host has {', '.join(missing)}")
        resolution = await resolve(wanted, self._simulate, system.held, job.exclude)
        result = JobResult("done", packages=resolution.among(wanted), output="Reading package lists...\n")
        if job.action == "download":
            return replace(result, uninstallable=resolution.left_out()), []
        resolution.require_complete()
        names = [package.name for package in resolution.transaction]
        unused = sorted(f"{file}.dpkg-dist" for file, name in system.changed_settings.items() if name in names)
        output = result.output + "".join(f"Setting up {name} ...\n" for name in names)
        return replace(result, unused_settings=tuple(unused), output=output), resolution.transaction

    async def _simulate(self, packages: Sequence[Package]) -> Transaction | str:
        """A requirement is met only by the newest version of a package, and never by one that is held."""
        system, installs = self._system, list(packages)
        for package in installs:  # it grows
            for name, least in system.requirements.get(package.full_name, {}).items():
                present = system.installed.get(name, "")
                planned = next((each for each in installs if each.name == name), None)
                provider = planned or (None if name in system.held else self._candidates.get(name))
                if present and debian_key(present) >= debian_key(least):
                    continue
                if provider is None or debian_key(provider.version) < debian_key(least):
                    why = f"{present} is to be installed" if present else "it is not installable"
                    return f"{package.name} : Depends: {name} (>= {least}) but {why}"
                if not planned:
                    installs.append(replace(provider, installed=present))
        conflicts = (system.conflicts.get(package.full_name, "") for package in installs)
        return Transaction(installs, [name for name in conflicts if name in system.installed])
