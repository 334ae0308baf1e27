"""The drill for a node is compared with what the reconcilers do after its power failure."""

from __future__ import annotations

from functools import partial

import pytest

from girginosvm.features.ha.drill.queries import DrillOutage
from girginosvm.features.ha.failover.policy_commands import ArmHa, PauseFailover
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import FIRST, SECOND
from tests.support.node_records import add_node


@pytest.mark.parametrize(
    ("failed", "has_witness", "expected"),
    [
        ("first", True, {"high": "restarts", "low": "stays-off", "paused": "stays-off"}),
        ("second", True, dict.fromkeys(("high", "low", "paused"), "loses-standby")),
        ("first", False, dict.fromkeys(("high", "low", "paused"), "stays-off")),
    ],
)
def test_vms_run_where_the_drill_has_said(failed, has_witness, expected):
    async def scenario(cluster):
        vms = {name: await cluster.create_vm(name, memory_mb=4096) for name in expected}
        cluster.run(ChangeHaSettings(vm=vms["high"], priority=5))
        cluster.run(PauseFailover(vm=vms["paused"]))
        add_node(cluster.engine, SECOND, memory_gb=6)
        cluster.witness_is_on = has_witness
        await cluster.run_for(8)
        node = getattr(cluster, failed)
        drill = DrillOutage(node=node.id).fetch(cluster.engine.reader)
        assert ({vm.vm: vm.outcome for vm in drill.outcomes}, drill.quorum) == (expected, has_witness)
        node.lose_power()
        await cluster.run_for(30)
        for vm in drill.outcomes:
            assert cluster.answering(vm.id) == ([] if vm.outcome == "stays-off" else [cluster.other(node)])
            assert not cluster.is_protected(vm.id) or vm.outcome == "stays-off"

    simulate(scenario)


@pytest.mark.parametrize("dead_after", ["800ms", "off"])
def test_vm_starts_and_gets_its_network_when_the_drill_has_said(dead_after):
    """The times are virtual. The last lease may be older than the failure, and the simulated QEMU starts at once."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.run(ArmHa(dead_after=dead_after))
        await cluster.run_for(30)
        (said,) = DrillOutage(node=FIRST).fetch(cluster.engine.reader).outcomes
        cluster.first.lose_power()
        failed_s = cluster.now_s
        if dead_after != "off":  # this simulator has no probes
            await cluster.run_for(0.75)
            cluster.second.accuse(cluster.first)
        for event, said_ms in (
            (cluster.second.domain, said.starts_after_ms),
            (cluster.answering, said.network_after_ms),
        ):
            await cluster.wait_until(partial(event, vm))
            assert cluster.now_s - failed_s == pytest.approx(said_ms / 1000, abs=1, rel=0.2)

    simulate(scenario)
