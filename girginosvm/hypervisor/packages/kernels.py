"""Says which package a kernel comes from, and which minor release of Enterprise Linux it belongs to. Pure.

ELRepo builds the DRBD module for one minor release. Unlike a kernel, it replaces its predecessor.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from typing import Final

from girginosvm.core.host.package_types import KERNEL_PACKAGE
from girginosvm.hypervisor.packages.versions import version_key

# The name of an installed package, and its version and architecture, such as `6.12.0-55.el10.x86_64`.
Build = tuple[str, str]
_MINOR_RELEASE: Final = re.compile(r"\.(el\d+_\d+)")


def minor_release(version: str) -> str:
    """Return the part of a version that names the minor release, such as `el10_2`, or an empty text."""
    found = _MINOR_RELEASE.search(version)
    return found[1] if found else ""


def is_kernel_part(name: str) -> bool:
    """Return whether the package with this name is built with a kernel of any kind."""
    return name.partition("-")[0] == "kernel"


def is_module(name: str) -> bool:
    """Return whether the package with this name has modules that are built apart from the kernel."""
    return name.startswith("kmod-")


def is_drbd_module(name: str) -> bool:
    """Return whether the package with this name has the DRBD module."""
    return name.startswith("kmod-drbd")


def package_of(kernel: str, builds: Iterable[Build]) -> str:
    """Return the name of the package that has brought a kernel, or an empty text.

    A variant, such as `...x86_64+rt`, has the version of the usual kernel, and its own name in that of the package."""
    build, _, variant = kernel.partition("+")
    names = [name for name, each in builds if each == build and is_kernel_part(name)]
    variant = variant.replace("_", "-")
    return min(names, key=lambda name: (variant not in name, not name.endswith("-core"), len(name)), default="")


def find_newest(running: str, entries: Iterable[str], builds: Collection[Build]) -> tuple[str, str]:
    """Return the newest kernel of the kind that runs, and the name of its package.

    ``entries`` has the kernels of the boot menu. One that is installed without an entry counts, too, so that the
    attempt to boot it shows the fault."""
    own = package_of(running, builds)
    name, variant = own or KERNEL_PACKAGE, "".join(running.partition("+")[1:])
    offered = (kernel for kernel in entries if package_of(kernel, builds) == own)
    installed = (build + variant for each, build in builds if each == name)
    return max((running, *offered, *installed), key=version_key), name


def way_back(kernel: str, module_kernel: str) -> str:
    """Return what to do if an older kernel is to be booted, and the DRBD module fits only ``module_kernel``."""
    # A downgrade without a version would end at an earlier build for the same minor release.
    module = f"'kmod-drbd9x-*-*.{minor}.*'" if (minor := minor_release(kernel)) else "kmod-drbd9x"
    return (
        f"the DRBD module was replaced by one for the kernel {module_kernel}, which does not fit {kernel}. "
        f"To go back, first run: dnf downgrade {module}. Then reboot the host, and only then run dnf history undo"
    )
