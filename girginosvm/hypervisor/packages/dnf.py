"""Runs dnf 4 with the host's own repositories, keys, exclusions and version locks."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import OWN_PACKAGE, Package
from girginosvm.core.system.durable_files import write_file
from girginosvm.hypervisor.packages import rpm_database
from girginosvm.hypervisor.packages.job_files import without_secrets
from girginosvm.hypervisor.packages.versions import version_key
from girginosvm.hypervisor.process import run

# A repository that cannot be read must not look like one without updates.
_OPTIONS: Final = ("--assumeyes", "--color=never", f"--exclude={OWN_PACKAGE}", "--setopt=*.skip_if_unavailable=0")
_KEEP_METADATA: Final = "--setopt=*.metadata_expire=-1"
# `upgrade` would pass over a version that it does not find, and still succeed.
_EXACTLY: Final = ("install-nevra", "--best", "--setopt=strict=1")
_HAS_UPDATES: Final = 100  # exit code of check-update
_CHECK_S, _DOWNLOAD_S, _INSTALL_S = 15 * 60, 4 * 3600, 24 * 3600
_REASON_CHARACTERS: Final = 800
# dnf breaks a row after a long cell. Below a package, it indents those that this one replaces.
_UPDATE: Final = re.compile(r"^( {4})?([\w.+-]+)\.(\w+)\s+([\w.+~^:]+-[\w.+~^]+)\s+\S+ *$", re.MULTILINE)
_ADVISORY: Final = re.compile(r"/Sec\. +(\S+)-([^-\s]+-[^-\s]+)\.\w+ *$", re.MULTILINE)


def parse_updates(text: str) -> list[Package]:
    """Return the packages that `dnf check-update` lists, without those that another one replaces.

    A package that was split stays: its new parts have its own new version, and replace only older ones."""
    packages: dict[tuple[str, str], Package] = {}
    successors, last = {}, ("", "")
    for indent, name, arch, version in _UPDATE.findall(text):
        if indent:
            successors[name, arch] = last
            continue
        last = name, arch
        if last not in packages or version_key(version) > version_key(packages[last].version):
            packages[last] = Package(name, version, arch)
    versions = {key: package.version for key, package in packages.items()}
    for key, successor in successors.items():
        if versions.get(key) != versions.get(successor):
            packages.pop(key, None)
    return [package for package in packages.values() if package.arch != "src"]


class Dnf:
    """``on_output`` gets what dnf writes. Each method raises HostError with dnf's own message."""

    def __init__(self, home: Path, on_output: Callable[[bytes], None]) -> None:
        # Otherwise rpm flushes no file, and a power failure can leave the C library empty.
        write_file(home / ".rpmmacros", b"%_flush_io 1\n")
        self._home = home
        self._on_output = on_output

    async def check(self) -> list[Package]:
        """Refresh the repositories, and return the newest version of each package that waits."""
        waiting = rpm_database.not_installed(await self._updates("--refresh"), await rpm_database.installed_packages())
        if not waiting:
            return []
        advisories = _ADVISORY.findall(await self._run(_CHECK_S, "updateinfo", "list", "--security", _KEEP_METADATA))
        corrected_in = dict(sorted(advisories, key=lambda advisory: version_key(advisory[1])))
        return [
            replace(each, is_security=version_key(corrected_in.get(each.name, "")) > version_key(each.installed))
            for each in waiting
        ]

    async def select(self, packages: Sequence[Package]) -> list[Package]:
        """Return those of the packages that would replace an installed one."""
        wanted = rpm_database.not_installed(packages, await rpm_database.installed_packages())
        if all(package.installed for package in wanted):
            return wanted
        successors = {(package.name, package.arch) for package in await self._updates(_KEEP_METADATA)}
        return [package for package in wanted if package.installed or (package.name, package.arch) in successors]

    async def download(self, packages: Sequence[Package]) -> None:
        """Put the packages into dnf's cache, verify their signatures, and test for conflicts and free space."""
        options = ("--refresh", "--setopt=tsflags=test", "--setopt=keepcache=1")
        await self._run(_DOWNLOAD_S, *_EXACTLY, *options, *(package.full_name for package in packages))

    async def install(self, packages: Sequence[Package]) -> None:
        """Install the packages. After ``download`` this needs no server."""
        await self._run(_INSTALL_S, *_EXACTLY, _KEEP_METADATA, *(package.full_name for package in packages))

    async def _updates(self, option: str) -> list[Package]:
        return parse_updates(await self._run(_CHECK_S, "check-update", option))

    async def _run(self, timeout_s: int, *arguments: str) -> str:
        result = await run(
            *("dnf", *_OPTIONS, *arguments),
            timeout_s=timeout_s,
            max_bytes=16 << 20,
            on_output=self._on_output,
            environment={"PYTHONUNBUFFERED": "1", "HOME": str(self._home)},
        )
        self._on_output(result.err.encode())
        if result.code not in (0, _HAS_UPDATES):
            output = " ".join(without_secrets(result.err or result.out).split())[-_REASON_CHARACTERS:]
            raise HostError("program-failed", f"dnf failed with exit code {result.code}: {output}")
        return result.out
