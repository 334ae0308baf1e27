"""The script `drbd-reload` with the real module. The host has no systemd, so `systemctl` only records its calls."""

import pytest

from girginosvm.core.system.package_data import ASSETS
from tests.support.lab.kernel_host import DATA_DISKS, KernelHosts

pytestmark = [pytest.mark.host, pytest.mark.soak]

PREPARE = f"""
printf '#!/bin/sh\\necho $1 >>/run/calls\\n' >/usr/local/bin/systemctl
chmod +x /usr/local/bin/systemctl
modprobe drbd
drbdmeta --force 100 v08 {DATA_DISKS[0]} internal create-md
drbdsetup new-resource r0
drbdsetup new-minor r0 100 0
drbdsetup attach 100 {DATA_DISKS[0]} {DATA_DISKS[0]} internal
drbdsetup primary 100 --force
"""


def test_module_is_loaded_again_unless_a_resource_is_in_use() -> None:
    with KernelHosts(1) as hosts:
        host, script = hosts.hosts[0], ("bash", str(ASSETS / "scripts/drbd-reload.sh"))

        def loads() -> int:
            return host.run("dmesg").stdout.count("drbd: initialized")

        host.run("sh", "-ec", PREPARE)
        refused = host.run(*script, check=False)
        assert (refused.returncode, "in use: r0" in refused.stderr) == (10, True), refused
        host.run("drbdsetup", "secondary", "100")
        assert "would run: rmmod drbd" in host.run(*script, "--dry-run").stdout
        assert (loads(), host.run("cat", "/run/calls", check=False).stdout) == (1, "")
        host.run(*script)
        assert (loads(), host.run("cat", "/run/calls").stdout) == (2, "stop\nstart\n")
