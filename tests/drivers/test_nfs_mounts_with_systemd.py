"""The agent has a mount namespace of its own and may not mount, so systemd does that for it."""

import pytest

from tests.support.lab.systemd_host import SystemdHost

pytestmark = [pytest.mark.lab, pytest.mark.soak]

# The kernel of this host may have no NFS. The way through systemd is the same for each file system.
SCRIPT = """
import asyncio
from girginosvm.hypervisor.shared_storage.nfs import mount_table, mounting
point = mount_table.MOUNT_POINTS / "nas@1"
point.mkdir(parents=True)
source = "nas:/Ali's(a:b)&/" + chr(36) + "HOME"  # systemd-run would replace a variable in this script
for kind in ("unknown", "tmpfs"):
    print(repr(asyncio.run(mounting.run_on_host("mount", "-t", kind, "--", source, str(point)))))
print("rw" in mount_table.options_of(point) and f" {source} " in open("/proc/self/mountinfo").read())
asyncio.run(mounting.unmount(point))
print(mount_table.mount_points())
"""
LIMITS = ("ProtectSystem=full", "SystemCallFilter=@system-service", "NoNewPrivileges=yes", "ProtectProc=invisible")


def test_confined_service_sees_its_mount_and_the_cause_of_a_failure() -> None:
    with SystemdHost() as host:
        host.run("mount", "--make-rshared", "/")  # systemd does that only outside of containers
        service = ("systemd-run", "--quiet", "--pipe", "--working-directory=/opt/checkout")
        limits = (f"--property={limit}" for limit in LIMITS)
        output = host.run(*service, *limits, "/opt/environment/bin/python", "-c", SCRIPT).stdout
    failure, *others = output.splitlines()
    assert "unknown filesystem type" in failure
    assert others == ["''", "True", "{}"]
