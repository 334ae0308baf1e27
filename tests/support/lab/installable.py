"""What a SystemdHost needs to be an AlmaLinux 10 host for install.sh, and a package that is installed on it.

The program in the package is this checkout, run by the Python of the tests. So nothing has to be compiled. The packages
of AlmaLinux are replaced by an empty one, because this machine has their programs already.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Final, Literal

from tests.support.lab import machine
from tests.support.node_processes import REPO

Kind = Literal["rpm", "deb"]

# The rpm of Debian 12 installs nothing without this option, which later releases do not have.
RPM: Final = ("rpm",) if machine.IN_TARGET_SYSTEM else ("rpm", "--force-debian")
# It runs where the package is built, and on hosts with systemd.
PROGRAM: Final = f"""#!/bin/sh
export PYTHONPATH='{REPO}' PYTHONDONTWRITEBYTECODE=1
python='{sys.executable}'
[ ! -d /opt/checkout/girginosvm ] || PYTHONPATH=/opt/checkout python=/opt/environment/bin/python
exec "$python" -m girginosvm "$@"
"""
DISTRIBUTION_SPEC: Final = """
Name: distribution
Version: 1
Release: 1
Summary: Stands for the packages of AlmaLinux
License: none
BuildArch: noarch
Provides: system-release = 10.0
Provides: system-release(releasever) = 10
{provides}
%description
%files
"""
# There is no SELinux; AlmaLinux has a user qemu, and other services of libvirt; the tests' Python may be below /root.
PREPARE: Final = """
cat >etc/os-release <<'END'
NAME="AlmaLinux"
ID="almalinux"
ID_LIKE="rhel centos fedora"
VERSION_ID="10.0"
PLATFORM_ID="platform:el10"
PRETTY_NAME="AlmaLinux 10.0 (Purple Lion)"
END
for name in semodule restorecon; do ln -sf /bin/true usr/sbin/$name; done
chroot . useradd --system --no-create-home qemu
printf 'user = "qemu"\\ngroup = "qemu"\\n' >etc/libvirt/qemu.conf
mkdir etc/systemd/system/girginosvm{,-raft,-guard}.service.d
printf '[Service]\\nProtectHome=no\\n' >etc/systemd/system/girginosvm-raft.service.d/python.conf
cp etc/systemd/system/girginosvm-{raft,guard}.service.d/python.conf
printf '[Unit]\\nWants=libvirtd.socket\\n' >etc/systemd/system/girginosvm.service.d/libvirt.conf
rm -rf etc/yum.repos.d etc/dnf/repos.d var/lib/rpm var/cache/dnf var/lib/dnf
mkdir var/lib/rpm
"""


def run(*command: str | Path, **environment: str) -> str:
    """Return the output of a program that has to succeed."""
    result = subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def package_tree(
    tree: Path, folder: Path, release: int, source: Path = REPO, *, kind: Kind = "rpm", **environment: str
) -> Path:
    """Package the program in ``tree`` outside of the target system, as ``make rpm`` or ``make deb`` in ``source``."""
    command = machine.on_machine(source / f"packaging/{kind}/build.sh", tree, folder)
    output = run(*command, RELEASE=str(release), COMPRESSION="1", PY=machine.PYTHON, **environment)
    return Path(output.splitlines()[-1])


def build_package(folder: Path, release: int = 1, *, kind: Kind = "rpm") -> Path:
    """Build the package of a program that runs this checkout."""
    tree = folder / f"tree-{release}"
    tree.mkdir(parents=True, exist_ok=True)
    (tree / "girginosvm.bin").write_text(PROGRAM)
    (tree / "girginosvm.bin").chmod(0o755)
    # Without a compiler's environment in the cache, the licences are those of the tests' packages.
    return package_tree(tree, folder / kind, release, kind=kind, XDG_CACHE_HOME=str(folder))


def build_distribution(folder: Path, package: Path) -> Path:
    """Build an empty package that provides everything that ``package`` requires, in a folder of its own."""
    required = run("rpm", "-qp", "--requires", package).splitlines()
    provides = sorted({line for line in required if not line.startswith(("rpmlib(", "config("))})
    folder.mkdir()
    spec = folder / "distribution.spec"
    spec.write_text(DISTRIBUTION_SPEC.format(provides="\n".join(f"Provides: {name}" for name in provides)))
    run("rpmbuild", "-bb", "--quiet", "--define", f"_topdir {folder}", "--define", f"_rpmdir {folder}/rpms", spec)
    (built,) = folder.glob("rpms/noarch/*.rpm")
    return built


def create_key(file: Path) -> Path:
    """Create an SSH key that signs bundles."""
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", file)
    return file


def build_bundle(folder: Path, package: Path, key: Path, dependencies: Path | None = None, source: Path = REPO) -> Path:
    """Build the file that installs ``package``, in its own folder, with the RPMs in ``dependencies``."""
    settings = {"KEY": str(key), "DEPS": str(dependencies or "")}
    return Path(run(source / "packaging/bundle.sh", package, folder, **settings).splitlines()[-1])
