"""A real guest on real Ceph survives failures of its host, and no QEMU that returns writes again.

Each fault lasts for its block. An old QEMU then reaches Ceph again before its node learns of the failover, so that only
the fence stops it. ``FAILURES`` sets the number of failures.
"""

from __future__ import annotations

import contextlib
import os
import random
import signal
from collections.abc import Iterable, Iterator

import pytest

from tests.support.lab.ceph_cluster import CephCluster
from tests.support.lab.namespaces import wait_until
from tests.support.lab.shared_pool_cluster import SharedVm

pytestmark = [pytest.mark.lab, pytest.mark.soak]

FAILURES = int(os.environ.get("FAILURES", "20"))


def send_signal(pids: Iterable[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


@contextlib.contextmanager
def power_failure(vm: SharedVm, node: str) -> Iterator[None]:
    """The host boots with a database in which it still has the VM."""
    vm.cluster.hosts[node].power_off()
    yield
    vm.cluster.hosts[node].start()
    vm.cluster.nodes[node].start()


@contextlib.contextmanager
def isolation_from_nodes(vm: SharedVm, node: str) -> Iterator[None]:
    """The old guest keeps writing until the moment of the fence."""
    vm.cluster.switch.partition(node)
    yield
    vm.wait_until_refused(node)
    vm.cluster.switch.restore_links()


@contextlib.contextmanager
def isolation_from_all(vm: SharedVm, node: str) -> Iterator[None]:
    switch = vm.cluster.switch
    switch.take_link_down(node)
    with isolation_from_nodes(vm, node):
        yield
        switch.bring_link_up(node)


@contextlib.contextmanager
def stopped_qemu(vm: SharedVm, node: str) -> Iterator[None]:
    """QEMU and girginosvm stand still, while the host's kernel keeps their connections open."""
    qemu, ours = vm.cluster.hosts[node].qemu_pids(), vm.cluster.nodes[node].pids("-m", "girginosvm")
    send_signal((*qemu, *ours), signal.SIGSTOP)
    try:
        yield
        send_signal(qemu, signal.SIGCONT)
        vm.wait_until_refused(node)
    finally:
        vm.cluster.nodes[node].resume()


def fail_over(vm: SharedVm, fault, last_record: int) -> int:
    """Let the VM's host fail and return. Returns the last record that its guest has written."""
    cluster, (old, standby) = vm.cluster, vm.wait_until_protected()
    cluster.failed = old
    with vm.follow_counts(old) as old_counts:
        with fault(vm, old):
            assert vm.wait_for_failover(old)["standby"] == standby
            vm.wait_for_write(standby)
        wait_until(lambda: not cluster.hosts[old].qemu_pids(), 120, "the end of the old guest")
        vm.forget_failover()
        before, after = old_counts(), vm.wait_for_write(standby)
    # The guest reads its last record before each write, so a write of another QEMU would break the sequence.
    assert [before, after] == [list(range(each[0], each[-1] + 1)) for each in (before, after)]
    assert before[0] > last_record
    assert after[0] - before[-1] in (1, 2)  # one record may have been written, and not shown
    assert [name for name, pids in cluster.qemu_pids().items() if pids] == [standby]
    return before[-1]


def test_guest_keeps_every_record_through_random_failures_of_its_host() -> None:
    choice, kinds = random.Random(1), [power_failure, isolation_from_nodes, isolation_from_all, stopped_qemu]
    faults = [*choice.sample(kinds, len(kinds)), *choice.choices(kinds, k=FAILURES - len(kinds))]
    with CephCluster() as cluster:
        vm, last_record, failures = SharedVm(cluster), 0, dict.fromkeys(cluster.nodes, 0)
        for number, fault in enumerate(faults, 1):
            node, standby = vm.wait_until_protected()
            if (wanted := min(cluster.other_nodes(node), key=failures.get)) != standby:
                cluster.run(f"/v1/vms/{vm.id}/replicas", target=wanted)
            last_record = fail_over(vm, fault, last_record)
            failures[node] += 1
            print(f"{number}: {fault.__name__} of {node} after record {last_record}", flush=True)
        assert min(failures.values()) > 0
        assert cluster.api.call("GET", "/v1/ha/summary")["failovers"] == FAILURES
