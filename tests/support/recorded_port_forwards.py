"""The part of the recorded log about port forwards."""

from __future__ import annotations

from girginosvm.features.network.ipam.port_forward_commands import AddForward, ChangeForward, RemoveForward
from girginosvm.features.vm.vm.commands import DestroyVm
from tests.support.log_recorder import LogRecorder
from tests.support.node_records import create_vm


def record_port_forwards(log: LogRecorder) -> None:
    vm = create_vm(log.engine, "forwarded", network=log.id("network", "default"), memory_mb=64)["vm"]
    forward = log.run(AddForward(vm=vm, port=2222, vm_port=22))["forward"]
    log.expect_refusal("forward-port-taken", AddForward(vm=vm, port=2222))
    log.expect_refusal("forward-unsupported", ChangeForward(forward=forward, nic=1))
    log.run(ChangeForward(forward=forward, protocol="udp"))
    log.run(AddForward(vm=vm, port=2222))
    log.run(RemoveForward(forward=forward))
    ports = log.run(AddForward(vm=vm, port=10000, vm_port=7000, count=10))["forward"]
    log.expect_refusal("forward-port-taken", AddForward(vm=vm, port=10009))
    for count in (1, 20):
        log.run(ChangeForward(forward=ports, count=count))
    log.run(DestroyVm(vm=vm, force=True, purge=True))
    log.report_vm(vm, "gone", observed_generation=2)
