"""A host with systemd, real dnf or apt, a repository on its disk, and our service for packages. It has no network.

It has no kernel of its own. So at each boot a script chooses one as GRUB would, and /proc names that one.
"""

from __future__ import annotations

from girginosvm.core.host.package_types import Package
from girginosvm.hypervisor.packages.driver import HostPackages
from tests.support.lab import deb_repository, package_repository
from tests.support.lab.lab_host import LabHost
from tests.support.lab.namespaces import start_ticks, wait_until
from tests.support.lab.systemd_host import SystemdHost

_BOOT_ID = "/proc/sys/kernel/random/boot_id"
_EVERY_BOOT = """
mkdir -p run/girginosvm ../run
mount --bind ../run run/girginosvm
for shared in srv var/lib/girginosvm/packages; do mount --bind ../system/$shared $shared; done
cat /proc/sys/kernel/random/uuid >../boot-id
mount --bind ../kernel proc/sys/kernel/osrelease
mount --bind ../boot-id proc/sys/kernel/random/boot_id
"""
_CHOOSE_KERNEL = """
eval "$(usr/bin/grub2-editenv boot/grub2/grubenv list)"
usr/bin/grub2-editenv boot/grub2/grubenv unset next_entry
entry=${next_entry:-$saved_entry}
echo "${entry#lab-}" >../kernel
"""
# The saved entry counts only if the menu asks for it. Without a known entry, the first one is booted.
_CHOOSE_DEBIAN_KERNEL = r"""
variable() { usr/bin/grub-editenv boot/grub/grubenv list | sed -n "s/^$1=//p"; }
entry=$(variable next_entry)
usr/bin/grub-editenv boot/grub/grubenv unset next_entry
if [ -z "$entry" ] && grep -qF 'set default="${saved_entry}"' boot/grub/grub.cfg; then entry=$(variable saved_entry); fi
grep -q -e "^submenu .*'${entry%>*}' {" -e "^menuentry .*'$entry' {" boot/grub/grub.cfg || entry=
{ grep -A30 -F "'${entry#*>}' {" boot/grub/grub.cfg || :; cat boot/grub/grub.cfg; } |
    sed -n 's/^\s*linux\s.*vmlinuz-\(\S*\) .*/\1/p' | sed -n 1p >../kernel
"""


class PackageHost(SystemdHost):
    """``driver`` works from outside of the host, except for its ``boot_id``."""

    last_step = _CHOOSE_KERNEL + _EVERY_BOOT
    repository = package_repository
    _first_step = "cp -a ../system/. ."

    def __init__(self, name: str = "h1") -> None:
        super().__init__(name, prepare=self._first_step)
        self._system = self.state / "system"
        self._jobs = self._system / "var/lib/girginosvm/packages"
        self._published: list[Package] = []
        self.driver = HostPackages(self._jobs, self.state / "run")

    def start(self) -> None:
        if not self._system.exists():
            self.repository.write_system(self._system)
            self.publish()
        super().start()

    @property
    def kernel(self) -> str:
        """The kernel of its last boot."""
        return (self.state / "kernel").read_text().strip()

    @property
    def has_shut_down(self) -> bool:
        """Whether systemd has ended."""
        return not start_ticks(self.pid)

    def publish(self, *packages: Package) -> None:
        """Add packages to the host's repository."""
        self._published += packages
        self.repository.write_repository(self._system, self._published)

    def withdraw_all(self) -> None:
        """Empty the host's repository."""
        self._published = []
        self.publish()

    def reset(self) -> None:
        """Cut the power, and boot."""
        self.power_off()
        self.start()

    def finish_reboot(self) -> None:
        """Wait until the host has shut down, and boot it."""
        wait_until(lambda: self.has_shut_down, 60, f"the shutdown of {self.name}")
        self.reset()

    def serve(self, host: LabHost) -> None:
        """Give a host with libvirt the packages and the boot ID of this one, until it goes off."""
        links = {
            "run/girginosvm/packages.sock": self.state / "run/packages.sock",
            "var/lib/girginosvm/packages": self._jobs,
        }
        for name, target in links.items():
            (host.root / name).parent.mkdir(parents=True, exist_ok=True)
            (host.root / name).unlink(missing_ok=True)
            (host.root / name).symlink_to(target)
        host.run("mount", "--bind", str(self.state / "boot-id"), _BOOT_ID)


class AptHost(PackageHost):
    """It has Debian's settings of GRUB, by which the newest kernel is the default."""

    last_step = _CHOOSE_DEBIAN_KERNEL + _EVERY_BOOT
    repository = deb_repository
    _first_step = deb_repository.PREPARE

    def publish(self, *packages: Package) -> None:
        """Add packages to the host's repository, and with linux-image-amd64 its kernel."""
        super().publish(*deb_repository.with_images(packages))
