"""What the service for packages needs of dnf or apt, and what the two drivers share."""

from __future__ import annotations

import fcntl
import signal
import struct
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple, Protocol

from girginosvm.core.host.package_types import JobResult, ManagerName, Package, PackageJob

OnOutput = Callable[[bytes], None]
CHECK_S, DOWNLOAD_S, INSTALL_S = 15 * 60, 4 * 3600, 24 * 3600
REASON_CHARACTERS: Final = 800
NAMED_PACKAGES: Final = 5
_FILE_LOCK: Final = struct.Struct("hhqqi4x")  # struct flock of fcntl(2)


class InstalledPackage(NamedTuple):
    """One version of a package. With dnf, a host has several of each kernel package."""

    name: str
    version: str
    arch: str
    installed_at_s: int

    @property
    def full_name(self) -> str:
        """The name by which dnf finds exactly this version."""
        return f"{self.name}-{self.version}.{self.arch}"


class BootLoader(Protocol):
    """Chooses the kernel that the host boots. Kernels are named as by ``uname -r``."""

    def is_usable(self) -> bool:
        """Return whether the host boots with a GRUB whose choice can be read and changed."""
        ...

    def default_kernel(self) -> str:
        """Return the kernel that is booted by default, or an empty text if that is unknown."""
        ...

    async def set_default(self, kernel: str) -> None:
        """Make a kernel the default. Raises HostError."""
        ...

    async def set_next(self, kernel: str) -> None:
        """Let only the next boot use this kernel. An empty text takes that back. Raises HostError."""
        ...


class PackageManager(Protocol):
    """The packages of this host. ``PackageJob`` describes the three jobs, which raise HostError if they fail."""

    @property
    def name(self) -> ManagerName:
        """The name by which users know it."""
        ...

    @property
    def boot_loader(self) -> BootLoader:
        """GRUB, as this platform sets it up."""
        ...

    async def installed_packages(self) -> list[InstalledPackage]:
        """Return all packages by name."""
        ...

    def not_installed(self, packages: Iterable[Package], installed: list[InstalledPackage]) -> list[Package]:
        """Return those of the packages that still wait, each with the version that the host has."""
        ...

    def find_newest_kernel(self, installed: list[InstalledPackage]) -> tuple[str, str]:
        """Return the newest kernel of the kind that runs, and the name of the package that brings such kernels."""
        ...

    async def is_in_transaction(self) -> bool:
        """Return whether any program is changing packages."""
        ...

    async def find_damage(self) -> str:
        """Return what an unfinished installation has left and how to repair it, or an empty text."""
        ...

    async def check(self, job: PackageJob, on_output: OnOutput) -> JobResult:
        """Refresh the repositories, and list the newest version of each package that waits."""
        ...

    async def download(self, job: PackageJob, on_output: OnOutput) -> JobResult:
        """Fetch the packages, so that ``install`` needs no server."""
        ...

    async def install(self, job: PackageJob, on_output: OnOutput) -> JobResult:
        """Install the packages, and make no new kernel the default."""
        ...


def delay_shutdown() -> None:
    """Let systemd wait for the end of this process. Programs would inherit a signal that is merely ignored."""
    signal.signal(signal.SIGTERM, lambda *_: None)


def lock_holder(path: Path) -> int | None:
    """Return the process that has locked a file, or None. Taking the lock to find out could make that process fail."""
    try:
        with open(path, "rb") as file:
            answer = fcntl.fcntl(file, fcntl.F_GETLK, _FILE_LOCK.pack(fcntl.F_RDLCK, 0, 0, 0, 0))
    except FileNotFoundError:
        return None
    kind, *_, process = _FILE_LOCK.unpack(answer)
    return None if kind == fcntl.F_UNLCK else int(process)


def describe_damage(names: Sequence[str], script: Path) -> str:
    """Return the text that names incomplete packages, and the script that completes them."""
    shown = ", ".join([*names[:NAMED_PACKAGES], *["..."] * (len(names) > NAMED_PACKAGES)])
    return f"an unfinished installation has left these packages incomplete: {shown}. Run on the host: sh {script}"
