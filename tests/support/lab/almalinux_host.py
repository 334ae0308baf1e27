"""A host with systemd on which the RPM is installed and used as on AlmaLinux 10.

In addition to what ``installable`` prepares, libvirt's socket has AlmaLinux's name, and
an RPM ``services`` enables, disables and restarts services as systemd's package does there. As on a new AlmaLinux,
firewalld and NetworkManager run, ``rp_filter`` is strict, and ``libvirt-guests`` is off. The programs are Debian's.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from tests.support.lab import image_mirror, installable
from tests.support.lab.lab_switch import Switch
from tests.support.lab.namespaces import LabError, wait_until
from tests.support.lab.systemd_host import SystemdHost

PREPARE = f"""{installable.PREPARE}
rm -r etc/systemd/system/girginosvm*.service.d
mkdir -p var/lib/rpm etc/systemd/system/sockets.target.wants etc/systemd/system-preset
for unit in libvirtd.socket virtlogd.socket; do
    ln -s "/lib/systemd/system/$unit" etc/systemd/system/sockets.target.wants
done
ln -s /lib/systemd/system/libvirtd.socket etc/systemd/system/virtqemud.socket
echo 'disable *' >etc/systemd/system-preset/99-default.preset
systemctl --quiet --root=. enable firewalld NetworkManager remote-fs.target
# Only the settings of the host's own network: the others are those of this machine.
rm etc/systemd/system/systemd-sysctl.service
mkdir etc/systemd/system/systemd-sysctl.service.d
printf '[Service]\\nExecStart=\\nExecStart=/lib/systemd/systemd-sysctl /etc/sysctl.d/50-redhat.conf\\n' \\
    >etc/systemd/system/systemd-sysctl.service.d/lab.conf
echo 'net.ipv4.conf.*.rp_filter = 1' >etc/sysctl.d/50-redhat.conf
"""
# The switch has set the cards up already. NetworkManager does that again, from profiles as an administrator makes them.
NETWORK = """
printf '[main]\\nno-auto-default=*\\n[device]\\nmatch-device=mgmt0,vsw0,br-vsw\\nkeep-configuration=no\\n' \\
    >etc/NetworkManager/conf.d/lab.conf
profile() (
    umask 077
    nmcli --offline connection add con-name "$1" ifname "$@" | grep -v ^Warning \\
        >"etc/NetworkManager/system-connections/$1.nmconnection"
)
profile mgmt0 type ethernet ipv4.method manual ipv4.addresses {address}/24 ipv6.method link-local
profile br-vsw type bridge bridge.stp no ipv4.method disabled ipv6.method disabled
profile vsw0 type ethernet master br-vsw slave-type bridge
"""
SERVICE_HELPER = """\
#!/bin/sh
action=$1
shift
case "$action" in
install-system-units) systemctl --no-reload preset "$@" ;;
remove-system-units) systemctl --no-reload disable --now "$@" ;;
mark-restart-system-units) for unit; do systemctl set-property "$unit" Markers=+needs-restart; done ;;
esac
"""
SERVICES_SPEC = """
Name: services
Version: 1
Release: 1
Summary: Stands for the part of systemd that manages services when packages change
License: none
BuildArch: noarch
%description
%install
install -D -m 755 {helper} %{{buildroot}}/usr/lib/systemd/systemd-update-helper
%files
/usr/lib/systemd/systemd-update-helper
%transfiletriggerin -- /usr/lib/systemd/system
systemctl daemon-reload
systemctl reload-or-restart --marked
%transfiletriggerpostun -- /usr/lib/systemd/system
systemctl daemon-reload
systemctl reload-or-restart --marked
"""


def build_requirements(folder: Path, package: Path) -> tuple[Path, Path]:
    """Build the RPMs that have to be installed before ``package``, in a new folder."""
    distribution = installable.build_distribution(folder, package)
    helper, spec = folder / "helper", folder / "services.spec"
    helper.write_text(SERVICE_HELPER)
    spec.write_text(SERVICES_SPEC.format(helper=helper))
    installable.run(
        "rpmbuild", "-bb", "--quiet", "--define", f"_topdir {folder}", "--define", f"_rpmdir {folder}", spec
    )
    return distribution, folder / "noarch/services-1-1.noarch.rpm"


class ProductHost(SystemdHost):
    """A host of either platform, which is used with ``girginosvm`` once the package is installed."""

    def start_services(self, images: dict[str, Path]) -> None:
        """Do what docs/start/install.md says after the package, with a mirror of these images in a directory on it."""
        key = image_mirror.create_mirror(self.files / "srv/images", images)
        (self.files / "etc/girginosvm/girginosvm.toml").write_text(
            f'address = "{self.address}"\nimage_mirror = "/srv/images"\nimage_trust_key = "/srv/images/{key.name}"\n'
        )
        self.open_firewall()
        self.run("systemctl", "enable", "--now", "girginosvm-raft", "girginosvm", timeout=120)
        wait_until(lambda: self.girginosvm("node", "list"), 60, "the first report of the node")

    def open_firewall(self) -> None:
        """Open the ports of the node, if the host has a firewall."""

    def girginosvm(self, *arguments: str, timeout: float = 120) -> Any:
        """Run a command of the installed program as root, and return its JSON output."""
        output = self.run("girginosvm", *arguments, "-f", "json", timeout=timeout).stdout
        value = json.loads(output) if output.strip() else None
        return value["items"] if isinstance(value, dict) and "items" in value else value

    def wait_for_vm(self, name: str, state: str, seconds: float = 60) -> dict[str, Any]:
        """Wait until the VM has this state, and return it as ``vm list`` shows it."""

        def find() -> dict[str, Any] | None:
            try:
                rows = self.girginosvm("vm", "list")
            except LabError:  # the services are just restarting
                return None
            return next((row for row in rows if (row["name"], row["state"]) == (name, state)), None)

        return wait_until(find, seconds, f"{name} to be {state}")

    def main_process(self, unit: str) -> int:
        """The process of a service, 0 if it does not run. The number is that inside the host."""
        return int(self.run("systemctl", "show", "-P", "MainPID", unit).stdout)

    def qemu_processes(self) -> list[int]:
        """The QEMU processes of VMs, with their numbers inside the host."""
        return [int(pid) for pid in self.run("pgrep", "-f", "guest=", check=False).stdout.split()]


class AlmaLinuxHost(ProductHost):
    """A host on which the RPM can be installed."""

    def __init__(self, name: str = "h1", *, switch: Switch | None = None) -> None:
        network = NETWORK.format(address=switch.address(name)) if switch else ""
        super().__init__(name, switch=switch, prepare=PREPARE + network)

    def install(self, *packages: Path) -> None:
        """Install or upgrade packages."""
        for package in packages:
            copy = self.files / "var/tmp" / package.name
            copy.write_bytes(package.read_bytes())
            self.run(*installable.RPM, "-U", Path("/var/tmp") / package.name, timeout=300)
            copy.unlink()

    def open_firewall(self) -> None:
        self.run("firewall-cmd", "--permanent", "--add-service=girginosvm")
        self.run("firewall-cmd", "--reload")
