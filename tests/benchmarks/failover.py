"""The stages of failovers on hosts with DRBD, beside the same promotion and start by hand.

`FAILOVERS=30` is the default; each takes half a minute. Only DRBD runs in emulated hosts."""

from __future__ import annotations

import os
import signal
import time

from tests.benchmarks.result_table import format_range, print_row
from tests.support.lab.counting_vm import CountingVm, stages_s
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.lab_node import LabNode

RUNS_BY_HAND = 10


def measure() -> None:
    with KernelCluster() as cluster:
        vm = CountingVm(cluster)
        runs = [_fail_over(vm) for _ in range(int(os.environ.get("FAILOVERS", "30")))]
        by_hand = [1000 * seconds for seconds in _start_by_hand_s(vm)]
    for name in runs[0]:
        print_row(f"failover: {name}", format_range((1000 * run[name] for run in runs), "ms"), f"{len(runs)} failovers")
    total = format_range((1000 * sum(list(run.values())[-2:]) for run in runs), "ms")
    print_row(
        "from the decision until the VM runs", total, f"drbdadm primary, virsh start: {format_range(by_hand, 'ms')}"
    )


def _fail_over(vm: CountingVm) -> dict[str, float]:
    old, standby, switch = vm.node, vm.standby, vm.cluster.switch
    old.isolate()
    # The old guest waits for its disk in a loop. On real hosts that takes no processor from the new one.
    old.host.run("kill", "-STOP", *old.qemu_pids())
    decision = vm.wait_for_failover(standby)
    old.host.run("kill", "-CONT", *old.qemu_pids())
    if vm.wait_for_write(standby)[0] <= vm.counts(old)[-1]:
        raise RuntimeError("the VM has lost a write")
    switch.restore_links()
    vm.cluster.api.call("POST", f"/v1/vms/{vm.id}/ha/unflap", {})
    vm.wait_until_protected()
    return stages_s(decision)


def _start_by_hand_s(vm: CountingVm) -> list[float]:
    """The same VM on the same host, without girginosvm."""
    host, kernel = vm.node.host, vm.node.kernel
    for pid in LabNode(host).pids("agent", "--root"):
        os.kill(pid, signal.SIGKILL)
    drbdadm = ("drbdadm", "-c", f"/run/girginosvm/drbd/{vm.id}.conf")
    durations_s = []
    for _ in range(RUNS_BY_HAND):
        host.run("virsh", "destroy", vm.id)
        kernel.run(*drbdadm, "secondary", "all")
        began = time.perf_counter()
        kernel.run(*drbdadm, "primary", "all")
        host.run("virsh", "start", vm.id)
        durations_s.append(time.perf_counter() - began)
    return durations_s
