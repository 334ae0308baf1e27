"""``DiskExports`` for disks on LVM, thin LVM and DRBD, in a virtual host whose kernel has them."""

from __future__ import annotations

import json
import sys

import pytest

from girginosvm.core.parsing.units import MIB
from tests.drivers.export_hosts import REPO
from tests.support.lab.kernel_host import DATA_DISKS, KernelHosts
from tests.support.lab.kvm_host import QEMU_CONF

pytestmark = [pytest.mark.lab, pytest.mark.soak]
START_LIBVIRT = """
modprobe --all loop drbd
mkdir -p /run/libvirt /var/log/libvirt
printf '%s' "$1" >/etc/libvirt/qemu.conf
virtlogd --daemon
libvirtd --daemon
"""


def test_block_devices_are_backed_up_while_their_vm_runs_and_while_it_is_off() -> None:
    scenario = ("env", f"PYTHONPATH={REPO}", sys.executable, "-m", "tests.support.export_scenario", DATA_DISKS[0])
    with KernelHosts(1) as hosts:
        hosts.hosts[0].run("sh", "-ec", START_LIBVIRT, "sh", QEMU_CONF)
        seen = json.loads(hosts.hosts[0].run(*scenario, timeout=600).stdout)
    assert seen["checksums"][0] == seen["checksums"][1]
    assert seen["running"] == [[[number * MIB, MIB]] for number in range(3)]
    assert seen["stopped"] == [None] * 3
    assert seen["files"] == [True] * 6
    assert seen["refusals"] == ["replica-in-use", "program-failed"]
    assert not seen["is_intact_after_start"]
