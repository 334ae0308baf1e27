"""Placement rules hold in each way in which a VM gets to a node. There are three nodes, and "web" runs on h1."""

import pytest

from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up
from tests.simulation.walk.test_shared_pools import failed


def on_three_nodes(sequence):
    def test():
        run_sequence(sequence, node_count=3)

    return test


async def create(run, name, **fields):
    await step(run, "CreateVm", **{"name": name, "image": "linux", "memory_mb": 256, "disk_gb": 2} | fields)


async def pair(run, **fields):
    await create(run, "db", **{"node": "h1"} | fields)
    await step(run, "CreatePlacementRule", name="shop", vms=["web", "db"], together=True)


def nodes(run, *names):
    return [run.find_vm(name).node for name in names or ("web", "db")]


def rule(run, name="shop"):
    (found,) = run.cluster.list("ListPlacementRules", filter=f"name={name}")
    return run.cluster.query("ShowPlacementRule", rule=found.id)


def standbys(run):
    return [each.standby for each in rule(run).members]


def outcomes(run, node):
    return {vm.vm: vm for vm in run.cluster.query("DrillOutage", node=run.cluster.node(node).id).outcomes}


@on_three_nodes
async def test_vms_that_belong_together_migrate_alone_or_in_a_batch_and_return_after_maintenance(run):
    await pair(run, start=False)
    await step(run, "MigrateVm", vm="web", target="h2")
    assert nodes(run) == ["h2", "h2"]
    await step(run, "MigrateVms", vms=["db", "web"], target="h1")
    await step(run, "CreatePlacementRule", name="licence", vms=["db"], not_on=["h2"])
    assert await run.do("MigrateVm", vm="web", target="h2") == "rule-forbids"
    for action, node in (("BeginMaintenance", "h3"), ("EndMaintenance", "h1")):
        await step(run, action, node="h1")
        await step(run, "wait", seconds=5)
        assert nodes(run) == [node, node]
    assert (rule(run).state, failed(run)) == ("holds", [])


@on_three_nodes
async def test_failover_keeps_replicated_vms_together(run):
    await pair(run)
    await step(run, "ArmHa")
    await step(run, "PrepareVm", vm="web", target="h3")
    await step(run, "wait", seconds=15)  # for its first lease
    assert rule(run).state == "at-risk"
    assert "breaks the placement rule shop" in outcomes(run, "h1")["web"].detail
    assert await run.do("PrepareVm", vm="db", target="h2") == "rule-forbids"
    await step(run, "PrepareVm", vm="db")
    await step(run, "wait", seconds=15)
    assert [vm.messages for vm in outcomes(run, "h1").values()] == [[], []]
    await step(run, "cause_failover", vm="web")
    assert (nodes(run), rule(run).state) == (["h3", "h3"], "holds")
    await step(run, "FailBack", node="h1")
    await step(run, "wait", seconds=60)
    assert (nodes(run), failed(run)) == (["h1", "h1"], [])


@on_three_nodes
async def test_vms_on_a_shared_pool_get_a_common_standby_node_and_keep_it(run):
    await step(run, "add_shared_pools")
    await step(run, "ArmHa")
    for name in ("a", "b"):
        await create(run, name, node="h1", pool="ceph")
        await step(run, "PrepareVm", vm=name)
    assert await run.do("CreatePlacementRule", name="shop", vms=["a", "b"], together=True) == ""
    assert sorted(standbys(run)) == ["h2", "h3"]
    await step(run, "wait", seconds=10)
    (common,), events = set(standbys(run)), len(run.cluster.list("ListEvents"))
    await step(run, "wait", seconds=130)
    assert (standbys(run), len(run.cluster.list("ListEvents"))) == ([common] * 2, events)
    await step(run, "CreatePlacementRule", name="licence", vms=["a"], not_on=[common])
    await step(run, "wait", seconds=130)
    await step(run, "cause_failover", vm="a")
    assert set(nodes(run, "a", "b")) == {"h2", "h3"} - {common}


