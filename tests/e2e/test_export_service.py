"""The export of disks works with the restrictions of the agent's unit."""

from __future__ import annotations

import pytest

from tests.support.lab.systemd_host import SystemdHost

pytestmark = [pytest.mark.lab, pytest.mark.soak]

# The agent's unit with another program, and without the units that it needs.
PREPARE = """
sed -E '/^(Wants|After|Type|ExecStart|Restart|WatchdogSec)=/d' opt/checkout/packaging/rpm/girginosvm.service \\
    >etc/systemd/system/export.service
cat >>etc/systemd/system/export.service <<END
[Service]
Type=oneshot
WorkingDirectory=/opt/checkout
ExecStart=/opt/environment/bin/python /srv/export.py
StandardOutput=file:/srv/output
END
printf 'security_driver = "none"\\ncgroup_controllers = []\\nremember_owner = 0\\n' >>etc/libvirt/qemu.conf
"""
PROGRAM = """
import asyncio, pathlib, sys, types
sys.path.insert(0, "")
from tests.drivers.export_hosts import QemuExportHost

async def main():
    root = pathlib.Path("/srv/node")
    root.mkdir()
    node = QemuExportHost(types.SimpleNamespace(root=root, state=pathlib.Path("/srv"), uri="qemu:///system"))
    vm = await node.create_vm("qcow2", "raw")
    await node.back_up(vm, "one")
    await node.write(vm, 1, "a")
    print(await node.back_up(vm, "two", "one"))
    await node.drivers.domains.power_off(vm.id, generation=1)
    print(await node.back_up(vm, "three", "two"), node.leftovers())
    await node.close()

asyncio.run(main())
"""


def test_running_and_stopped_vm_are_exported_in_the_sandbox_of_the_agent() -> None:
    with SystemdHost(prepare=PREPARE) as host:
        (host.files / "srv/export.py").write_text(PROGRAM)
        host.run("systemctl", "start", "virtlogd.socket", "libvirtd.service")
        host.run("systemctl", "start", "export", check=False, timeout=200)
        assert (host.files / "srv/output").read_text() == "[[], [(0, 1048576)]]\n[None, None] []\n"
