"""apt adds libvirt and the compiled deb to a running Debian 13, as in a first installation.

The host of ``test_new_debian.py`` has libvirt at its boot, and that of ``test_new_debian_offline.py`` has no AppArmor.
"""

from __future__ import annotations

import faulthandler

import pytest

from tests.e2e.test_new_debian import assert_confined, assert_no_denial
from tests.support.lab.ceph_guests import counting_image
from tests.support.lab.new_debian_bundle import compiled_package
from tests.support.lab.new_debian_host import TIMEOUT_S, new_debian_hosts
from tests.support.lab.new_debian_system import new_debian

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]

# A purge leaves the profiles in the kernel.
REMOVE_LIBVIRT = """
systemctl stop libvirtd.socket libvirtd.service
apparmor_parser --remove /etc/apparmor.d/usr.sbin.libvirtd /etc/apparmor.d/usr.lib.libvirt.virt-aa-helper
dpkg --no-triggers --purge "$@"
"""


def test_first_guest_is_confined_without_a_reboot() -> None:
    faulthandler.cancel_dump_traceback_later()  # with empty caches, the system and the program are built first
    package, libvirt = compiled_package(), sorted(new_debian().glob("packages/libvirt-daemon*.deb"))
    with new_debian_hosts() as (host,):
        names = (deb.name.partition("_")[0] for deb in libvirt)
        host.run("sh", "-ec", REMOVE_LIBVIRT, "sh", *names, timeout=TIMEOUT_S)
        assert "libvirtd" not in host.run("cat", "/sys/kernel/security/apparmor/profiles").stdout
        host.run("test", "!", "-e", "/etc/apparmor.d/libvirt/TEMPLATE.qemu")

        host.install_package(package, *libvirt)
        host.upload_image("counter", counting_image())
        host.operate("POST", "/v1/vms", {"name": "web", "image": "counter", "memory_mb": 128})

        assert_confined(host, "web")
        assert_no_denial(host, "web")
