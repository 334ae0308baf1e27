"""The disks of a protected VM change on hosts with DRBD and libvirt."""

from __future__ import annotations

import re

import pytest

from girginosvm.core.parsing.units import GIB
from tests.support.lab.counting_vm import CountingVm
from tests.support.lab.drbd_nodes import DrbdNode
from tests.support.lab.kernel_cluster import KernelCluster

pytestmark = [pytest.mark.lab, pytest.mark.soak]


def sizes_gb(node: DrbdNode) -> list[float]:
    """The sizes of the up-to-date volumes in a node's DRBD."""
    status = node.kernel.run("drbdsetup", "events2", "--now", "--statistics").stdout
    return [int(kib) * 1024 / GIB for kib in re.findall(r"^exists device .* disk:UpToDate.* size:(\d+)", status, re.M)]


def test_vm_fails_over_with_a_larger_and_a_new_disk_and_loses_one_without_a_write() -> None:
    with KernelCluster() as cluster:
        vm = CountingVm(cluster)
        old, standby, path = vm.node, vm.standby, f"/v1/vms/{vm.id}"
        pids = old.qemu_pids()
        cluster.run(f"{path}/disks/resize", size_gb=2)
        cluster.run(f"{path}/disks", size_gb=1)
        vm.wait_until_protected()
        assert (sizes_gb(old), sizes_gb(standby), old.qemu_pids()) == ([2, 1], [2, 1], pids)
        last = vm.wait_for_write(old)[-1]
        old.power_off()
        vm.wait_for_failover(standby)
        assert vm.wait_for_write(standby)[0] > last
        old.boot()
        vm.wait_until_protected()
        cluster.run(f"{path}/stop", force=True)  # this guest releases no device
        last = vm.counts(standby)[-1]
        cluster.run(f"{path}/disks/remove", number=1, purge=True)
        cluster.run(f"{path}/start")
        vm.wait_until_protected()
        assert (sizes_gb(old), sizes_gb(standby)) == ([2], [2])
        assert vm.wait_for_write(standby)[-1] > last
