"""Hosts whose processors, disks and network are full keep their protected VM, and it loses no ping.

The load lasts for ten minutes. ``LOAD_MINUTES=60`` repeats it for an hour, and a smaller number shortens it.
"""

from __future__ import annotations

import os
import re
import sys

import pytest

from tests.support.lab import full_load
from tests.support.lab.counting_vm import ADDRESS, CountingVm
from tests.support.lab.kernel_cluster import KernelCluster

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]

LOAD_S = int(os.environ.get("LOAD_MINUTES", "10")) * 60
PART_S = min(LOAD_S, 600)  # a much longer test would count as hanging
PARTS = LOAD_S // PART_S
PINGS_PER_S = 5


@pytest.fixture(scope="module")
def vm():
    with KernelCluster() as cluster:
        created = CountingVm(cluster, linux=True)
        created.node.host.fetch_page(ADDRESS, "/last")
        yield created


def start_load(host, other):
    """Each process has a session of its own, so that the scheduler treats it like a service or a VM."""
    kinds = [("disk", str(host.state / "load")), ("receive", host.address), ("send", other.address)]
    kinds += [("processor",)] * len(os.sched_getaffinity(0))
    return [host.spawn(sys.executable, full_load.__file__, str(PART_S + 5), *kind) for kind in kinds]


@pytest.mark.parametrize("part", range(PARTS))
def test_full_hosts_cause_no_failover_and_no_lost_ping(vm, part):
    vm.wait_until_protected()
    node, standby = vm.node, vm.standby
    pids, count = node.qemu_pids(), PART_S * PINGS_PER_S
    load = [*start_load(node.host, standby.host), *start_load(standby.host, node.host)]
    ping = ("ping", "-i", str(1 / PINGS_PER_S), "-c", str(count), "-w", str(PART_S + 120), ADDRESS)
    summary = node.host.run_outside(*ping, check=False, timeout=PART_S + 180).stdout
    for process in load:
        process.wait()
    answered = {int(number) for number in re.findall(r"bytes from .* icmp_seq=(\d+)", summary)}
    assert sorted(set(range(1, count + 1)) - answered) == []
    assert (vm.node, node.qemu_pids()) == (node, pids)
    assert [row for row in vm.cluster.api.call("GET", "/v1/ha/history")["items"] if row["action"] == "failover"] == []
