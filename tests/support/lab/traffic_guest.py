"""Builds a guest that only receives and sends TCP traffic, for hosts that are emulated themselves.

Each new process takes seconds there, and the tiny guest starts about a hundred.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.support.lab import guest_image

MODULES = (  # each after those that it needs
    *("virtio_ring", "virtio", "virtio_pci_legacy_dev", "virtio_pci_modern_dev", "virtio_pci", "virtio_blk"),
    *("failover", "net_failover", "virtio_net"),
)
INIT = r"""#!/bin/busybox sh
/bin/busybox mount -t devtmpfs dev /dev
exec >/dev/console 2>&1
for module in /mod/*; do /bin/busybox insmod "$module"; done
set -- $(/bin/busybox strings /dev/vdb | /bin/busybox grep -oE '[1-9][0-9]*(\.[0-9]+){3}/[0-9]+')
/bin/busybox ip addr add "$1" dev eth0
/bin/busybox ip link set eth0 up
/bin/busybox nc -ll -p 5001 -e /bin/busybox dd of=/dev/null bs=64k 2>/dev/null &
/bin/busybox nc -ll -p 5002 -e /bin/busybox dd if=/dev/zero bs=64k 2>/dev/null &
/bin/busybox mount -t proc proc /proc
until [ "$(/bin/busybox netstat -ltn | /bin/busybox grep -c LISTEN)" = 2 ]; do :; done
echo "TRAFFIC READY $1"
wait
"""


def traffic_image() -> Path:
    """Return the disk image. The guest has the address in its seed, reads on port 5001, and writes on port 5002."""
    return guest_image.build_cached("traffic.qcow2", (Path(__file__), Path(guest_image.__file__)), _build)


def _build(work: Path) -> Path:
    tree, boot = work / "initrd", work / "files/boot"
    kernel = guest_image.download_packages(work, ("busybox-static", "grub-common", "grub-pc-bin"))
    for directory in (boot, *(tree / name for name in ("bin", "dev", "mod", "proc"))):
        directory.mkdir(parents=True)
    shutil.copy(work / "busybox-static/bin/busybox", tree / "bin")
    guest_image.copy_modules(work, kernel, tree, MODULES)
    (tree / "init").write_text(INIT)
    (tree / "init").chmod(0o755)
    (boot / "initrd").write_bytes(guest_image.pack_initramfs(tree))
    shutil.copy(next((work / kernel / "boot").glob("vmlinuz-*")), boot / "vmlinuz")
    disk = guest_image._build_disk(work, boot.parent, guest_image.DISK_MIB)
    guest_image.run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", disk, "image", cwd=work)
    return work / "image"
