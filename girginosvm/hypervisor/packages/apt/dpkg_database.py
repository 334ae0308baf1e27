"""Asks dpkg what is installed, what is incomplete, and who is changing packages."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from girginosvm.core.host.package_types import OWN_PACKAGE, Package
from girginosvm.core.system import path_checks
from girginosvm.hypervisor.packages.manager import InstalledPackage, lock_holder
from girginosvm.hypervisor.packages.versions import debian_key
from girginosvm.hypervisor.process import run_checked

_DATABASE: Final = Path("/var/lib/dpkg")
LOCKS: Final = (_DATABASE / "lock-frontend", _DATABASE / "lock")
_UCF_FILES: Final = Path("/var/lib/ucf/hashfile")
_FORMAT: Final = r"${Package}\t${Version}\t${Architecture}\t${db-fsys:Last-Modified}\t${Status}\t${Config-Version}\n"
_TIMEOUT_S: Final = 120


class State(NamedTuple):
    """The packages of the host. All but ``installed`` are names as ``apt_name`` gives them."""

    installed: list[InstalledPackage]
    held: frozenset[str]
    incomplete: list[str]
    half_unpacked: list[str]  # those of the incomplete ones that need their deb again, and have worked before
    half_unpacked_new: list[str]  # the same, of a first installation


def apt_name(package: Package | InstalledPackage) -> str:
    """Return the name by which apt knows a package. It stays if an upgrade changes between `all` and `amd64`."""
    return package.name if package.arch in ("all", "amd64") else f"{package.name}:{package.arch}"


async def read_state() -> State:
    """Return the present state, which takes no lock."""
    text = await run_checked("dpkg-query", "--show", f"--showformat={_FORMAT}", timeout_s=_TIMEOUT_S)
    installed, held, incomplete = [], set(), []
    half_unpacked: list[str] = []
    half_unpacked_new: list[str] = []
    for name, version, arch, time, status, configured in sorted(line.split("\t") for line in text.splitlines()):
        wish, flag, state = status.split()
        package = InstalledPackage(name, version, arch, int(time or 0))
        if wish == "hold":
            held.add(apt_name(package))
        if state not in ("not-installed", "config-files"):
            installed.append(package)
            if (flag, state) != ("ok", "installed"):
                incomplete.append(apt_name(package))
            if flag == "reinstreq":
                (half_unpacked if configured else half_unpacked_new).append(apt_name(package))
    return State(installed, frozenset(held), incomplete, half_unpacked, half_unpacked_new)


def not_installed(packages: Iterable[Package], installed: Iterable[InstalledPackage]) -> list[Package]:
    """Return those of the packages that the host lacks or has in an older version, each with that version.

    A new package waits only together with an upgrade, which may require it."""
    versions, found = {apt_name(each): each.version for each in installed}, []
    for package in sorted(packages, key=lambda each: (each.name, each.arch)):
        version = versions.get(apt_name(package), "")
        if package.name != OWN_PACKAGE and (not version or debian_key(package.version) > debian_key(version)):
            found.append(replace(package, installed=version))
    return found if any(package.installed for package in found) else []


def is_in_transaction() -> bool:
    """Return whether any program is changing packages."""
    return any(lock_holder(path) is not None for path in LOCKS)


def has_open_journal() -> bool:
    """Return whether dpkg has not merged its last changes into its database. apt refuses to work until it has."""
    return any(file.name.isdecimal() for file in path_checks.glob(_DATABASE, "updates/*"))


async def unused_settings(since_s: float) -> list[str]:
    """Return the configuration files that dpkg or ucf has put beside a changed one since that time."""
    listed = await run_checked("dpkg-query", "--show", r"--showformat=${Conffiles}\n", max_bytes=16 << 20)
    files = [f"{path}.dpkg-dist" for path in re.findall(r"^ (/.*) [0-9a-f]{32}", listed, re.MULTILINE)]
    with contextlib.suppress(FileNotFoundError):
        listed = _UCF_FILES.read_text(encoding="utf-8", errors="replace")
        files += [f"{path}.ucf-dist" for path in re.findall(r"^\w+ +(/.*)$", listed, re.MULTILINE)]
    return sorted({file for file in files if _changed_at_s(Path(file)) >= since_s})


def _changed_at_s(file: Path) -> float:
    try:
        return file.lstat().st_ctime
    except OSError:
        return 0
