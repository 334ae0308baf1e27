"""Runs dnf 4 with the host's own repositories, keys, exclusions and version locks."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import OWN_PACKAGE, Package, Uninstallable
from girginosvm.core.system.durable_files import write_file
from girginosvm.hypervisor.packages.dnf import rpm_database
from girginosvm.hypervisor.packages.job_files import without_secrets
from girginosvm.hypervisor.packages.manager import CHECK_S, DOWNLOAD_S, INSTALL_S, REASON_CHARACTERS, InstalledPackage
from girginosvm.hypervisor.packages.versions import version_key
from girginosvm.hypervisor.process import ProcessResult, run

# These replace what dnf.conf says, since another value would change the output or the effect of a command.
_SETTINGS: Final = (
    "*.skip_if_unavailable=0",  # a repository that cannot be read must not look like one without updates
    "assumeno=0",
    "cacheonly=0",
    "debuglevel=2",
    "disable_excludes=",
    "diskspacecheck=1",
    "errorlevel=3",
    "exit_on_lock=0",
    "protect_running_kernel=1",
    "showdupesfromrepos=0",
    "skip_broken=0",
)
_OPTIONS: Final = ("--assumeyes", "--color=never", *(f"--setopt={setting}" for setting in _SETTINGS))
_KEEP_METADATA: Final = "--setopt=*.metadata_expire=-1"
# `upgrade` would pass over a version that it does not find, and still succeed.
_EXACTLY: Final = ("install-nevra", "--best", "--setopt=strict=1")
_WHAT_FITS: Final = ("install-nevra", "--nobest", "--setopt=strict=0")
_ONLY_TEST: Final = ("--setopt=tsflags=test", "--setopt=keepcache=1")
_HAS_UPDATES: Final = 100  # exit code of check-update
# dnf breaks a row after a long cell. Below a package, it indents those that this one replaces.
_UPDATE: Final = re.compile(r"^( {4})?([\w.+-]+)\.(\w+)\s+([\w.+~^:]+-[\w.+~^]+)\s+\S+ *$", re.MULTILINE)
_ADVISORY: Final = re.compile(r"/Sec\. +(\S+)-([^-\s]+-[^-\s]+)\.\w+ *$", re.MULTILINE)
_PROBLEM: Final = re.compile(r"^ Problem(?: \d+)?: (.*(?:\n  - .*)*)", re.MULTILINE)
_TRANSACTION_ROW: Final = re.compile(r"^ ([\w.+-]+)\s+(\w+)\s+([\w.+~^:]+-[\w.+~^]+)\s", re.MULTILINE)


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


def parse_problems(text: str) -> list[str]:
    """Return each reason for which dnf has found no transaction, as one line."""
    return [found.replace("\n  - ", "; ") for found in _PROBLEM.findall(text)]


def find_skipped(packages: Sequence[Package], output: str, problems: Sequence[str]) -> list[Uninstallable]:
    """Return those of the packages that the transaction in ``output`` lacks, each with the problem that names it."""
    rows = set(_TRANSACTION_ROW.findall(output.partition("\nSkipping packages")[0]))
    skipped = []
    for package in (each for each in packages if (each.name, each.arch, each.version) not in rows):
        own = (problem for problem in problems if f" {package.full_name}" in problem)
        skipped.append(Uninstallable(package, min(own, key=len, default="; ".join(problems))[:REASON_CHARACTERS]))
    return skipped


class Dnf:
    """``on_output`` gets what dnf writes. Each method raises HostError with dnf's own message."""

    def __init__(self, home: Path, on_output: Callable[[bytes], None], exclude: Sequence[str] = ()) -> None:
        # Otherwise rpm flushes no file, and a power failure can leave the C library empty.
        write_file(home / ".rpmmacros", b"%_flush_io 1\n")
        self._home = home
        self._on_output = on_output
        self._exclusions = [f"--exclude={pattern}" for pattern in (OWN_PACKAGE, *exclude)]

    async def check(self) -> list[Package]:
        """Refresh the repositories, and return the newest version of each package that waits."""
        waiting = rpm_database.not_installed(await self._updates("--refresh"), await rpm_database.installed_packages())
        if not waiting:
            return []
        advisories = _ADVISORY.findall(await self._run(CHECK_S, "updateinfo", "list", "--security", _KEEP_METADATA))
        corrected_in = dict(sorted(advisories, key=lambda advisory: version_key(advisory[1])))
        return [
            replace(each, is_security=version_key(corrected_in.get(each.name, "")) > version_key(each.installed))
            for each in waiting
        ]

    async def select(self, packages: Sequence[Package], installed: list[InstalledPackage]) -> list[Package]:
        """Return those of the packages that would replace an installed one."""
        wanted = rpm_database.not_installed(packages, installed)
        if all(package.installed for package in wanted):
            return wanted
        successors = {(package.name, package.arch) for package in await self._updates(_KEEP_METADATA)}
        return [package for package in wanted if package.installed or (package.name, package.arch) in successors]

    async def download(self, packages: Sequence[Package]) -> list[Uninstallable]:
        """Put the packages into dnf's cache, verify their signatures, and test for conflicts and free space.

        Returns those that it has left out. Only these cost a second run of dnf."""
        names = [package.full_name for package in packages]
        result = await self._try(DOWNLOAD_S, *_EXACTLY, *_ONLY_TEST, "--refresh", *names)
        if not (result.code and (problems := parse_problems(result.err))):
            _require_success(result)
            return []
        output = await self._run(DOWNLOAD_S, *_WHAT_FITS, *_ONLY_TEST, _KEEP_METADATA, *names)
        return find_skipped(packages, output, problems)

    async def install(self, packages: Sequence[Package]) -> None:
        """Install the packages. After ``download`` this needs no server."""
        await self._run(INSTALL_S, *_EXACTLY, _KEEP_METADATA, *(package.full_name for package in packages))

    async def _updates(self, option: str) -> list[Package]:
        return parse_updates(await self._run(CHECK_S, "check-update", option))

    async def _run(self, timeout_s: int, *arguments: str) -> str:
        result = await self._try(timeout_s, *arguments)
        _require_success(result)
        return result.out

    async def _try(self, timeout_s: int, *arguments: str) -> ProcessResult:
        result = await run(
            *("dnf", *_OPTIONS, *self._exclusions, *arguments),
            timeout_s=timeout_s,
            max_bytes=16 << 20,
            on_output=self._on_output,
            environment={"PYTHONUNBUFFERED": "1", "HOME": str(self._home), "DNF_DISABLE_ALIASES": "1"},
        )
        self._on_output(result.err.encode())
        return result


def _require_success(result: ProcessResult) -> None:
    if result.code not in (0, _HAS_UPDATES):
        output = " ".join(without_secrets(result.err or result.out).split())[-REASON_CHARACTERS:]
        raise HostError("program-failed", f"dnf failed with exit code {result.code}: {output}")