@on_three_nodes
async def test_hard_rule_holds_a_failover_back_as_foreseen_and_a_soft_one_gives_way(run):
    await step(run, "ArmHa")
    await step(run, "PrepareVm", vm="web", target="h2")
    assert await run.do("CreatePlacementRule", name="shop", vms=["web"], not_on=["h2"]) == "rule-ends-failover"
    await step(run, "SetNodeTags", node="h3", tags=["old"])
    await step(run, "CreatePlacementRule", name="shop", vms=["web"], not_on=["tag:old"])
    await step(run, "SetNodeTags", node="h2", tags=["old"])
    await step(run, "wait", seconds=15)
    assert (outcomes(run, "h1")["web"].outcome, rule(run).state) == ("stays-off", "at-risk")
    await run.do("cut_power", node="h1", seconds=45)
    assert (nodes(run, "web"), "placement rule shop" in run.cluster.list("ListDecisions")[0].text) == (["h1"], True)
    assert await run.do("ChangePlacementRule", rule="shop", soft=True) == ""
    await run.do("wait", seconds=15)
    assert (nodes(run, "web"), rule(run).state) == (["h2"], "broken")


@on_three_nodes
async def test_clones_and_restores_stay_apart_and_a_restored_vm_has_its_rules_again(run):
    await step(run, "add_destination", name="nas")
    await step(run, "ChangeVm", vm="web", tags=["dns"])
    await step(run, "CreatePlacementRule", name="shop", tags=["dns"], apart=True)
    assert await run.do("CloneVm", vm="web", name="copy", node="h1") == "rule-forbids"
    await step(run, "CloneVm", vm="web", name="copy", node="h2")
    await back_up(run, "web")
    backup = run.cluster.list("ListVmBackups")[0].id
    assert await run.do("RestoreBackup", backup=backup, name="third", node="h2") == "rule-forbids"
    await step(run, "CreatePlacementRule", name="licence", vms=["web"], not_on=["h1"])
    await step(run, "DestroyVm", vm="web", purge=True, force=True)
    assert await run.do("RestoreBackup", backup=backup, node="h1") == "rule-forbids"
    await step(run, "RestoreBackup", backup=backup)
    assert (nodes(run, "web", "copy"), rule(run, "licence").state) == (["h3", "h2"], "holds")


@pytest.mark.soak
@on_three_nodes
async def test_vms_of_a_failed_host_are_recovered_on_one_node(run):
    await step(run, "add_destination", name="nas")
    await pair(run)
    for name in ("web", "db"):
        await back_up(run, name)
    await run.do("cut_power", node="h1", seconds=8)
    assert await run.do("RecoverNode", node="h1", live=False) == ""
    await step(run, "wait", seconds=100)
    assert nodes(run) in (["h2", "h2"], ["h3", "h3"])


@pytest.mark.soak
@on_three_nodes
async def test_switch_drill_takes_the_other_vm_along_and_brings_both_back(run):
    await pair(run)
    await step(run, "ArmHa")
    for name in ("web", "db"):
        await step(run, "PrepareVm", vm=name)
    await step(run, "wait", seconds=15)
    await step(run, "StartDrill", vm="web", depth="switch")
    await step(run, "wait", seconds=60)
    moves = run.cluster.list("ListOperations", filter="kind=vm.migrate")
    assert (nodes(run), len(moves), failed(run)) == (["h1", "h1"], 4, [])


@pytest.mark.soak
@on_three_nodes
async def test_replicated_vms_that_a_failover_has_separated_meet_again_on_their_former_node(run):
    await create(run, "db", node="h1")
    await step(run, "ArmHa")
    for name, target in (("web", "h2"), ("db", "h3")):
        await step(run, "PrepareVm", vm=name, target=target)
    await step(run, "CreatePlacementRule", name="shop", vms=["web", "db"], together=True)
    await step(run, "wait", seconds=15)
    await step(run, "cause_failover", vm="web")
    assert nodes(run) == ["h2", "h3"]
    await step(run, "FailBack", node="h1")
    await step(run, "wait", seconds=60)
    assert nodes(run) == ["h1", "h1"]


@pytest.mark.soak
@on_three_nodes
async def test_vm_that_another_one_would_keep_off_is_not_shown_as_protected_and_gets_another_standby_node(run):
    await step(run, "add_shared_pools")
    await step(run, "ArmHa")
    for name in ("a", "b"):
        await create(run, name, node="h1", pool="ceph")
        await step(run, "PrepareVm", vm=name, target="h2")
    await step(run, "SetPriority", vm="b", priority=10)
    await step(run, "wait", seconds=15)
    assert await run.do("CreatePlacementRule", name="shop", vms=["a", "b"], apart=True) == ""
    assert [each.vm for each in run.cluster.list("ListProtections") if each.state == "protected"] == ["b"]
    await step(run, "wait", seconds=60)
    assert standbys(run) == ["h3", "h2"]
