"""A host with systemd that is plain Debian 13, for tests of the deb. It runs in the target system.

What makes the target system behave like AlmaLinux is undone: the host has ``libvirtd`` and ``libvirt-guests``, and no
firewalld, NetworkManager, rpm or dnf. It shares the kernel of this machine, so AppArmor confines nothing, and an empty
package stands for AppArmor's programs. All other packages that the deb requires are the real ones.
"""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

from tests.support.lab import machine
from tests.support.lab.almalinux_host import ProductHost
from tests.support.lab.lab_switch import Switch
from tests.support.lab.namespaces import LabError

PREPARE: Final = """
mkdir -p tmp/apparmor/DEBIAN
printf '%s\\n' 'Package: apparmor' 'Version: 4.1.0-1' 'Architecture: amd64' 'Maintainer: none' \\
    'Description: stands for AppArmor' >tmp/apparmor/DEBIAN/control
chroot . sh -ec '
    dpkg-deb --build /tmp/apparmor
    dpkg --no-triggers --install /tmp/apparmor.deb
    dpkg --purge firewalld network-manager dnf rpm
    dpkg --configure --pending
    patchelf --remove-needed libcurl.so.4 "$(realpath /usr/lib/x86_64-linux-gnu/libvirt.so.0)"'
rm -r tmp/apparmor* etc/sysctl.d/50-redhat.conf usr/sbin/policy-rc.d
# It cannot reach Debian's repositories, so apt does not know them.
: >etc/apt/sources.list
rm -f var/lib/apt/lists/*_*
echo force-unsafe-io >etc/dpkg/dpkg.cfg.d/lab
systemctl --quiet --root=. enable libvirtd.service virtlogd.service libvirt-guests.service remote-fs.target
"""


class DebianHost(ProductHost):
    """A host on which the deb can be installed. ``prepare`` runs after the host has become plain Debian."""

    def __init__(self, name: str = "h1", *, switch: Switch | None = None, prepare: str = "") -> None:
        if not machine.IN_TARGET_SYSTEM:
            raise LabError("a DebianHost needs the target system; run the test with build/target/run.sh")
        super().__init__(name, switch=switch, prepare=PREPARE + prepare)

    def install(self, *packages: Path, **environment: str) -> None:
        """Install, upgrade or downgrade packages with dpkg. A question would fail, since nobody can answer it."""
        for package in packages:
            copy = self.files / "var/tmp" / package.name
            copy.write_bytes(package.read_bytes())
            variables = (f"{name}={value}" for name, value in environment.items())
            self.run("env", *variables, "dpkg", "--install", Path("/var/tmp") / package.name, timeout=300, stdin="")
            copy.unlink()

    def apt(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        """Run apt-get, with nobody to answer a question."""
        return self.run("apt-get", "--yes", *arguments, timeout=300, stdin="")
