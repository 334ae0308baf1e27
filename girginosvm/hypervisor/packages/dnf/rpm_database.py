"""Asks rpm what is installed."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from girginosvm.core.host.package_types import OWN_PACKAGE, Package
from girginosvm.hypervisor.packages.kernels import Build, is_kernel_part
from girginosvm.hypervisor.packages.manager import InstalledPackage, lock_holder
from girginosvm.hypervisor.packages.versions import version_key
from girginosvm.hypervisor.process import run, run_checked

_FORMAT: Final = r"%{NAME} %{EVR} %{ARCH} %{INSTALLTIME}\n"
_ONLY_CONTENT: Final = ("deps", "scripts", "config", "ghost", "mtime", "mode", "user", "group")
_TIMEOUT_S: Final = 120


async def installed_packages() -> list[InstalledPackage]:
    """Return all packages by name, and the oldest version of each first. Signing keys are left out."""
    text = await run_checked("rpm", "-qa", "--nodigest", "--nosignature", "--qf", _FORMAT, timeout_s=_TIMEOUT_S)
    rows = (line.split() for line in text.splitlines() if not line.startswith("gpg-pubkey "))
    packages = (InstalledPackage(name, version, arch, int(time)) for name, version, arch, time in rows)
    return sorted(packages, key=lambda package: (package.name, version_key(package.version)))


def builds(installed: Iterable[InstalledPackage]) -> list[Build]:
    """Return the packages that belong to kernels, in the form in which a kernel names its version."""
    parts = (each for each in installed if is_kernel_part(each.name))
    return [(each.name, f"{each.version.rpartition(':')[2]}.{each.arch}") for each in parts]


def not_installed(packages: Iterable[Package], installed: list[InstalledPackage]) -> list[Package]:
    """Return those of the packages that the host lacks or has in an older version, each with that version."""
    exact = {(each.name, each.arch): each.version for each in installed}
    by_name = {each.name: each.version for each in installed}
    found = []
    for package in sorted(packages, key=lambda each: (each.name, each.arch)):
        # An upgrade may change the architecture only from or to "noarch".
        other = by_name.get(package.name) if package.arch == "noarch" else exact.get((package.name, "noarch"))
        version = exact.get((package.name, package.arch)) or other or ""
        if package.name != OWN_PACKAGE and (not version or version_key(package.version) > version_key(version)):
            found.append(replace(package, installed=version))
    return found


async def is_in_transaction() -> bool:
    """Return whether any program is changing packages."""
    path = (await run_checked("rpm", "--eval", "%{_rpmlock_path}")).strip()
    return lock_holder(Path(path)) is not None


async def has_its_files(name: str) -> bool:
    """Return whether the files of an installed package, other than its settings, have their recorded content."""
    return not (
        await run("rpm", "--verify", *(f"--no{each}" for each in _ONLY_CONTENT), name, timeout_s=_TIMEOUT_S)
    ).code
