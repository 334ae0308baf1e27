"""Says which package a kernel comes from, and which minor release of Enterprise Linux it belongs to. Pure.

ELRepo builds the DRBD module for one minor release. Unlike a kernel, it replaces its predecessor.
On Debian each kernel has a package of its own name, which a package such as linux-image-amd64 requires.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from typing import Final

from girginosvm.core.host.package_types import KERNEL_PACKAGE, Package
from girginosvm.hypervisor.packages.versions import version_key

# The name of an installed package, and its version and architecture, such as `6.12.0-55.el10.x86_64`.
Build = tuple[str, str]
_MINOR_RELEASE: Final = re.compile(r"\.(el\d+_\d+)")
_DEBIAN_IMAGE: Final = re.compile(r"linux-image-(\d.*?)(?:-unsigned)?")
_DEBIAN_VERSION: Final = re.compile(r"[^-]*(?:-\d[^-]*)?-?")  # the rest of a kernel's name is its flavour


def minor_release(version: str) -> str:
    """Return the part of a version that names the minor release, such as `el10_2`, or an empty text."""
    found = _MINOR_RELEASE.search(version)
    return found[1] if found else ""


def is_kernel_part(name: str) -> bool:
    """Return whether the package with this name is built with a kernel of any kind."""
    return name.partition("-")[0] == "kernel" or name.startswith(("linux-image-", "linux-headers-"))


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


def debian_kernel_in(name: str) -> str:
    """Return the kernel in Debian's package with this name, or an empty text."""
    found = _DEBIAN_IMAGE.fullmatch(name)
    return found[1] if found and not name.endswith("-dbg") else ""


def find_newest_of_debian(running: str, kernels: Iterable[str]) -> tuple[str, str]:
    """Return the newest kernel of the flavour that runs, such as `cloud-amd64`, and the package that brings those."""
    flavour = _DEBIAN_VERSION.sub("", running, count=1)
    same = (kernel for kernel in kernels if kernel and _DEBIAN_VERSION.sub("", kernel, count=1) == flavour)
    return max((running, *same), key=version_key), f"linux-image-{flavour or 'amd64'}"


def is_debian_image(name: str, kernel_package: str) -> bool:
    """Return whether Debian's package with this name is ``kernel_package``, or has a kernel of that flavour."""
    kernel = debian_kernel_in(name)
    return (
        name.startswith("linux-image-") and (find_newest_of_debian(kernel, ())[1] if kernel else name) == kernel_package
    )


def replaces_kernel(names: Iterable[str], kernel: str) -> bool:
    """Return whether one of these packages is that of this kernel. Debian may correct a kernel under its old name."""
    return bool(kernel) and kernel in map(debian_kernel_in, names)


def brings(package: Package, kernel: str, kernel_package: str) -> bool:
    """Return whether a package adds this kernel to a host."""
    if package.is_deb:
        return not package.installed and replaces_kernel([package.name], kernel)
    return package.full_name == f"{kernel_package}-{kernel.partition('+')[0]}"


def packages_for(kernel: str, kernel_package: str) -> list[Package]:
    """Return the packages by which a user may name an installed kernel, as far as its name tells their versions."""
    build = kernel.partition("+")[0]
    if kernel_package.startswith("linux-image-"):
        return [Package(name, build, "amd64") for name in (kernel_package, f"linux-image-{kernel}")]
    version, _, arch = build.rpartition(".")
    return [Package(kernel_package, version, arch)]


def way_back(kernel: str, module_kernel: str) -> str:
    """Return what to do if an older kernel is to be booted, and the DRBD module fits only ``module_kernel``."""
    # A downgrade without a version would end at an earlier build for the same minor release.
    module = f"'kmod-drbd9x-*-*.{minor}.*'" if (minor := minor_release(kernel)) else "kmod-drbd9x"
    return (
        f"the DRBD module was replaced by one for the kernel {module_kernel}, which does not fit {kernel}. "
        f"To go back, first run: dnf downgrade {module}. Then reboot the host, and only then run dnf history undo"
    )
