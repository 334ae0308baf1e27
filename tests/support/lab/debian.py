"""Builds a Debian 12 image with cloud-init, for tests that need a real distribution.

As in Debian's own cloud images, netplan, systemd-networkd and systemd-resolved configure the network, and cloud-init
has the settings of its package. The image boots with UEFI, from a unified kernel image on an EFI system partition. The
build with debootstrap needs no loop device and installs nothing on this machine. The image is cached until its sources
change.
"""

from __future__ import annotations

import shutil
import struct
from pathlib import Path

from tests.support.lab import guest_image
from tests.support.lab.debian_packages import DEBIAN_12, MIRROR

PACKAGES = (
    *("systemd-sysv", "udev", "kmod", "dbus", "cloud-init", "cloud-guest-utils", "netplan.io", "systemd-resolved"),
    *("openssh-server", "sudo", "qemu-guest-agent"),
    "python3-cffi-backend",  # cloud-init needs it by a virtual name, which debootstrap does not resolve
)
TOOLS = ("busybox-static", "mtools", "systemd-boot-efi")
MODULES = ("virtio_ring", "virtio", "virtio_pci_legacy_dev", "virtio_pci_modern_dev", "virtio_pci", "virtio_blk")
INIT = """\
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
for module in /mod/* /mod/*; do insmod "$module" 2>/dev/null; done
while [ ! -e /dev/vda2 ]; do usleep 10000; done
mount -t ext4 /dev/vda2 /root
mount -o move /dev /root/dev
exec switch_root /root /sbin/init
"""
COMMAND_LINE = "console=ttyS0 quiet panic=-1 mitigations=off no_timer_check"
# Where systemd's stub expects the parts of a unified kernel image. They must not overlap.
SECTIONS = {".cmdline": ("cmdline", 0x30000), ".linux": ("vmlinuz", 0x2000000), ".initrd": ("initrd.gz", 0x3000000)}
# Units that a guest does not need for a few minutes.
MASKED_UNITS = (
    *("apt-daily.timer", "apt-daily-upgrade.timer", "dpkg-db-backup.timer", "e2scrub_all.timer", "fstrim.timer"),
    *("e2scrub_reap.service", "systemd-binfmt.service", "proc-sys-fs-binfmt_misc.automount"),
)
UNNEEDED_PATHS = ("usr/share/doc", "usr/share/man", "usr/share/locale", "var/lib/apt/lists", "var/cache/apt")

ESP_MIB, ROOT_MIB = 32, 1024


def debian_image() -> Path:
    """The disk image. Building it takes about 90 s, most of them for debootstrap."""
    return guest_image.build_cached("debian.qcow2", (Path(__file__), Path(guest_image.__file__)), _build_debian_image)


def _build_debian_image(work: Path) -> Path:
    kernel = guest_image.download_packages(work, TOOLS)
    root = _install_debian(work)
    _generalize(root)
    shutil.copytree(work / kernel / "lib/modules", root / "usr/lib/modules")
    guest_image.run("depmod", "-b", root, kernel.removeprefix("linux-image-"), cwd=work)
    raw = _build_disk(work, _build_esp(work, _build_unified_kernel(work, kernel)), root)
    guest_image.run("qemu-img", "convert", "-c", "-f", "raw", "-O", "qcow2", raw, "image", cwd=work)
    return work / "image"


def _install_debian(work: Path) -> Path:
    """Install Debian into a folder. Mounts and processes of debootstrap end with its namespaces."""
    root = work / "root"
    unshare = ("unshare", "--mount", "--pid", "--fork", "--kill-child", "--propagation", "private")
    include = f"--include={','.join(PACKAGES)}"
    environment = ("env", "DPKG_FORCE=unsafe-io")  # without it, dpkg(1) waits for the disk half of the time
    guest_image.run(
        *unshare, *environment, "debootstrap", "--variant=minbase", include, DEBIAN_12, root, MIRROR, cwd=work
    )
    return root


