"""Prepares the kernel of Debian 13 for ``kernel_host.py``: its modules, and an initramfs that loads a few of them.

It is Linux 6.12, as in AlmaLinux 10. This machine's own kernel may lack DRBD and device mapper.
Debian has DRBD 8.4. ``DRBDLAB_MODULES`` names a directory with modules of DRBD 9 for this kernel, which replace it.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shutil
import tempfile
import time
from pathlib import Path

from tests.support.lab import debian_packages, guest_image

INIT = Path(__file__).with_name("kernel_initramfs.sh")
# What the root directory, the network and the agent need. The host itself loads others with modprobe(8).
MODULES = ("virtio_pci", "virtio_blk", "virtiofs", "overlay", "virtio_net", "virtio_console", "crc32c_generic", "ext4")
# Its other modules, some thousands, would only make the preparation slow.
KEPT_OF_FULL_KERNEL = re.compile(
    r"(lib|crypto|virt)/|fs/(ext4|jbd2|mbcache|fuse|overlayfs)|net/(core|802|llc|bridge|netfilter|ipv[46]|sched|tls)"
    r"|drivers/(virtio|block|char/virtio|vfio|iommu|vhost|dca|i2c/algos|usb/(core|common|host/xhci))"
    r"|drivers/net/([^/]+$|bonding|ethernet/intel/igb)"
)
KEPT_SECONDS = 7 * 24 * 3600  # an older checkout may still use its kernel


def kernel_directory(*, is_full: bool = False) -> Path:
    """A directory with ``vmlinuz``, ``initramfs`` and ``modules/<version>``, which is cached until its sources change.

    Preparing it takes about 10 s. ``is_full``: the kernel for real servers, which has the drivers of their hardware.
    """
    digest = hashlib.sha256(
        b"".join(path.read_bytes() for path in (Path(__file__), INIT, *_other_modules()))
    ).hexdigest()
    directory = guest_image.CACHE / f"kernel-{digest[:16]}{'-full' if is_full else ''}"
    if directory.exists():
        return directory
    guest_image.CACHE.mkdir(parents=True, exist_ok=True)
    with open(guest_image.CACHE / "kernel.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            with tempfile.TemporaryDirectory(prefix="making-kernel-", dir=guest_image.CACHE) as work:
                os.replace(_prepare(Path(work), is_full=is_full), directory)
            for other in guest_image.CACHE.glob("kernel-*"):
                if other.stat().st_mtime < time.time() - KEPT_SECONDS:
                    shutil.rmtree(other)
    return directory


def _other_modules() -> list[Path]:
    directory = os.environ.get("DRBDLAB_MODULES")
    if directory and not Path(directory, "drbd.ko").exists():
        raise RuntimeError(f"DRBDLAB_MODULES: {directory} has no drbd.ko")
    return sorted(Path(directory).glob("*.ko")) if directory else []


def _prepare(work: Path, *, is_full: bool) -> Path:
    debian_packages.unpack(work, debian_packages.DEBIAN_13, ("busybox-static",))
    package = debian_packages.unpack_kernel(work, debian_packages.DEBIAN_13, "amd64" if is_full else "cloud-amd64")
    version = package.removeprefix("linux-image-")
    modules = work / package / "usr/lib/modules" / version
    for file in list(modules.rglob("*.ko.xz")) if is_full else ():
        if not KEPT_OF_FULL_KERNEL.match(str(file.relative_to(modules / "kernel"))):
            file.unlink()
    # An emulated processor would take long to decompress them.
    guest_image.run("find", modules, "-name", "*.ko.xz", "-exec", "xz", "--decompress", "{}", "+", cwd=work)
    (work / package / "lib").symlink_to("usr/lib")  # for depmod
    (modules / "updates").mkdir()
    for file in _other_modules():
        shutil.copy(file, modules / "updates")
    guest_image.run("depmod", "-b", work / package, version, cwd=work)
    tree = work / "initramfs"
    for name in ("bin", "mod", "dev", "host", "system", "root"):
        (tree / name).mkdir(parents=True)
    shutil.copy(work / "busybox-static/usr/bin/busybox", tree / "bin")
    shutil.copy(INIT, tree / "init")
    (tree / "init").chmod(0o755)
    for number, file in enumerate(_in_load_order(modules)):
        guest_image.run("strip", "--strip-debug", file, "-o", tree / f"mod/{number:02}-{file.name}", cwd=work)
    result = work / "result"
    (result / "modules").mkdir(parents=True)
    (result / "initramfs").write_bytes(guest_image.pack_initramfs(tree))
    shutil.copy(work / package / "boot" / f"vmlinuz-{version}", result / "vmlinuz")
    shutil.move(modules, result / "modules")
    return result


def _in_load_order(directory: Path) -> list[Path]:
    """The files of ``MODULES`` and of the modules that they need, each after those that it needs."""
    lines = [line.partition(":") for line in (directory / "modules.dep").read_text().splitlines()]
    needed = {Path(file).stem.replace("-", "_"): [*reversed(others.split()), file] for file, _, others in lines}
    needed |= {Path(file).stem: [] for file in (directory / "modules.builtin").read_text().split()}
    return [directory / file for file in dict.fromkeys(file for name in MODULES for file in needed[name])]
