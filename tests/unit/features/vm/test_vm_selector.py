"""Lists, placement rules and backup policies select the same VMs for the same options."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import msgspec
import pytest

from girginosvm.core.errors import Conflict, Invalid
from girginosvm.features.backup.policy.queries import ShowBackupPolicy
from girginosvm.features.backup.policy.records import get_policy
from girginosvm.features.backup.policy.selection import selected
from girginosvm.features.shared.selector import has_tag
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.placement_rule.commands import ChangePlacementRule, CreatePlacementRule
from girginosvm.features.vm.placement_rule.queries import ShowPlacementRule
from girginosvm.features.vm.vm.queries import ListVms
from tests.support.feature_engine import NODE, Engine
from tests.support.policy_cluster import PolicyCluster

VMS = {"db": ("default", "db"), "wiki": ("intranet", "Izmir"), "both": ("intranet", "DB"), "other": ("default", "db2")}


def furnished(engine: Engine) -> PolicyCluster:
    engine.furnish()
    cluster = PolicyCluster(engine)
    for name, (project, tag) in VMS.items():
        cluster.create_vm(name, project=project, tags=(tag,))
    return cluster


@pytest.fixture
def cluster() -> Iterator[PolicyCluster]:
    with closing(Engine()) as engine:
        yield furnished(engine)


def listed(cluster: PolicyCluster, **parameters: Any) -> set[str]:
    return {vm.name for vm in ListVms(**parameters).fetch(cluster.engine.reader).items}


def backed_up(cluster: PolicyCluster) -> set[str]:
    among = selected(get_policy(cluster.engine.reader, "nightly").settings.selection)
    return set(cluster.column(f"SELECT name FROM vm WHERE {among.sql}", *among.values))


def ruled(cluster: PolicyCluster) -> set[str]:
    return set(cluster.column("SELECT name FROM placement_member JOIN vm ON vm.id = vm"))


@pytest.mark.parametrize(
    ("options", "expected", "words"),
    [
        ({"tags": ("Db",), "match": "all"}, "db both", "VMs with the tag db"),
        ({"tags": ("db", "izmir"), "match": "all"}, "db both wiki", "VMs with one of the tags db, izmir"),
        (
            {"tags": ("db",), "projects": ("intranet",), "match": "all"},
            "both",
            "VMs with the tag db and in the project intranet",
        ),
        (
            {"tags": ("db",), "projects": ("intranet",), "match": "any"},
            "db both wiki",
            "VMs with the tag db or in the project intranet",
        ),
        (
            {"tags": ("db",), "projects": ("intranet",), "vms": ("other",), "match": "all"},
            "both other",
            "the VM other, and also VMs with the tag db and in the project intranet",
        ),
    ],
)
def test_equal_options_select_equal_vms_in_equal_words(
    cluster: PolicyCluster, options: dict[str, Any], expected: str, words: str
) -> None:
    reader, names = cluster.engine.reader, set(expected.split())
    parameters = {name: value if name == "match" else ",".join(value) for name, value in options.items()}
    if "vms" in options:
        options = options | {"vms": (cluster.value("SELECT id FROM vm WHERE name = 'other'"),)}
    rule = cluster.engine.run(CreatePlacementRule(name="rule", on=(NODE,), **options))["id"]
    cluster.set(**options)
    assert (listed(cluster, **parameters), ruled(cluster), backed_up(cluster)) == (names, names, names)
    for query in (ListVms(**parameters), ShowPlacementRule(rule=rule), ShowBackupPolicy(policy="nightly")):
        answer = query.fetch(reader)
        assert (answer.selection.lower(), answer.selected_vms) == (words.lower(), len(names))


def test_rule_with_any_takes_a_new_vm_and_can_return_to_all(cluster: PolicyCluster) -> None:
    create = CreatePlacementRule(name="rule", on=(NODE,), tags=("db",), projects=("intranet",), match="any")
    rule = cluster.engine.run(create)["id"]
    cluster.create_vm("new", project="intranet")
    cluster.engine.run(ChangePlacementRule(rule=rule, soft=True))
    assert ruled(cluster) == {"db", "both", "wiki", "new"}
    cluster.engine.run(ChangePlacementRule(rule=rule, match="all"))
    assert ruled(cluster) == {"both"}


@pytest.mark.parametrize("tag", ["izmir", "IZMIR", "İZMİR", "\u0131zm\u0131r"])
def test_letter_case_of_a_tag_does_not_matter(cluster: PolicyCluster, tag: str) -> None:
    assert listed(cluster, tags=tag) == listed(cluster, filter=f"tags={tag}") == {"wiki"}
    assert listed(cluster, filter=f"tags!={tag}") == {"db", "both", "other"}
    assert cluster.column(f"SELECT name FROM vm WHERE {has_tag(tag)}") == ["wiki"]


def test_list_selects_by_node_and_pages_through_the_selection(cluster: PolicyCluster) -> None:
    assert (listed(cluster, nodes="h1"), listed(cluster, nodes="h2")) == (set(VMS), set())
    first = ListVms(tags="db", limit=1).fetch(cluster.engine.reader)
    assert {first.items[0].name} | listed(cluster, tags="db", cursor=first.next) == {"db", "both"}
    assert listed(cluster, tags="db", filter="name=db") == {"db"}
    assert listed(cluster, vms="intranet/wiki,nothing") == {"wiki"}
    with pytest.raises(Invalid, match="empty entry"):
        listed(cluster, tags="db,")


def test_policy_without_match_backs_up_what_any_option_selects(cluster: PolicyCluster) -> None:
    cluster.set(tags=("db",), projects=("intranet",), match="all")
    cluster.set(keep_last=2)
    assert backed_up(cluster) == {"both"}
    cluster.engine.run(AddPlan(name="small", vcpu=1, memory_mb=64))
    with pytest.raises(Invalid, match="would leave VMs out"):
        cluster.set(plans=("small",))
    answer = cluster.set(tags=("db",), projects=("intranet",))
    assert (backed_up(cluster), answer["match"]) == ({"db", "both", "wiki"}, "any")


def test_upgrade_keeps_the_vms_of_stored_rules_and_policies() -> None:
    with closing(Engine(level=4)) as engine:
        cluster = furnished(engine)
        rule = engine.run(CreatePlacementRule(name="rule", on=(NODE,), tags=("db",), projects=("intranet",)))
        policy = cluster.set(tags=("DB",), projects=("nothing",))
        assert {"match", "selection"}.isdisjoint([*rule, *policy])
        with pytest.raises(Conflict, match="match"):
            cluster.set(match="all")
        assert (ruled(cluster), backed_up(cluster)) == ({"both"}, {"both"})
        engine.raise_level(5)
        cluster.create_vm("later", tags=("db",))
        cluster.set(keep_last=2)
        assert (ruled(cluster), backed_up(cluster)) == ({"both"}, {"both"})
        shown = msgspec.to_builtins(ShowBackupPolicy(policy="nightly").fetch(engine.reader))
        assert shown["selection"] == "VMs with the tag DB (in this letter case) or in the project nothing"
        cluster.set(tags=("DB",))
        assert backed_up(cluster) == {"db", "both", "later"}
