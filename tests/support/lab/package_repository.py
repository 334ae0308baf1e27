"""Real RPMs in three generations, a repository for them, and the files of a host that has the first generation.

The packages are small, and have the names of AlmaLinux. Each generation is a minor release, and each kernel is a copy
of the target system's. As ELRepo's does, the DRBD module requires the kernel of its minor release, fits no other one,
and replaces its predecessor. All of this needs the target system.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterable
from pathlib import Path

from girginosvm.core.host.package_types import Package
from tests.support.lab import debian_packages
from tests.support.lab.guest_image import build_cached, run

KERNELS = ("6.1.0-1.el10_0.x86_64", "6.2.0-1.el10_1.x86_64", "6.3.0-1.el10_2.x86_64")
INSTALLED = ("girginosvm", "glibc", "htop", "kernel-core", "kmod-drbd9x", "openssl", "qemu-kvm-core", "tzdata")
# Second builds within a minor release.
CORRECTED_KERNEL = Package("kernel-core", "6.1.0-2.el10_0", is_security=True)
CORRECTED_MODULE = Package("kmod-drbd9x", "1.1-2.el10_1.elrepo")
_UNITS = Path(__file__).parents[3] / "packaging/rpm"
_TAGS = {
    "glibc": "Provides: /bin/sh",
    "kernel-core": "Provides: installonlypkg(kernel)",
    "kernel-ml-core": "Provides: installonlypkg(kernel)",
    "hwloc-libs": "",
    "timezones": "Obsoletes: tzdata",
    "editor": "",
}
# While the file /hold-STEP-NAME exists, rpm stays at that step.
_HOLD = "while [ -e /hold-{step}-{name} ]; do touch /held; sleep 0.1; done"
# It has the effects of AlmaLinux's scripts in /usr/lib/kernel/install.d.
_ADD_KERNEL = """#!/bin/sh -e
cp /boot/vmlinuz-*-amd64 "$2/boot/vmlinuz-$1"
echo initramfs >"$2/boot/initramfs-$1.img"
cat >"$2/boot/loader/entries/lab-$1.conf" <<END
title Linux ($1)
linux /vmlinuz-$1
initrd /initramfs-$1.img \\$tuned_initrd
END
. "$2/etc/sysconfig/kernel"
[ "$UPDATEDEFAULT" != yes ] || "$2/usr/bin/grub2-editenv" "$2/boot/grub2/grubenv" set "saved_entry=lab-$1"
"""
# Debian's GRUB cannot read the entries, so this takes the kernel from the name of the chosen one.
_GRUB_SETTINGS = """load_env
set default="${saved_entry}"
if [ -n "${next_entry}" ]; then
    set default="${next_entry}"
    set next_entry=
    save_env next_entry