def _generalize(root: Path) -> None:
    """Remove the identity of the installation, and everything that comes from the machine that builds it."""
    for name in ("etc/hostname", "etc/resolv.conf", *UNNEEDED_PATHS):
        path = root / name
        shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink(missing_ok=True)
    (root / "var/cache/apt/archives/partial").mkdir(parents=True)
    for key in root.glob("etc/ssh/ssh_host_*"):
        key.unlink()
    (root / "etc/resolv.conf").symlink_to("../run/systemd/resolve/stub-resolv.conf")
    (root / "etc/machine-id").write_text("")
    # As in Debian's images. cloud-init's default is en_US, which is not generated.
    (root / "etc/cloud/cloud.cfg.d/01_image.cfg").write_text("locale: C.UTF-8\n")
    (root / "etc/fstab").write_text("LABEL=root / ext4 rw,discard 0 0\n")
    for unit in MASKED_UNITS:
        (root / "etc/systemd/system" / unit).symlink_to("/dev/null")


def _build_unified_kernel(work: Path, kernel: str) -> Path:
    """Create one EFI program of kernel, command line and an initramfs that only mounts the disk."""
    tree = work / "initrd"
    for name in ("bin", "mod", "dev", "root"):
        (tree / name).mkdir(parents=True)
    shutil.copy(work / "busybox-static/bin/busybox", tree / "bin")
    guest_image.copy_modules(work, kernel, tree, MODULES)
    (tree / "init").write_text(INIT)
    (tree / "init").chmod(0o755)
    (work / "initrd.gz").write_bytes(guest_image.pack_initramfs(tree))
    (work / "cmdline").write_text(COMMAND_LINE)
    shutil.copy(next((work / kernel / "boot").glob("vmlinuz-*")), work / "vmlinuz")
    options = []
    for section, (file, address) in SECTIONS.items():
        options += ["--add-section", f"{section}={file}", "--change-section-vma", f"{section}={address:#x}"]
    stub = work / "systemd-boot-efi/usr/lib/systemd/boot/efi/linuxx64.efi.stub"
    guest_image.run("objcopy", *options, stub, "BOOTX64.EFI", cwd=work)
    return work / "BOOTX64.EFI"


def _build_esp(work: Path, program: Path) -> Path:
    """Create a FAT file system with ``program`` at the path that firmware starts by default."""
    image = work / "esp.raw"
    with image.open("wb") as file:
        file.truncate(ESP_MIB << 20)
    tools = work / "mtools/usr/bin"
    guest_image.run(tools / "mformat", "-i", image, "-T", str(ESP_MIB * 2048), "-h", "64", "-s", "32", "::", cwd=work)
    guest_image.run(tools / "mmd", "-i", image, "::/EFI", "::/EFI/BOOT", cwd=work)
    guest_image.run(tools / "mcopy", "-i", image, program, "::/EFI/BOOT/BOOTX64.EFI", cwd=work)
    return image


def _build_disk(work: Path, esp: Path, root: Path) -> Path:
    """Create a raw disk with two partitions: the EFI system partition, then ext4 with ``root``, which can grow."""
    raw = work / "disk.raw"
    start_mib = 1 + ESP_MIB
    options = ("-q", "-t", "ext4", "-L", "root", "-E", f"offset={start_mib << 20}", "-d", root)
    with raw.open("wb") as file:
        file.truncate((start_mib + ROOT_MIB) << 20)
    guest_image.run("mke2fs", *options, raw, f"{ROOT_MIB}M", cwd=work)
    with raw.open("r+b") as file:
        file.seek(446)  # two entries of an MBR; nothing uses their cylinder numbers
        for kind, first_mib, size_mib in ((0xEF, 1, ESP_MIB), (0x83, start_mib, ROOT_MIB)):
            file.write(struct.pack("<B3sB3sII", 0, b"", kind, b"", first_mib * 2048, size_mib * 2048))
        file.seek(510)
        file.write(b"\x55\xaa")
        file.seek(1 << 20)
        file.write(esp.read_bytes())
    return raw
