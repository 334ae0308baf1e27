"""Rules decide where new and moving VMs go, and those that cannot hold are refused. Each of three nodes has 16 GiB."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.commands import CordonNode, SetFailureDomain, SetNodeTags
from girginosvm.features.monitoring.alert.rules import RULES
from girginosvm.features.monitoring.alert.rules.rule import Situation
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.migration.commands import CancelMigration, MigrateVm
from girginosvm.features.vm.migration.evacuation_status import ShowEvacuation
from girginosvm.features.vm.migration.previews.targets import ListMigrationTargets
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.vm.placement_rule.commands import ChangePlacementRule, CreatePlacementRule, DeletePlacementRule
from girginosvm.features.vm.placement_rule.queries import ListPlacementRules
from tests.support.feature_engine import NODE
from tests.support.node_records import create_cluster, create_vm
from tests.support.replica_records import report_vm, run_vm

APP = ("app",)


@pytest.fixture(autouse=True)
def cluster(engine):
    create_cluster(engine, "n2", "n3")


def add(engine, name="rule", **fields):
    return engine.run(CreatePlacementRule(name=name, **{"tags": None if "vms" in fields else APP} | fields))


def placed(engine, count, **fields):
    return [create_vm(engine, f"vm{n}", **{"tags": APP} | fields)["node"] for n in range(count)]


def pair(engine, **fields):
    return tuple(run_vm(engine, name, node=NODE, tags=APP, **fields) for name in ("web", "db"))


def listed(engine, **fields):
    return [(r.name, r.state, r.selected_vms) for r in ListPlacementRules(**fields).fetch(engine.reader).items]


def moves(engine):
    return [(row["target"], row["cancelled"]) for row in engine.rows("SELECT * FROM vm_migration ORDER BY vm")]


@pytest.mark.parametrize("soft", [False, True])
@pytest.mark.parametrize(
    ("demand", "nodes"),
    [({"together": True}, [NODE] * 3), ({"on": (" N3",)}, ["n3"] * 3), ({"not_on": ("H1", "Tag:OLD")}, ["n3"] * 3)],
)
def test_new_vms_follow_a_rule_and_only_a_soft_one_gives_way(engine, demand, nodes, soft):
    engine.run(SetNodeTags(node="n2", tags=("old",)))
    add(engine, soft=soft, **demand)
    assert placed(engine, 3, tags=("App",)) == nodes
    engine.run(CordonNode(node=nodes[0]))
    if soft:
        create_vm(engine, "last", tags=APP)
        assert listed(engine) == [("rule", "broken", 4)]
    else:
        with pytest.raises(Problem, match="placement rule rule"):
            create_vm(engine, "last", tags=APP)


def test_apart_prefers_another_failure_domain_and_ends_with_the_nodes(engine):
    for node in (NODE, "n2"):
        engine.run(SetFailureDomain(node=node, domain="rack1"))
    add(engine, apart=True)
    assert placed(engine, 3) == [NODE, "n3", "n2"]
    with pytest.raises(Problem, match="has another VM of the placement rule"):
        create_vm(engine, "last", tags=APP)


def test_tag_and_project_narrow_each_other_and_follow_changes_of_the_vm(engine):
    create_vm(engine, "untagged", project="shop")
    add(engine, projects=("shop",), on=("n2",))
    web, _ = pair(engine)
    assert listed(engine) == [("rule", "unused", 0)]
    engine.run(ChangeVm(vm=web, project="shop"))
    assert listed(engine, vm=web) == [("rule", "broken", 1)]
    engine.run(ChangeVm(vm=web, tags=()))
    assert listed(engine, vm=web) == []


def test_plan_selects_new_vms(engine):
    plan = "small"
    engine.run(AddPlan(name=plan, vcpu=1, memory_mb=1024))
    add(engine, tags=None, plans=(plan,), on=("n3",))
    assert (placed(engine, 1, plan=plan), listed(engine)) == (["n3"], [("rule", "holds", 1)])


def test_broken_rule_is_an_alert_until_it_is_disabled(engine):
    def causes():
        return [each.message.text for each in RULES["placement-rule-broken"].find(Situation(engine.reader, 0, ""))]

    pair(engine)
    rule = add(engine, apart=True)["id"]
    assert causes() == ["placement rule rule: these VMs share a node: db, web"]
    engine.run(ChangePlacementRule(rule=rule, enabled=False, name="off"))
    assert (causes(), listed(engine)) == ([], [("off", "disabled", 0)])
    engine.run(DeletePlacementRule(rule=rule))
    assert listed(engine) == []


@pytest.mark.parametrize("has_vms", [False, True])
@pytest.mark.parametrize(
    ("first", "second"),
    [
        ({"together": True}, {"apart": True}),
        ({"apart": True, "soft": True}, {"together": True}),
        ({"on": ("n2",)}, {"not_on": ("n2",)}),
        ({"on": ("n2",)}, {"on": ("n3",)}),
    ],
)
def test_opposite_rules_are_refused_also_before_they_have_vms(engine, first, second, has_vms):
    selection = {"vms": pair(engine)} if has_vms else {}
    add(engine, "first", **first)
    with pytest.raises(Problem, match=r"cannot hold.*first"):
        add(engine, **second | selection)
    assert len(listed(engine)) == 1


def test_contradictions_by_way_of_a_third_vm_or_rule_are_refused(engine):
    (a, b), c = pair(engine), run_vm(engine, "cache", node="n2")
    add(engine, "ab", vms=(a, b), together=True)
    add(engine, "ac", vms=(a, c), apart=True)
    with pytest.raises(Problem, match="ac keeps them apart"):
        add(engine, vms=(b, c), together=True)
    add(engine, "c", vms=(c,), on=("n2",))
    with pytest.raises(Problem, match="need a node each"):
        add(engine, vms=(b,), on=("n2",))
    assert add(engine, vms=(b,), on=("n2", "n3"))["state"] == "broken"


def test_vms_that_fit_on_no_node_together_are_refused_also_by_a_new_tag(engine):
    add(engine, together=True)
    placed(engine, 1, memory_mb=10_240)
    with pytest.raises(Problem, match="need 20 GiB of memory"):
        engine.run(ChangeVm(vm=run_vm(engine, "big", node="n2", memory_mb=10_240), tags=APP))


def test_anti_affinity_group_is_listed_and_contradicts_together(engine):
    placed(engine, 2, anti_affinity="lb")
    assert listed(engine) == [("default/lb", "holds", 2)]
    with pytest.raises(Problem, match="default/lb keeps them apart"):
        add(engine, together=True)


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({}, "exactly one of"),
        ({"apart": True, "on": ("n2",)}, "exactly one of"),
        ({"apart": True, "tags": ()}, "must select its VMs"),
        ({"on": ("n9",)}, "no node has the name or the tag n9"),
        ({"not_on": ("h1", "n2", "n3"), "soft": True}, "allows no node"),
    ],
)
def test_wrong_rule_is_refused_with_the_cause(engine, fields, text):
    with pytest.raises(Problem, match=text):
        add(engine, **fields)


def test_migration_needs_room_for_all_vms_that_belong_together_and_is_cancelled_for_all(engine):
    web, _ = pair(engine, memory_mb=6144)
    add(engine, together=True)
    create_vm(engine, "filler", node="n2", memory_mb=6144)
    targets = ListMigrationTargets(vm=web).fetch(engine.reader).items
    assert [each.word for each in targets if each.code] == ["companion-memory"]
    with pytest.raises(Problem, match="with db, which cannot move: node n2 has too little memory"):
        engine.run(MigrateVm(vm=web, target="n2"))
    assert moves(engine) == []
    engine.run(MigrateVm(vm=web))
    assert (moves(engine), listed(engine)) == ([("n3", 0)] * 2, [("rule", "moving", 2)])
    engine.run(CancelMigration(vm=web))
    assert moves(engine) == [("n3", 1)] * 2


def test_vm_that_is_away_from_the_others_can_move_only_to_them(engine):
    pair(engine)
    cache = run_vm(engine, "cache", node="n2", tags=APP)
    assert add(engine, together=True)["detail"] == "not on the node of the other VMs: cache"
    with pytest.raises(Problem, match="would separate"):
        engine.run(MigrateVm(vm=cache, target="n3"))
    assert engine.run(MigrateVm(vm=cache))["node"] == NODE


def test_preview_of_an_evacuation_foresees_the_rules(engine):
    def codes():
        return sorted(vm.code for vm in ShowEvacuation(node=NODE, preview=True).fetch(engine.reader).items)

    _, db = pair(engine)
    engine.run(CordonNode(node="n3"))
    rule = add(engine, apart=True)["id"]
    assert codes() == ["", "rule-forbids"]
    engine.run(ChangePlacementRule(rule=rule, together=True))
    assert codes() == ["", ""]
    report_vm(engine, db, "paused")
    assert codes() == ["rule-forbids", "vm-paused"]
    report_vm(engine, db, "crashed")
    assert codes() == ["rule-forbids", "vm-off"]


def test_seventeenth_vm_is_not_kept_together_with_the_others(engine):
    rule = add(engine, together=True)["id"]
    placed(engine, 16, memory_mb=128, disk_gb=1)
    with pytest.raises(Problem, match="at most 16"):
        create_vm(engine, "last", tags=APP)
    create_vm(engine, "last")
    with pytest.raises(Problem, match="at most 16"):
        engine.run(ChangePlacementRule(rule=rule, tags=(), projects=("default",)))


def test_vm_does_not_move_on_before_the_other_one_has_arrived(engine):
    web, _ = pair(engine)
    add(engine, together=True)
    engine.run(MigrateVm(vm=web, target="n2"))
    engine.run(ReportTargetReady(vm=web, node="n2", generation=1, port=49152), node="n2")
    engine.run(CompleteMigration(vm=web, node=NODE, generation=1))
    report_vm(engine, web)
    for target in ("", "n3"):
        with pytest.raises(Problem, match="VM db or its disks are being moved"):
            engine.run(MigrateVm(vm=web, target=target))


def test_new_vm_cannot_make_two_rules_contradict_each_other(engine):
    web = run_vm(engine, "web", node=NODE, tags=APP)
    run_vm(engine, "db", node="n2", tags=APP)
    add(engine, together=True)
    far = add(engine, "far", vms=(web,), tags=("dns",), apart=True)["id"]
    with pytest.raises(Problem, match="far would keep the VM apart"):
        create_vm(engine, "both", tags=("app", "dns"))
    engine.run(ChangePlacementRule(rule=far, soft=True))
    create_vm(engine, "both", tags=("app", "dns"))
    assert engine.run(ChangePlacementRule(rule=far, soft=True, name="wish"))["name"] == "wish"


def test_empty_project_beside_a_tag_is_refused():
    with pytest.raises(Problem, match="would not restrict"):
        CreatePlacementRule(name="rule", tags=APP, projects=(), apart=True).validate()
