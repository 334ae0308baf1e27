"""Balancing in the walk. Every node believes that it leads, so their plans compete."""

import asyncio

from tests.support.balance_cluster import measure
from tests.support.feature_engine import FACTS

BALANCE_COMMANDS = {
    "SetBalance": (4, lambda c: {"auto": c.chance(0.8), "minutes": 1, "place_by_load": c.chance()}),
    "CancelBalance": (2, lambda c: {}),
}
BALANCE_REPORTS = ("RecordBalancePlan", "StartBalanceMove", "DropBalanceMove", "ReportBusyLevel")
BALANCE_ACTIONS = BALANCE_COMMANDS | {"crowd_node": (40, lambda c: {"node": c.node(), "seconds": c.one(0.1, 0.3, 1)})}
# The steps of a walk are so close that its nodes would always be settling after a migration.
BALANCE_ACTIONS["wait"] = (20, lambda c: {"seconds": 65})


async def crowd_node(run, name, seconds):
    """Let all nodes have measured that one of them is short of processor time, and wait."""
    cluster = run.cluster
    if cluster.witness_is_on and any(node.id == cluster.witness for node in cluster.list("ListNodes")):
        # It has no agent here, and would count as lost without a heartbeat.
        await cluster.report("ReportNode", node=cluster.witness, name="witness", facts=FACTS)
    for node in (node for node in run.cluster.nodes if node.context):
        cores = dict.fromkeys(node.host.running_vms(), 2 if node.name == name else 0.1)
        measure(node.context, cores | {"unmanaged": 6 * (node.name == name)})
        node.controllers.trigger("balance-plan")
    await asyncio.sleep(seconds)


def find_violations(cluster):
    """No walk lasts a day, so no VM moves twice. None leaves snapshots behind."""
    moved, is_balanced = set(), {}
    sql = "SELECT kind, subject_id FROM event WHERE kind GLOB 'vm.*' OR kind GLOB 'balance.*' ORDER BY log_index, n"
    for kind, vm in (row.values() for row in cluster.engine.rows(sql)):
        if kind in ("vm.migration-asked", "vm.failed-over", "balance.move-began"):
            is_balanced[vm] = kind == "balance.move-began"
            if is_balanced[vm] and vm in moved:
                yield f"balancing: {vm} moves a second time"
        elif is_balanced.get(vm) and kind == "vm.migrated":
            moved.add(vm)
        elif is_balanced.get(vm) and kind == "vm.snapshots-elsewhere":
            yield f"balancing: {vm} has left snapshots behind"
