"""Real debs in three generations, a repository with a security suite, and the files of a host that has the first one.

The packages are small and have the names of Debian, but a database of their own. GRUB's scripts and ucf are Debian's.
Only grub-probe is a stand-in, because a host in namespaces has no disk. All of this needs the target system.
"""

from __future__ import annotations

import hashlib
import os
import shutil
from collections.abc import Iterable
from email.utils import formatdate
from pathlib import Path

from girginosvm.core.host.package_types import Package
from tests.support.lab.guest_image import build_cached, run
from tests.support.lab.package_repository import LAUNCHER, write_units

KERNELS = ("6.12.9+deb13-amd64", "6.12.10+deb13-amd64", "6.12.11+deb13-amd64")
META = "linux-image-amd64"
IMAGES = tuple(f"linux-image-{kernel}" for kernel in KERNELS)
INSTALLED = (
    *("girginosvm", "htop", "libc6", "libvirt-daemon", META, IMAGES[0], "openssh-server", "openssl"),
    *("qemu-system-x86", "sudo", "systemd", "tzdata", "ucf"),
)
# The tests that run on both platforms use the names of AlmaLinux.
_NAMES = {"glibc": "libc6", "kernel-core": META, "qemu-kvm-core": "qemu-system-x86", "hwloc-libs": "libhwloc15"}
# A newer systemd cannot be installed beside sudo.
CONFLICTS = {"systemd": "sudo"}
# By package, a configuration file that changes with each version. dpkg has the first, and ucf the second.
SETTINGS = {"openssl": "/etc/lab/openssl.cnf", "openssh-server": "/etc/lab/sshd_config"}
# While the file /hold-STEP-NAME exists, dpkg stays at that step. With /fail-STEP-NAME, the step fails.
_SCRIPT = """#!/bin/sh -e
[ -z "$DPKG_ROOT" ] || exit 0
{work}
while [ -e /hold-{step}-{name} ]; do touch /held; sleep 0.1; done
[ ! -e /fail-{step}-{name} ]
"""
_ASKS = """. /usr/share/debconf/confmodule
db_fset lab/question seen false
db_input critical lab/question || true
db_go
ucf --debconf-ok /usr/share/lab/openssh-server /etc/lab/sshd_config"""
_RESTARTS = """deb-systemd-invoke restart libvirt-guests.service libvirtd.service
invoke-rc.d girginosvm restart
systemctl try-restart girginosvm-raft.service"""
_PROBE = """#!/bin/sh
case "$*" in
*=device*) echo /dev/lab ;;
*=fs_uuid*) echo 0a1b-2c3d ;;
*=fs | *=fs\\ *) echo ext2 ;;
*=abstraction*) cat /boot-abstraction 2>/dev/null || true ;;
esac
"""
_FILES = {
    "etc/apt/sources.list": "".join(
        f"deb [trusted=yes] file:/srv/repository {suite} main\n" for suite in ("trixie", "trixie-security")
    ),
    "etc/default/grub": 'GRUB_DEFAULT=0\nGRUB_TIMEOUT=5\nGRUB_DISTRIBUTOR="Debian"\n',
    "usr/bin/girginosvm": LAUNCHER,
    "usr/sbin/grub-probe": _PROBE,
}
_MODULE = 'const char info[] __attribute__((section(".modinfo"))) = "vermagic={} SMP";\n'
# It runs in the root directory of a new host, which has the files of the target system.
PREPARE = """
rm -r var/lib/dpkg var/lib/apt/{extended_states,lists/*} boot/* usr/sbin/policy-rc.d etc/apt/apt.conf.d/50machine
cp -a ../system/. .
chroot . sh -ec 'update-grub; ucf /usr/share/lab/openssh-server /etc/lab/sshd_config'
"""


def package(name: str, generation: int = 1, *, is_security: bool = False) -> Package:
    """A package of the generation 0, 1 or 2. `linux-image` stands for the package of that generation's kernel."""
    name = IMAGES[generation] if name == "linux-image" else _NAMES.get(name, name)
    version = f"6.12.{9 + generation}-1" if name.startswith("linux-image") else f"1.{generation}-1"
    return Package(name, version, "amd64", is_security=is_security)


def requirements(each: Package) -> dict[str, str]:
    """The least version of each package that one requires. A newer htop needs a library that no host has."""
    if each.name == META:
        return {f"linux-image-{each.version.partition('-')[0]}+deb13-amd64": each.version}
    needed = {"htop": "libhwloc15", "libvirt-daemon": "libc6"}.get(each.name)
    return {needed: each.version} if needed and each.version != "1.0-1" else {}


def with_images(packages: Iterable[Package]) -> list[Package]:
    """The packages, and the kernel that each linux-image-amd64 among them requires."""
    return [
        Package(name, each.version, each.arch, is_security=each.is_security)
        for each in packages
        for name in (each.name, *(requirements(each) if each.name == META else ()))
    ]


def way_back_to(kernel: str) -> str:
    """The manual's command that makes this kernel the default."""
    page = (Path(__file__).parents[3] / "docs/operate/host-upgrades.md").read_text()
    (command,) = (line for line in page.splitlines() if line.startswith("grub-set-default "))
    return command.replace("6.12.43+deb13-amd64", kernel)


def write_system(root: Path) -> None:
    """Write the files that lie over the target system, with all debs in ``srv/debs``, and our units for packages."""
    root.mkdir(parents=True, exist_ok=True)
    run("tar", "-xf", build_cached("deb-system.tar", (Path(__file__),), _build_system), cwd=root)
    write_units(root)