fi
regexp --set=kernel '^lab-(.*)$' "${default}"
source /boot/grub2/options.cfg
linux /boot/vmlinuz-${kernel} lab_kernel=${kernel} ${options}
boot
"""
_GRUB_MODULES = ("biosdisk", "ext2", "normal", "configfile", "loadenv", "regexp", "test", "linux", "search", "serial")
_FIND_DISK = "serial\nterminal_output serial\nsearch.file /boot/grub2/grub.cfg root\nset prefix=($root)/boot/grub2\n"
# dnf protects the kernel that uname(2) names. A host without a kernel of its own has that name only in /proc.
_UNAME = """#include <stdio.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>
int uname(struct utsname *names) {
    int result = syscall(SYS_uname, names);
    FILE *file = fopen("/proc/sys/kernel/osrelease", "r");
    if (file) { fscanf(file, "%64s", names->release); fclose(file); }
    return result;
}
"""
_GRUBBY = """#!/bin/sh -e
[ "$1" = --set-default ] && [ -e "$2" ] || exit 1
grub2-editenv /boot/grub2/grubenv set "saved_entry=lab-${2#/boot/vmlinuz-}"
"""
LAUNCHER = '#!/bin/sh\nPYTHONPATH=/opt/checkout exec /opt/venv/bin/python -m girginosvm "$@"\n'
_FILES = {
    "etc/rpm/macros": "%_dbpath /var/lib/rpm\n",
    "etc/dnf/dnf.conf": "[main]\ninstallonly_limit=3\nbest=True\nskip_if_unavailable=True\n",
    "etc/dnf/vars/releasever": "10\n",
    "etc/yum.repos.d/lab.repo": "[lab]\nname=lab\nbaseurl=file:///srv/repository\ngpgcheck=0\n",
    "etc/sysconfig/kernel": "UPDATEDEFAULT=yes\nDEFAULTKERNEL=kernel-core\n",
    "boot/grub2/grub.cfg": _GRUB_SETTINGS,
    "usr/bin/add-kernel": _ADD_KERNEL,
    "usr/local/bin/dnf": '#!/bin/sh\nLD_PRELOAD=/usr/local/lib/uname.so exec /usr/bin/dnf "$@"\n',
    "usr/local/bin/grubby": _GRUBBY,
    "usr/bin/girginosvm": LAUNCHER,
    "usr/lib/os-release": 'ID="almalinux"\nVERSION_ID="10.0"\nPRETTY_NAME="AlmaLinux 10.0"\n',
}
_ADVISORY = """<update type="security" status="final"><id>LAB-{0.full_name}</id><severity>Important</severity>
<pkglist><collection>
<package name="{0.name}" epoch="0" version="{1}" release="{2}" arch="x86_64"/></collection></pkglist>
</update>"""


def package(name: str, generation: int = 1, *, is_security: bool = False) -> Package:
    """A package of the generation 0, 1 or 2."""
    versions = {
        "kernel-core": KERNELS[generation].removesuffix(".x86_64"),
        "kernel-ml-core": f"6.17.{generation}-1.el10.elrepo",
        "kmod-drbd9x": f"1.{generation}-1.el10_{generation}.elrepo",
        "qemu-kvm-core": f"7.{2 + generation}.0-1",
    }
    return Package(name, versions.get(name, f"1.{generation}-1"), is_security=is_security)


def kernel_of(each: Package) -> str:
    """The kernel that a package brings."""
    return f"{each.version}.{each.arch}"


def requirements(each: Package) -> dict[str, str]:
    """The least version of each package that one requires. A newer htop needs a library that no host has."""
    if each.name == "kmod-drbd9x":
        return {"kernel-core": _kernels_for(each)[0].removesuffix(".x86_64")}
    return {"hwloc-libs": each.version} if each.name == "htop" and each.version != "1.0-1" else {}


def write_system(root: Path) -> None:
    """Write the files that lie over the target system, with all RPMs in ``srv/rpms``, and our units for packages."""
    root.mkdir(parents=True, exist_ok=True)
    run("tar", "-xf", build_cached("package-system.tar", (Path(__file__),), _build_system), cwd=root)
    write_units(root)


def write_units(root: Path) -> None:
    """Write our units for packages, and enable their socket."""
    wanted = root / "etc/systemd/system/sockets.target.wants"
    wanted.mkdir(parents=True, exist_ok=True)
    for unit in _UNITS.glob("girginosvm-packages*"):
        shutil.copy(unit, wanted.parent)
    (wanted / "girginosvm-packages.socket").symlink_to("../girginosvm-packages.socket")


def write_repository(root: Path, packages: Iterable[Package]) -> None:
    """Let the repository of a system have exactly these packages."""
    folder, advisories = root / "srv/repository", ""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    for each in packages:
        shutil.copy(root / f"srv/rpms/x86_64/{each.full_name}.rpm", folder)
        advisories += _ADVISORY.format(each, *each.version.split("-")) if each.is_security else ""
    (folder / "updateinfo.xml").write_text(f"<updates>{advisories}</updates>")
    run("createrepo_c", ".", cwd=folder)
    run("modifyrepo_c", "updateinfo.xml", "repodata", cwd=folder)


def _build_system(work: Path) -> Path:
    root = work / "root"
    for name in ("boot/loader/entries", "var/lib/girginosvm/packages"):
        (root / name).mkdir(parents=True)
    for name, text in _FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
        (root / name).chmod(0o755 if text.startswith("#!") else 0o644)
    _add_grub(work, root)
    (work / "uname.c").write_text(_UNAME)
    (root / "usr/local/lib").mkdir()
    run("gcc", "-shared", "-fPIC", "-o", root / "usr/local/lib/uname.so", "uname.c", cwd=work)
    macros = (f"_topdir {work}", f"_rpmdir {root}/srv/rpms", "__os_install_post %{nil}", "_build_id_links none")
    for packages in (*map(_generation, range(len(KERNELS))), (CORRECTED_KERNEL, CORRECTED_MODULE)):
        (work / "lab.spec").write_text(_specification(packages))
        run("rpmbuild", "-bb", "--nodeps", *(f"--define={macro}" for macro in macros), "lab.spec", cwd=work)
    first = (root / f"srv/rpms/x86_64/{package(name, 0).full_name}.rpm" for name in INSTALLED)
    run("rpm", "--root", root, "--dbpath", "/var/lib/rpm", "--install", "--noscripts", *first, cwd=work)
    run(root / "usr/bin/add-kernel", KERNELS[0], root, cwd=work)
    (work / "lib").symlink_to(root / "usr/lib")
    (work / "usr").symlink_to(root / "usr")
    for kernel in _kernels_for(package("kmod-drbd9x", 0)):
        run("depmod", "--basedir", work, kernel, cwd=work)
    run("tar", "-cf", work / "system.tar", ".", cwd=root)
    return work / "system.tar"


def _add_grub(work: Path, root: Path) -> None:
    debian_packages.unpack(work, debian_packages.DEBIAN_13, ("grub-common", "grub-pc-bin"))
    shutil.copy(work / "grub-common/usr/bin/grub-editenv", root / "usr/bin/grub2-editenv")
    (work / "early.cfg").write_text(_FIND_DISK)
    options = ("--directory=grub-pc-bin/usr/lib/grub/i386-pc", "--format=i386-pc", "--prefix=/", "--config=early.cfg")
    run(
        work / "grub-common/usr/bin/grub-mkimage",
        *options,
        "-o",
        root / "boot/grub2/core.img",
        *_GRUB_MODULES,
        cwd=work,
    )


def _generation(generation: int) -> list[Package]:
    return [package(name, generation) for name in sorted({*INSTALLED, *_TAGS})]


def _kernels_for(module: Package) -> list[str]:
    kernels = (*KERNELS, kernel_of(CORRECTED_KERNEL))
    return [kernel for kernel in kernels if f".{kernel.split('.')[-2]}." in module.version]


def _contents(each: Package) -> tuple[list[str], str, dict[str, str]]:
    """Return the files of a package, the command that makes each of them, and its scripts by their steps."""
    if each.name.startswith("kernel"):
        kernel = kernel_of(each)
        remove = f"rm -f /boot/initramfs-{kernel}.img /boot/loader/entries/lab-{kernel}.conf"
        scripts = {"posttrans": f"add-kernel {kernel}", "preun": remove}
        return [f"/usr/lib/modules/{kernel}/config"], "echo settings >", scripts
    if each.name == "kmod-drbd9x":
        (module,) = Path("/usr/lib/modules").glob("*/kernel/drivers/block/drbd/drbd.ko*")
        links = [f"/usr/lib/modules/{kernel}/weak-updates/{module.name}" for kernel in _kernels_for(each)]
        depmod = "for kernel in /usr/lib/modules/*.el10*; do depmod $(basename $kernel) 2>/dev/null; done"
        return links, f"ln -s {module} ", {"posttrans": depmod}
    if each.name == "qemu-kvm-core":
        return ["/usr/libexec/qemu-kvm"], "cp /usr/bin/sleep ", {}
    return [f"/usr/share/lab/{each.name}"], f"echo {each.version.partition('-')[0]} >", {}


def _specification(packages: Iterable[Package]) -> str:
    lines, install = ["Name: lab\nVersion: 1\nRelease: 1\nSummary: lab\nLicense: none\n%description"], ["%install"]
    for each in packages:
        name, (version, release), (paths, creator, scripts) = each.name, each.version.split("-"), _contents(each)
        lines += [f"%package -n {name}", f"Version: {version}", f"Release: {release}", "Summary: lab"]
        lines += ["AutoReqProv: no", _TAGS.get(name, "")]
        lines += [f"Requires: {other} >= {least}" for other, least in requirements(each).items()]
        lines += [f"%description -n {name}", f"%files -n {name}", *paths]
        lines += [f"%ghost /boot/vmlinuz-{kernel_of(each)}"] * name.startswith("kernel")
        for step, script in ({"pre": "echo flush=%%{?_flush_io}", "posttrans": ""} | scripts).items():
            lines += [f"%{step} -e -n {name}", script, _HOLD.format(step=step, name=name)]
        for path in (Path(f"%{{buildroot}}{path}") for path in paths):
            install += [f"mkdir -p {path.parent}", creator + str(path)]
    return "\n".join([*lines, *install, ""])
