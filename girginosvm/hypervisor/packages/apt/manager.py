"""The ``PackageManager`` of Debian.

dpkg records how far each package has got, so it also shows the damage of an installation that was not ours. Our record
only has the versions with which a repair is to continue.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import JobResult, Package, PackageJob
from girginosvm.core.system.durable_files import replace_file
from girginosvm.hypervisor.packages import kernels, running_system
from girginosvm.hypervisor.packages.apt import boot_loader, dpkg_database, running_services
from girginosvm.hypervisor.packages.apt.dpkg_database import State, apt_name
from girginosvm.hypervisor.packages.apt.program import Apt, delete_downloads, repair_commands
from girginosvm.hypervisor.packages.apt.resolution import Resolution, resolve
from girginosvm.hypervisor.packages.job_files import read_record, write_record
from girginosvm.hypervisor.packages.manager import (
    NAMED_PACKAGES,
    BootLoader,
    InstalledPackage,
    OnOutput,
    delay_shutdown,
    describe_damage,
)
from girginosvm.hypervisor.packages.versions import version_key
from girginosvm.hypervisor.process import run_checked


class _Unfinished(msgspec.Struct):
    packages: tuple[Package, ...] = ()


class AptManager:
    """It keeps its records in ``directory``."""

    name: Final = "apt"

    def __init__(self, directory: Path) -> None:
        self.boot_loader: BootLoader = boot_loader
        self._record = directory / "unfinished.json"
        self._repair_script = directory / "repair.sh"

    async def installed_packages(self) -> list[InstalledPackage]:
        """See ``PackageManager``."""
        return (await dpkg_database.read_state()).installed

    def not_installed(self, packages: Iterable[Package], installed: list[InstalledPackage]) -> list[Package]:
        """See ``PackageManager``."""
        return dpkg_database.not_installed(packages, installed)

    def find_newest_kernel(self, installed: list[InstalledPackage]) -> tuple[str, str]:
        """See ``PackageManager``. A kernel without an entry counts, so that the attempt to boot it shows the fault."""
        packaged = (kernels.debian_kernel_in(package.name) for package in installed)
        return kernels.find_newest_of_debian(running_system.kernel(), (*boot_loader.kernels(), *packaged))

    async def is_in_transaction(self) -> bool:
        """See ``PackageManager``."""
        return dpkg_database.is_in_transaction()

    async def find_damage(self) -> str:
        """See ``PackageManager``."""
        if dpkg_database.is_in_transaction():
            return ""
        state = await dpkg_database.read_state()
        names = state.incomplete or ["dpkg"] * dpkg_database.has_open_journal()
        if dpkg_database.is_in_transaction():
            return ""
        if not names:
            self._forget()
            return ""
        record = read_record(self._record, _Unfinished) or _Unfinished()
        commands = repair_commands(dpkg_database.not_installed(record.packages, state.installed), state)
        running_services.protect()
        # A new file each time, since a shell may be reading the last one.
        script = "".join(f"{line}\n" for line in ("set -ex", *commands))
        replace_file(self._repair_script, script.encode(), failpoint_name="packages.record")
        return describe_damage(names, self._repair_script)

    async def check(self, job: PackageJob, on_output: OnOutput) -> JobResult:
        """See ``PackageManager``. It also lists what is held, and the new packages that the upgrades require."""
        apt = Apt(on_output)
        await apt.wait_for_locks()
        await apt.refresh()
        state = await dpkg_database.read_state()
        offers = await apt.offers(map(apt_name, state.installed))
        candidates = (
            Package(each.name, offer.candidate, each.arch, is_held=apt_name(each) in state.held)
            for each in state.installed
            if (offer := offers.get(apt_name(each))) and offer.candidate
        )
        waiting = dpkg_database.not_installed(candidates, state.installed)
        waiting = [package for package in waiting if not any(map(package.matches, job.exclude))]
        if waiting and not state.incomplete:
            await apt.require_consistent()
            transaction = (await resolve(waiting, apt.simulate, state.held, job.exclude)).transaction
            if new := [package for package in transaction if not package.installed]:
                waiting, offers = waiting + new, offers | await apt.offers(map(apt_name, new))
        found = (
            replace(each, is_security=offers[apt_name(each)].corrects(each.installed, each.version)) for each in waiting
        )
        return JobResult("done", packages=tuple(dpkg_database.not_installed(found, state.installed)))

    async def download(self, job: PackageJob, on_output: OnOutput) -> JobResult:
        """See ``PackageManager``."""
        apt = Apt(on_output)
        wanted, state = await self._select(apt, job)
        if not wanted:
            return JobResult("done")
        await apt.refresh()
        resolution = await _resolve(apt, wanted, state, job.exclude)
        if resolution.upgrades:
            await apt.download(resolution.upgrades)
        return JobResult("done", packages=resolution.among(wanted), uninstallable=resolution.left_out())

    async def install(self, job: PackageJob, on_output: OnOutput) -> JobResult:
        """See ``PackageManager``."""
        apt = Apt(on_output)
        wanted, state = await self._select(apt, job)
        if not wanted:
            return JobResult("done")
        resolution = await _resolve(apt, wanted, state, job.exclude)
        resolution.require_complete()
        delay_shutdown()
        await _keep_proven_kernel(gets_kernel=_has_new_kernel(resolution))
        write_record(self._record, _Unfinished(tuple(resolution.upgrades)))
        began_s = time.time()
        await apt.install(resolution.upgrades)
        # dpkg flushes its own files, but not what scripts write. Not all file systems: a pool on NFS may hang.
        await run_checked("sync", "--file-system", "/usr", "/etc", "/boot", "/var/lib", timeout_s=1800)
        self._forget()
        if old := dpkg_database.not_installed(resolution.upgrades, await self.installed_packages()):
            names = ", ".join(package.name for package in old[:NAMED_PACKAGES])
            raise HostError(
                "program-failed",
                f"apt has reported success, but has not installed {names}. Look for DPkg::Options in: apt-config dump",
            )
        delete_downloads(resolution.transaction)
        unused = await dpkg_database.unused_settings(began_s)
        return JobResult("done", packages=resolution.among(wanted), unused_settings=tuple(unused))

    async def _select(self, apt: Apt, job: PackageJob) -> tuple[list[Package], State]:
        """Return the packages of a job that still wait, once no other program is changing the host."""
        await apt.wait_for_locks()
        if damage := await self.find_damage():
            raise HostError("program-failed", damage)
        state = await dpkg_database.read_state()
        return dpkg_database.not_installed(job.packages, state.installed), state

    def _forget(self) -> None:
        self._repair_script.unlink(missing_ok=True)
        self._record.unlink(missing_ok=True)


async def _resolve(apt: Apt, wanted: Sequence[Package], state: State, exclude: Sequence[str]) -> Resolution:
    """Raises HostError if a version is gone, or if there is a kernel that this host could not try."""
    if await _find_missing(apt, wanted):
        await apt.refresh()
        if missing := await _find_missing(apt, wanted):
            raise HostError("program-failed", f"no repository of this host has {', '.join(missing[:NAMED_PACKAGES])}")
    resolution = await resolve(wanted, apt.simulate, state.held, exclude)
    if resolution.uninstallable:
        await apt.require_consistent()
    if _has_new_kernel(resolution):
        await boot_loader.require_usable()
        boot_loader.require_room()
    return resolution


async def _find_missing(apt: Apt, wanted: Sequence[Package]) -> list[str]:
    upgrades = {apt_name(package): package for package in wanted if package.installed}
    offers = await apt.offers(upgrades)
    return [
        each.full_name for name, each in upgrades.items() if name not in offers or not offers[name].has(each.version)
    ]


def _has_new_kernel(resolution: Resolution) -> bool:
    return any(kernels.debian_kernel_in(each.name) and not each.installed for each in resolution.transaction)


async def _keep_proven_kernel(*, gets_kernel: bool) -> None:
    """Make the older of the default and the running kernel the default. A newer one has not proved to work yet."""
    default = boot_loader.default_kernel()
    bootable = {default, running_system.kernel()}.intersection(boot_loader.kernels())
    proven = min(bootable, key=version_key, default=running_system.kernel())
    if gets_kernel or (default not in ("", proven) and await boot_loader.can_boot_once()):
        await boot_loader.hold_default(proven)
