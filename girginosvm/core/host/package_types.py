"""The packages and kernels of a host, and the jobs that list, download and install newer ones."""

from __future__ import annotations

from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Annotated, Final, Literal

import msgspec

OWN_PACKAGE: Final = "girginosvm"
KERNEL_PACKAGE: Final = "kernel-core"  # the usual one; ``HostSoftware`` has that of a host
# A running host keeps using the old code of these packages, and of its kernel.
_REBOOT_PACKAGES: Final = (
    "kmod-drbd*",
    "glibc",
    "systemd",
    "dbus",
    "dbus-broker",
    "dbus-daemon",
    "linux-firmware",
    "amd-ucode-firmware",
    "microcode_ctl",
    # Debian's names, where they differ:
    "libc6",
    "firmware-*",
    "amd64-microcode",
    "intel-microcode",
)
_QEMU_PACKAGES: Final = ("qemu-kvm*", "qemu-system-*")
# RPM has other names for all of these.
_DEBIAN_ARCHITECTURES: Final = ("all", "amd64", "i386", "x32", "arm64", "armel", "armhf", "ppc64el")

# These words become arguments of dnf or apt, so none can be an option, a pattern or a path.
_Word = Annotated[str, msgspec.Meta(pattern=r"^[A-Za-z0-9_][A-Za-z0-9_.+~^:-]{0,199}\Z")]
# It follows `--exclude=`, where dnf would take a comma or a blank for the start of another pattern.
EXCLUSION_PATTERN: Final = r"^[A-Za-z0-9_*?\[][A-Za-z0-9_.+~^:*?\[\]!-]*$"
_Exclusion = Annotated[str, msgspec.Meta(pattern=EXCLUSION_PATTERN, max_length=500)]
ManagerName = Literal["dnf", "apt"]
PackageAction = Literal["check", "download", "install"]
# "interrupted": the job has ended without a result, as at a power failure.
JobState = Literal["running", "done", "failed", "interrupted"]


class Package(msgspec.Struct, frozen=True):
    """A newer version of an installed package. Versions have the form ``[EPOCH:]VERSION-RELEASE``."""

    name: _Word
    version: _Word
    arch: _Word = "x86_64"
    installed: str = ""  # the newest version that the host has; empty for a successor, or a new requirement
    is_security: bool = False  # it, or a version between the two, corrects a vulnerability
    is_held: bool = False  # an administrator has told apt to keep the installed version

    @property
    def is_deb(self) -> bool:
        """Whether it is a package of Debian."""
        return self.arch in _DEBIAN_ARCHITECTURES

    @property
    def full_name(self) -> str:
        """The name by which dnf finds exactly this version."""
        return f"{self.name}-{self.version}.{self.arch}"

    def matches(self, pattern: str) -> bool:
        """Return whether a pattern of a shell names it: by its name, perhaps with version and architecture."""
        epoch, _, plain = self.version.rpartition(":")
        texts = [self.name, f"{self.name}.{self.arch}"]
        for version in (plain, f"{epoch or 0}:{plain}"):
            name = f"{self.name}-{version}"
            texts += (name.rpartition("-")[0], name, f"{name}.{self.arch}")
        return any(fnmatchcase(text, pattern) for text in texts)


class Uninstallable(msgspec.Struct, frozen=True):
    """A package whose requirements cannot be met now, and the reason in the words of the package manager."""

    package: Package
    reason: str


class PackageJob(msgspec.Struct, frozen=True):
    """Work for dnf or apt. ``check`` refreshes the repositories, and lists what waits.

    ``download`` and ``install`` take exactly the versions in ``packages``, with what these require. They leave out a
    package that the host does not have, or has in that or a newer version. ``download`` also tests the transaction,
    and leaves out what is uninstallable; ``install`` fails for that. Nothing in ``exclude`` meets a requirement.
    apt removes nothing, and installs a new package only if another one requires it.
    """

    id: Annotated[str, msgspec.Meta(pattern=r"^[A-Za-z0-9][A-Za-z0-9.-]{0,119}\Z")]  # another one for each attempt
    action: PackageAction
    packages: tuple[Package, ...] = ()
    exclude: tuple[_Exclusion, ...] = ()


class JobResult(msgspec.Struct, frozen=True):
    """How far a job has got."""

    state: JobState
    reason: str = ""  # why it has failed or was interrupted, in the host's words
    packages: tuple[Package, ...] = ()  # once it is done: what waits, was downloaded, or was installed; by name
    output: str = ""  # the last 64 KiB that dnf or apt has written so far
    uninstallable: tuple[Uninstallable, ...] = ()  # what a download has left out
    unused_settings: tuple[str, ...] = ()  # new configuration files that lie beside the changed ones, which stay
    software: HostSoftware | None = None  # the host at the moment at which the job was done


class LastCheck(msgspec.Struct, frozen=True):
    """The last check that has succeeded; ``at_ms`` is 0 without one. ``error``: why a later one has failed."""

    at_ms: int = 0
    waiting: tuple[Package, ...] = ()
    error: str = ""

    def after(self, result: JobResult, now_ms: int) -> LastCheck:
        """Return what is known once a further check has ended."""
        if result.state == "done":
            return LastCheck(now_ms, result.packages)
        return LastCheck(self.at_ms, self.waiting, result.reason)


class HostSoftware(msgspec.Struct, frozen=True, kw_only=True):
    """What a host runs and has installed. Kernels are named as by ``uname -r``."""

    boot_id: str
    running_kernel: str
    manager: ManagerName = "dnf"
    default_kernel: str  # empty if the boot loader does not say
    newest_kernel: str  # of the kind that runs
    kernel_package: str = KERNEL_PACKAGE  # the name of the package that brings newer kernels of that kind
    tried_kernel: str = ""  # the last one that was booted once, in place of the default
    drbd_module: str = ""  # the version of its package; empty without one
    reboot_reasons: tuple[str, ...] = ()  # names of packages that take effect only with a reboot
    vms_with_old_qemu: tuple[str, ...] = ()  # IDs of the domains whose QEMU has been replaced since it started
    damage: str = ""  # what an interrupted installation has left, and how to repair it
    check: LastCheck = LastCheck()  # without the packages that have been installed since


def needs_reboot(names: Iterable[str]) -> bool:
    """Return whether one of these packages takes effect only with a reboot. It does not know the kernels."""
    return any(fnmatchcase(name, pattern) for name in names for pattern in _REBOOT_PACKAGES)


def replaces_qemu(names: Iterable[str]) -> bool:
    """Return whether one of these packages is a part of QEMU, which a VM gets by a start or a migration."""
    return any(fnmatchcase(name, pattern) for name in names for pattern in _QEMU_PACKAGES)
