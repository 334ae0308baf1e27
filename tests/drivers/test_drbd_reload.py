"""The script `drbd-reload` with the real module. The host has no systemd, so `systemctl` only records its calls."""

import pytest

from girginosvm.core.system.package_data import ASSETS
from tests.drivers.drbd_hosts import DRBD_VERSION, attach_commands
from tests.support.lab.kernel_host import DATA_DISKS, KernelHosts

pytestmark = [pytest.mark.host, pytest.mark.soak]

MODULES, WRITER = ("drbd_transport_tcp drbd", "r0") if DRBD_VERSION == 9 else ("drbd", "100")
PREPARE = f"""
printf '#!/bin/sh\\necho $1 >>/run/calls\\n' >/usr/local/bin/systemctl
chmod +x /usr/local/bin/systemctl
modprobe --all {MODULES}
{attach_commands("r0", 100, DATA_DISKS[0])}
drbdsetup primary {WRITER} --force
"""


def test_module_is_loaded_again_unless_a_resource_is_in_use() -> None:
    with KernelHosts(1) as hosts:
        host, script = hosts.hosts[0], ("bash", str(ASSETS / "scripts/drbd-reload.sh"))

        def loads() -> int:
            return host.run("dmesg").stdout.count("drbd: initialized")

        host.run("sh", "-ec", PREPARE)
        refused = host.run(*script, check=False)
        assert (refused.returncode, "in use: r0" in refused.stderr) == (10, True), refused
        host.run("drbdsetup", "secondary", WRITER)
        assert f"would run: rmmod {MODULES}\n" in host.run(*script, "--dry-run").stdout
        assert (loads(), host.run("cat", "/run/calls", check=False).stdout) == (1, "")
        host.run(*script)
        assert (loads(), host.run("cat", "/run/calls").stdout) == (2, "stop\nstart\n")
