"""Installs packages without a change of the default kernel, and finds what an unfinished installation has left.

rpm cannot undo a transaction. So a record is written before dnf starts, and stays until the packages are known to be
complete. Until then no new kernel becomes the default, also during a repair.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import Package
from girginosvm.core.system.durable_files import fsync_path, replace_file
from girginosvm.hypervisor.packages import kernels, running_system
from girginosvm.hypervisor.packages.dnf import boot_loader, rpm_database
from girginosvm.hypervisor.packages.dnf.program import Dnf
from girginosvm.hypervisor.packages.job_files import read_record, write_record
from girginosvm.hypervisor.packages.manager import NAMED_PACKAGES, InstalledPackage, describe_damage
from girginosvm.hypervisor.packages.versions import version_key
from girginosvm.hypervisor.process import run_checked

_DNF: Final = "dnf -y --setopt=assumeno=0"


class _Unfinished(msgspec.Struct):
    packages: tuple[Package, ...]
    before: tuple[InstalledPackage, ...]
    boot_id: str
    ended_s: int = 0  # a package that was installed later belongs to the repair


def find_newest_kernel(installed: Sequence[InstalledPackage]) -> tuple[str, str]:
    """Return the newest kernel of the kind that runs, and the name of its package."""
    return kernels.find_newest(running_system.kernel(), boot_loader.kernels(), rpm_database.builds(installed))


def require_boot_loader(packages: Sequence[Package], installed: Sequence[InstalledPackage]) -> None:
    """Raise HostError if the packages have a kernel that this host could not boot once."""
    _, name = find_newest_kernel(installed)
    if any(package.name == name for package in packages):
        boot_loader.require_usable()


class Installations:
    """Only one process at a time may use this for ``directory``."""

    def __init__(self, directory: Path) -> None:
        self._record = directory / "unfinished.json"
        self._repair_script = directory / "repair.sh"

    async def install(self, dnf: Dnf, packages: Sequence[Package], before: Sequence[InstalledPackage]) -> None:
        """Install the packages on a host that has ``before``, and flush them to the disk. Raises HostError."""
        require_boot_loader(packages, before)
        default = boot_loader.default_kernel()
        await _keep_proven_kernel(default)
        write_record(self._record, _Unfinished(tuple(packages), tuple(before), running_system.boot_id()))
        try:
            boot_loader.hold_default()
            await dnf.install(packages)
        except HostError:
            await self.find_damage()  # notes the end, so that a repair is not taken for a part of this installation
            raise
        finally:
            await _keep_proven_kernel(default)  # dnf may have removed the oldest kernel
        await self._forget()

    async def find_damage(self) -> str:
        """Return what an unfinished installation has left and how to repair it, or an empty text."""
        record = read_record(self._record, _Unfinished)
        if record is None:
            return ""
        if not record.ended_s:
            is_same_boot = record.boot_id == running_system.boot_id()
            record.ended_s = int(time.time() if is_same_boot else running_system.booted_at_s())
            write_record(self._record, record)
        names, commands = await _plan_repair(record)
        if not names:
            if not await rpm_database.is_in_transaction():  # the repair may still run
                await self._forget()
            return ""
        # A new file each time, since a shell may be reading the last one.
        script = "".join(f"{line}\n" for line in ("set -ex", f"export HOME={self._record.parent}", *commands))
        replace_file(self._repair_script, script.encode(), failpoint_name="packages.record")
        return describe_damage(names, self._repair_script)

    async def _forget(self) -> None:
        # Not all file systems: a pool on NFS may hang.
        await run_checked("sync", "--file-system", "/usr", "/etc", "/boot", "/var/lib", timeout_s=1800)
        boot_loader.release_default()
        self._repair_script.unlink(missing_ok=True)
        self._record.unlink()
        fsync_path(self._record.parent)


def require_installed(packages: Sequence[Package], installed: list[InstalledPackage]) -> None:
    """Raise HostError if one of the packages still has its old version. A setting or a plugin can cause that."""
    if old := [package.name for package in rpm_database.not_installed(packages, installed) if package.installed]:
        names = ", ".join(old[:NAMED_PACKAGES])
        raise HostError(
            "program-failed",
            f"dnf has reported success, but has not installed {names}. Look for tsflags in /etc/dnf/dnf.conf",
        )


async def _keep_proven_kernel(default: str) -> None:
    """Make the older of this kernel and the running one the default. A newer one has not proved to work yet."""
    bootable = {default, running_system.kernel()}.intersection(boot_loader.kernels())
    if default and bootable:
        await boot_loader.set_default(min(bootable, key=version_key))


async def _plan_repair(record: _Unfinished) -> tuple[list[str], list[str]]:
    """Return the names of the incomplete packages, and the commands that complete them."""
    installed, before = await rpm_database.installed_packages(), set(record.before)
    added = [package for package in installed if package not in before]
    # rpm runs some scripts, such as that for the initramfs, only at the end of the transaction.
    unfinished = [package for package in added if package.installed_at_s <= record.ended_s]
    # It removes the old versions after it has added all new ones. Kernels are installed side by side.
    versions = Counter((package.name, package.arch) for package in installed)
    doubled = [each for each in added if versions[each.name, each.arch] > 1 and not kernels.is_kernel_part(each.name)]
    # It records a package after it has replaced its files.
    half_written = [
        package
        for package in rpm_database.not_installed(record.packages, installed)
        if package.installed and not await rpm_database.has_its_files(package.name)
    ]
    names = {package.name for package in unfinished + doubled} | {package.name for package in half_written}
    rest = [package.full_name for package in rpm_database.not_installed(record.packages, installed)]
    # The old versions go last: packages that are not upgraded yet may require them.
    commands = [f"{_DNF} install {' '.join(rest)}"] if rest else []
    commands.append(f'if [ -n "$(dnf -q repoquery --duplicates)" ]; then {_DNF} remove --duplicates; fi')
    if unfinished:
        commands.append(f"{_DNF} reinstall {' '.join(package.full_name for package in unfinished)}")
    return sorted(names), commands
