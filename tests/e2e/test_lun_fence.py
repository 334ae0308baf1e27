"""The fence at a real array stops the old host of a VM, even if a write of that host is still inside the array."""

from __future__ import annotations

import pytest

from tests.support.lab.lun_cluster import LunCluster, steps_back
from tests.support.lab.namespaces import wait_until
from tests.support.lab.shared_pool_cluster import SharedVm

pytestmark = pytest.mark.lab

SLOW_WRITE_MS = 12_000


def test_old_guest_never_writes_after_a_takeover_although_the_array_holds_its_slow_write() -> None:
    """Fails if a record of the old guest lands after one of the new guest."""
    check_takeover_during_slow_write(has_reserved=False)


@pytest.mark.soak
def test_fence_also_waits_for_the_slow_write_of_the_host_that_has_reserved_the_lun() -> None:
    """Fails if a record of the old guest lands late. LIO removes the key of the reserving host in another way."""
    check_takeover_during_slow_write(has_reserved=True)


def check_takeover_during_slow_write(*, has_reserved: bool) -> None:
    with LunCluster() as cluster:
        array = cluster.array
        holder = array.reserving_initiator()
        old = next(name for name, node in cluster.nodes.items() if (node.kernel.initiator == holder) == has_reserved)
        vm = SharedVm(cluster, node=old)
        standby, offset, keys = vm.wait_until_protected()[1], cluster.record_offset(vm.id), array.keys()
        cluster.failed = old
        with vm.follow_counts(old) as old_counts, steps_back(array, offset) as overwritten:
            array.hold_next_write(offset, SLOW_WRITE_MS)
            cluster.nodes[old].suspend()  # so only the array can stop the old guest
            cluster.switch.partition(old)
            wait_until(lambda: array.keys() < keys, 60, "the removal of the old host's key")
            assert array.holds_write(), "the fence has come after the slow write, so this run would prove nothing"
            vm.wait_for_failover(old)
            vm.wait_for_write(standby)
            wait_until(lambda: not array.holds_write(), 60, "the end of the slow write")
            vm.wait_until_refused(old)

            cluster.nodes[old].resume()
            cluster.switch.restore_links()
            wait_until(lambda: array.keys() == keys, 120, "the admission of the old host")
            wait_until(lambda: not cluster.hosts[old].qemu_pids(), 120, "the end of the old guest")
            before, after = old_counts(), vm.wait_for_write(standby)
    assert overwritten == []
    assert before == list(range(1, before[-1] + 1))
    assert after == list(range(after[0], after[-1] + 1))
    assert after[0] - before[-1] in (1, 2)  # the slow write may have reached the disk, without an answer
