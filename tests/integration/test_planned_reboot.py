"""The reboot of a host with a protected VM: real processes on fake hosts."""

from __future__ import annotations

import io
import shutil
from functools import partial

from girginosvm.core.clock import SystemClock
from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.core.logger import Logger
from girginosvm.daemon.shutdown_moves import moving_vms_away
from tests.integration.test_replicas import resource_of
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import create_qcow2
from tests.support.vm_pair import power_of, request_until_accepted, run_vm, wait_for_end


async def test_vm_leaves_the_host_of_the_leader_and_returns_after_its_boot(start_node: StartNode) -> None:
    start = partial(start_node, GIRGINOSVM_HA_VM_LIVE="true")
    nodes = start_voters(start, 3)
    first, second, third = nodes.values()
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    vm = run_vm(nodes)
    wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/replicas", target="n2"))
    third.wait_for(f"/v1/vms/{vm}/ha/explanation", lambda reply: reply["facts"]["protected"])

    record, log = HostShutdown(first.root / "run/girginosvm"), io.StringIO()
    async with moving_vms_away(record, SystemClock(), Logger(log), migration_timeout_s=120):
        assert power_of(second, vm) == "running", log.getvalue()
        record.begin()
    node = third.call("GET", "/v1/nodes/n1?fresh=1")
    assert (node["state"], [cordon["holder"] for cordon in node["cordons"]]) == ("draining", ["shutdown"])
    first.stop()
    shutil.rmtree(first.root / "run/girginosvm")

    first = start("n1", again=True)
    third.wait_for(f"/v1/vms/{vm}", lambda reply: (reply["node"], reply["state"]) == ("n1", "running"))
    assert (third.call("GET", "/v1/nodes/n1")["cordons"], third.call("GET", "/v1/ha/history")["items"]) == ([], [])
    resource_of(vm).path.unlink()
