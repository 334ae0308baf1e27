"""A real guest on a real LUN with slow writes survives random failures of three hosts, and no old writer writes again.

Each fault lasts for its block. An old QEMU then reaches the array again before its node learns of the failover, so that
only the fence stops it. A second guest is not protected, and has to continue after each fence of its host.
``FAILURES`` sets the number of failures, and ``SEED`` their choice.
"""

from __future__ import annotations

import contextlib
import os
import random
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager

import pytest

from tests.support.lab.lun_cluster import LunCluster, LunNode, steps_back
from tests.support.lab.namespaces import wait_until
from tests.support.lab.shared_pool_cluster import SharedVm

pytestmark = [pytest.mark.lab, pytest.mark.soak]

FAILURES = int(os.environ.get("FAILURES", "20"))
SEED = int(os.environ.get("SEED", "1"))
WRITE_MS = 30  # each write
LAST_WRITE_MS = (0, 4000, 8000)  # the one during which the host fails

Fault = Callable[[SharedVm, LunNode], AbstractContextManager[None]]


@contextlib.contextmanager
def power_failure(vm: SharedVm, node: LunNode) -> Iterator[None]:
    """The host boots with a database in which it still has the VM."""
    node.power_off()
    yield
    node.power_on()


@contextlib.contextmanager
def management_network(vm: SharedVm, node: LunNode) -> Iterator[None]:
    """The old guest keeps writing until the moment of the fence."""
    vm.cluster.switch.partition(node.host.name)
    yield
    vm.wait_until_refused(node.host.name)
    vm.cluster.switch.restore_links()


@contextlib.contextmanager
def isolation(vm: SharedVm, node: LunNode) -> Iterator[None]:
    """A write of the old guest waits in the queue of multipath, until the paths return."""
    node.kernel.cut_paths()
    with management_network(vm, node):
        yield
        node.kernel.wait_for_paths(0)
        node.kernel.restore_paths()


@contextlib.contextmanager
def hanging_host(vm: SharedVm, node: LunNode) -> Iterator[None]:
    """Its kernel and its guests wake up first, and girginosvm last."""
    node.suspend()
    with management_network(vm, node), node.suspended_guests():
        node.kernel.freeze()
        yield
        node.kernel.thaw()
    node.resume()


@contextlib.contextmanager
def hanging_programs(vm: SharedVm, node: LunNode) -> Iterator[None]:
    """QEMU and girginosvm stand still, while the host's kernel answers the other nodes and the array."""
    node.suspend()
    with node.suspended_guests():
        yield
    vm.wait_until_refused(node.host.name)
    node.resume()


@contextlib.contextmanager
def all_paths(vm: SharedVm, node: LunNode) -> Iterator[None]:
    """The node works and knows of the failover, but its guest's last write cannot be taken back."""
    node.kernel.cut_paths()
    yield
    node.kernel.restore_paths()


FAULTS: tuple[Fault, ...] = (power_failure, management_network, isolation, hanging_host, hanging_programs, all_paths)
WEIGHTS = (3, 3, 3, 3, 1, 1)  # the cluster needs 20 s and 30 s to decide on the last two


def fail_over(vm: SharedVm, cluster: LunCluster, fault: Fault, last_record: int) -> int:
    """Let the VM's host fail and return. Returns the last record that its guest has written."""
    old, standby = cluster.failed, vm.cluster.api.call("GET", f"/v1/vms/{vm.id}/ha/explanation")["facts"]["standby"]
    with vm.follow_counts(old) as old_counts:
        with fault(vm, cluster.nodes[old]):
            assert vm.wait_for_failover(old)["standby"] == standby
            vm.wait_for_write(standby)
        wait_until(lambda: vm.id not in guests_of(cluster, old), 120, "the end of the old guest")
        wait_until(lambda: len(cluster.array.keys()) == 3, 120, f"the admission of {old}")
        cluster.nodes[old].kernel.wait_for_paths(2)
        vm.forget_failover()
        before, after = old_counts(), vm.wait_for_write(standby)
    # The guest reads its last record before each write, so a write of another QEMU would break the sequence.
    assert [before, after] == [list(range(each[0], each[-1] + 1)) for each in (before, after)]
    assert before[0] > last_record
    assert after[0] - before[-1] in (1, 2)  # one record may have been written, and not shown
    assert [name for name in cluster.nodes if vm.id in guests_of(cluster, name)] == [standby]
    return before[-1]


def guests_of(cluster: LunCluster, name: str) -> set[str]:
    """The IDs of the VMs that have a QEMU on a host, without warm standbys."""
    host = cluster.hosts[name]
    pids, command_lines = host.qemu_pids(), host.command_lines()
    return {line[line.index("-uuid") + 1] for pid in pids if "-uuid" in (line := command_lines.get(pid, []))}


def wait_for_record(cluster: LunCluster, offset: int) -> None:
    before = cluster.array.read(offset, 4)
    wait_until(lambda: cluster.array.read(offset, 4) != before, 120, "a record of the guest without protection")


def test_guest_keeps_every_record_through_random_failures_of_three_hosts() -> None:
    choice = random.Random(SEED)
    faults = [*choice.sample(FAULTS, len(FAULTS)), *choice.choices(FAULTS, WEIGHTS, k=FAILURES)][:FAILURES]
    with LunCluster() as cluster:
        vm, last_record, failures = SharedVm(cluster), 0, dict.fromkeys(cluster.nodes, 0)
        other = cluster.run("/v1/vms", name="other", image="counter", memory_mb=64, node="h2", pool=cluster.pool)["vm"]
        offset, other_offset = cluster.record_offset(vm.id), cluster.record_offset(other)
        cluster.array.delay_writes(WRITE_MS)
        with steps_back(cluster.array, offset) as overwritten, steps_back(cluster.array, other_offset) as others:
            for number, fault in enumerate(faults, 1):
                began, (node, standby) = time.monotonic(), vm.wait_until_protected()
                if (wanted := min(cluster.other_nodes(node), key=failures.get)) != standby:
                    cluster.run(f"/v1/vms/{vm.id}/replicas", target=wanted)
                    vm.wait_until_protected()
                cluster.failed = node
                if last_write_ms := choice.choice(LAST_WRITE_MS):
                    cluster.array.hold_next_write(offset, last_write_ms)
                print(f"{number}: {fault.__name__} of {node}, last write {last_write_ms} ms", end=": ", flush=True)
                last_record = fail_over(vm, cluster, fault, last_record)
                wait_for_record(cluster, other_offset)
                assert (overwritten, others) == ([], [])
                failures[node] += 1
                print(f"after record {last_record}, {time.monotonic() - began:.0f} s", flush=True)
        assert min(failures.values()) > 0
        assert cluster.api.call("GET", "/v1/ha/summary")["failovers"] == FAILURES