def write_repository(root: Path, packages: Iterable[Package]) -> None:
    """Let the repository of a system have exactly these packages, each in the suite for its kind."""
    folder, packages = root / "srv/repository", list(packages)
    shutil.rmtree(folder, ignore_errors=True)
    for suite, is_security in (("trixie", False), ("trixie-security", True)):
        index, text = folder / f"dists/{suite}/main/binary-amd64/Packages", ""
        index.parent.mkdir(parents=True)
        for each in (each for each in packages if each.is_security == is_security):
            data = Path(shutil.copy(root / f"srv/debs/{each.full_name}.deb", folder)).read_bytes()
            text += f"{_control(each)}Filename: {each.full_name}.deb\nSize: {len(data)}\nSHA256: {_sum(data)}\n\n"
        index.write_text(text)
        (folder / f"dists/{suite}/Release").write_text(
            f"Codename: {suite}\nDate: {formatdate(usegmt=True)}\nArchitectures: amd64\nComponents: main\n"
            f"SHA256:\n {_sum(text.encode())} {len(text)} main/binary-amd64/Packages\n"
        )
        # apt tells by the seconds of its time whether a file has changed, and tests are quicker than that.
        for file in (index, folder / f"dists/{suite}/Release"):
            os.utime(file, (0, int(_sum(text.encode())[:7], 16)))


def build_deb(work: Path, each: Package, files: dict[str, str | bytes], folder: Path) -> None:
    """Build a package with these files into ``folder``. Those that begin with `#!` are programs."""
    _write_files(tree := work / each.full_name, {"DEBIAN/control": _control(each), **files})
    folder.mkdir(parents=True, exist_ok=True)
    run("dpkg-deb", "-Znone", "--build", tree, folder / f"{each.full_name}.deb", cwd=work)


def _sum(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def _control(each: Package) -> str:
    fields = {"Package": each.name, "Version": each.version, "Architecture": each.arch, "Maintainer": "lab"}
    fields["Source"] = "lab"  # by default, apt upgrades all packages of one source together
    fields["Depends"] = ", ".join(f"{name} (>= {least})" for name, least in requirements(each).items())
    fields["Conflicts"] = CONFLICTS.get(each.name, "") if each.version != "1.0-1" else ""
    return "".join(f"{name}: {value}\n" for name, value in fields.items() if value) + "Description: lab\n"


def _write_files(root: Path, files: dict[str, str | bytes]) -> None:
    for name, content in files.items():
        data = content.encode() if isinstance(content, str) else content
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)
        (root / name).chmod(0o755 if data.startswith((b"#!", b"\x7fELF")) else 0o644)


def _contents(work: Path, each: Package) -> dict[str, str | bytes]:
    files: dict[str, str | bytes] = {f"usr/share/lab/{each.name}": f"{each.version}\n"}
    after = {"openssh-server": _ASKS, "libvirt-daemon": _RESTARTS}.get(each.name, "")
    if each.name in IMAGES:
        kernel = each.name.removeprefix("linux-image-")
        (work / "drbd.c").write_text(_MODULE.format(kernel))
        run("gcc", "-c", "drbd.c", cwd=work)
        files[f"usr/lib/modules/{kernel}/kernel/drbd.ko"] = (work / "drbd.o").read_bytes()
        files[f"boot/vmlinuz-{kernel}"] = "kernel"
        after = f"depmod {kernel} 2>/dev/null\necho initramfs >/boot/initrd.img-{kernel}\nupdate-grub"
    elif each.name == "qemu-system-x86":
        files["usr/libexec/qemu-kvm"] = Path("/usr/bin/sleep").read_bytes()
    elif each.name == "openssl":
        files |= {SETTINGS["openssl"][1:]: f"{each.version}\n", "DEBIAN/conffiles": SETTINGS["openssl"] + "\n"}
    elif each.name == "openssh-server":
        files["DEBIAN/templates"] = "Template: lab/question\nType: boolean\nDescription: Continue?\n"
    elif each.name == "ucf":  # the program looks for its questions in dpkg's database
        files["DEBIAN/templates"] = Path("/var/lib/dpkg/info/ucf.templates").read_bytes()
    name = "kernel-core" if each.name in IMAGES else each.name
    files["DEBIAN/preinst"] = _SCRIPT.format(work="", step="pre", name=name)
    files["DEBIAN/postinst"] = _SCRIPT.format(work=after, step="posttrans", name=name)
    return files


def _build_system(work: Path) -> Path:
    root = work / "root"
    for name in ("boot/grub", "var/lib/girginosvm/packages", "var/lib/dpkg"):
        (root / name).mkdir(parents=True)
    _write_files(root, {**_FILES, f"boot/initrd.img-{KERNELS[0]}": "initramfs\n"})
    for generation in range(len(KERNELS)):
        for name in {*INSTALLED, "editor", "libhwloc15", "linux-image"} - {IMAGES[0]}:
            each = package(name, generation)
            build_deb(work, each, _contents(work, each), root / "srv/debs")
    first = (root / f"srv/debs/{package(name, 0).full_name}.deb" for name in INSTALLED)
    run("dpkg", f"--root={root}", f"--log={work}/log", "--force-script-chrootless", "--install", *first, cwd=work)
    (work / "lib").symlink_to(root / "usr/lib")
    (work / "usr").symlink_to(root / "usr")
    run("depmod", "--basedir", work, KERNELS[0], cwd=work)
    run("tar", "-cf", work / "system.tar", ".", cwd=root)
    return work / "system.tar"
