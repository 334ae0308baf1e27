"""The drill for a node is compared with what the reconcilers do after its power failure."""

from __future__ import annotations

import pytest

from girginosvm.features.drill.queries import DrillOutage
from girginosvm.features.ha.policy_commands import PauseFailover
from girginosvm.features.ha_settings.commands import ChangeHaSettings
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import SECOND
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
