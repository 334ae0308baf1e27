"""What a new VM gets if its request names no pool, network, firewall or protection, and what its summary says."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Problem
from girginosvm.core.tenants import actor_id
from girginosvm.features.access.customer.project_commands import ChangeProject, RemoveProject
from girginosvm.features.access.quota.commands import SetQuota
from girginosvm.features.access.vm_defaults.commands import SetVmDefaults
from girginosvm.features.access.vm_defaults.records import VmDefaults, stored_defaults
from girginosvm.features.administration.join.returning_settings import ReturnSettings
from girginosvm.features.backup.policy.commands import SetBackupPolicy
from girginosvm.features.backup.policy.records import get_policy
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.backup.vm_restore.queries import PreviewRestore
from girginosvm.features.backup.vm_summary.placement_preview import PreviewPlacement
from girginosvm.features.backup.vm_summary.queries import summary_of
from girginosvm.features.cluster.membership.responses import ImportedPool, NodeInventory
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.network.firewall.enforcement import EnforceGroup
from girginosvm.features.network.firewall.groups import SetGroup
from girginosvm.features.network.firewall.rules import FirewallRule
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.storage.pool.commands import AddPool, RemovePool
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.features.vm.hardware.plan_commands import AddPlan, ChangePlan, RemovePlan
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.commands import CreateVm
from tests.support.confined_users import send
from tests.support.feature_engine import ADMIN, NODE, Engine
from tests.support.member_records import FIRST, SECOND
from tests.support.replica_records import create_members, run_vm
from tests.support.shared_pools import add_shared_pool
from tests.support.team_cluster import TeamCluster


class Cluster(TeamCluster):
    """It also has the pools fast and slow, the locked network public, and the plan small."""

    def __init__(self, *, level: int = 5) -> None:
        super().__init__(level=level)
        self.fast, self.slow = (self.run(AddPool(name=name, path=f"/srv/{name}"))["pool"] for name in ("fast", "slow"))
        public = AddNetwork(name="public", bridge="br-public", vlan=100, cidr="203.0.113.0/24", gateway="203.0.113.1")
        self.public, self.shop = self.run(public)["network"], self.id("project", "shop")
        self.run(AddPlan(name="small", vcpu=1, memory_mb=64))

    def send(self, request: Any, actor: Actor = ADMIN) -> Any:
        return send(self, request, actor)

    def chosen(self, actor: Actor = ADMIN, **fields: Any) -> tuple[str, str, str, bool | None]:
        """Return the pool, network, firewall and protection with which a request would enter the log."""
        request = CreateVm(name="web", image=self.image, **({"project": "shop"} | fields))
        filled = request.with_defaults(self.engine.reader, actor)
        names = self.engine.reader.mapping("SELECT id, name FROM pool UNION ALL SELECT id, name FROM network")
        return names[filled.pool], names[filled.network], filled.firewall, filled.protect


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    cluster = Cluster()
    with contextlib.closing(cluster.engine):
        yield cluster


def test_upgrade_keeps_the_pool_and_the_network_named_default() -> None:
    cluster = Cluster(level=4)
    with contextlib.closing(cluster.engine):
        before = cluster.chosen()
        cluster.engine.raise_level(5)
        assert before == cluster.chosen() == ("default", "default", "auto", None)


def test_request_comes_before_project_before_plan_before_cluster(cluster: Cluster) -> None:
    cluster.run(SetVmDefaults(pool=cluster.fast, network=cluster.public, firewall="web", protection="on"))
    assert cluster.chosen(plan="small") == ("fast", "public", "web", True)
    cluster.run(ChangePlan(plan="small", pool=cluster.slow, firewall="db", protection="off"))
    assert cluster.chosen(plan="small") == ("slow", "public", "db", None)
    cluster.run(ChangeProject(project=cluster.shop, pool=cluster.fast, protection="on"))
    assert cluster.chosen(plan="small") == ("fast", "public", "db", True)
    named = {"pool": cluster.id("pool", "default"), "firewall": "open", "protect": False}
    assert cluster.chosen(plan="small", **named) == ("default", "public", "open", False)


def test_preset_that_was_chosen_for_a_network_comes_before_that_of_the_cluster(cluster: Cluster) -> None:
    inner = cluster.run(AddNetwork(name="inner", bridge="br-in", cidr="10.7.0.0/24", firewall="locked"))["network"]
    cluster.run(SetVmDefaults(firewall="ssh-only"))
    assert [cluster.chosen(network=each)[2] for each in (cluster.public, inner)] == ["ssh-only", "auto"]


def test_removed_objects_leave_no_default_to_their_namesakes(cluster: Cluster) -> None:
    lab = cluster.id("project", "lab")
    cluster.run(SetVmDefaults(pool=cluster.fast, network=cluster.public))
    cluster.run(ChangePlan(plan="small", protection="on"))
    cluster.run(ChangeProject(project=lab, protection="on"))
    for removal in (RemovePool(pool=cluster.fast), RemoveNetwork(network=cluster.public), RemovePlan(plan="small")):
        cluster.run(removal)
    cluster.run(RemoveProject(project=lab))
    for place in (("cluster", ""), ("plan", "small"), ("project", lab)):
        assert stored_defaults(cluster.engine.reader, *place) == VmDefaults()
    with pytest.raises(Problem, match="no default pool") as raised:
        cluster.chosen()
    assert (raised.value.code, "default, slow" in raised.value.hint) == ("pool-missing", True)
    cluster.run(RemovePool(pool=cluster.slow))
    assert cluster.chosen()[:2] == ("default", "default")


def test_pool_that_a_returning_host_replaces_stays_the_default(cluster: Cluster) -> None:
    cluster.run(SetVmDefaults(pool=cluster.fast))
    used = NodeInventory(pools=(ImportedPool(name="fast", path="/mnt/fast"),))
    cluster.run(ReturnSettings(node=NODE, name="h1", used=used))
    assert cluster.run(AddPool(name="fast", path="/mnt/fast"))["pool"] != cluster.fast
    assert cluster.chosen()[0] == "fast"


def test_network_of_a_project_is_the_default_of_no_other(cluster: Cluster) -> None:
    vpc = cluster.run(CreateVpc(name="own", cidr="10.9.0.0/24", project="shop"))["network"]
    for command in (SetVmDefaults(network=vpc), ChangeProject(project=cluster.id("project", "lab"), network=vpc)):
        cluster.expect_refusal("body-invalid", command)
    cluster.run(ChangeProject(project=cluster.shop, network=vpc))
    assert cluster.chosen()[1] == "own"


def test_team_gets_only_what_is_offered(cluster: Cluster) -> None:
    cluster.run(SetSafeguard(safeguard="team-offers", enabled=True))
    cluster.run(ChangeProject(project=cluster.shop, pool=cluster.fast))
    with pytest.raises(Problem, match="no network is offered to project shop"):
        cluster.chosen(cluster.team)
    cluster.run(AddOffers(pools=(cluster.slow,), networks=(cluster.public,)))
    assert cluster.chosen(cluster.team)[:2] == ("slow", "public")
    cluster.run(AddOffers(pools=(cluster.fast,)))
    assert cluster.chosen(cluster.team)[0] == "fast"


def test_team_with_several_projects_is_asked_for_one(cluster: Cluster) -> None:
    team = cluster.add_token("both", shop="operator", lab="operator")
    with pytest.raises(Problem, match="several projects") as raised:
        cluster.send(CreateVm(name="web", image="tiny"), team)
    assert raised.value.hint == "add --project with one of these: lab, shop"


def test_tenant_gets_the_first_offered_pool_unless_its_plan_has_another_offered_one(cluster: Cluster) -> None:
    tenant = Actor("tenant", actor_id(cluster.acme, "ada"), "ada", Role.VIEWER)
    fields = {"project": "acme", "plan": "small", "network": cluster.public}
    cluster.run(SetVmDefaults(pool=cluster.fast))
    assert cluster.chosen(tenant, **fields)[0] == "fast"
    cluster.run(AddOffers(pools=(cluster.slow,)))
    cluster.run(ChangePlan(plan="small", pool=cluster.id("pool", "default")))
    cluster.run(AddOffers(pools=(cluster.fast,)))
    assert cluster.chosen(tenant, **fields)[0] == "slow"
    cluster.run(AddOffers(pools=(cluster.id("pool", "default"),)))
    assert cluster.chosen(tenant, **fields)[0] == "default"


def test_billing_system_cannot_change_the_defaults_of_a_project(cluster: Cluster) -> None:
    change = ChangeProject(project=cluster.id("project", "acme"), firewall="open")
    with pytest.raises(Problem, match="cannot change the defaults"):
        cluster.send(change, Actor("token", "b", "billing", Role.BILLING))


@pytest.mark.parametrize(
    ("fields", "ending"),
    [
        ({}, "not protected, not backed up, accepts no incoming connection."),
        (
            {"firewall": "ssh-only", "protect": True},
            "protected as soon as it has a standby node, not backed up, SSH open.",
        ),
        (
            {"firewall": "open", "plan": "small"},
            "not protected, backed up nightly but only to its own host, all ports open.",
        ),
    ],
)
def test_preview_says_what_the_vm_and_its_restored_copy_get(cluster: Cluster, fields: Any, ending: str) -> None:
    cluster.send(SetBackupPolicy(name="sold", destination="nas", plans=("small",), cron="0 1 * * *", keep_daily=1))
    cluster.run(SetVmDefaults(network=cluster.public))
    preview = cluster.send(PreviewPlacement(image="tiny", **fields)).summary
    vm = cluster.send(CreateVm(name="web", image="tiny", **fields))["vm"]
    assert preview == summary_of(cluster.engine.reader, vm)
    assert preview.says.endswith(f", in pool default, on network public, {ending}")
    cluster.report(vm, "running")
    backup = cluster.back_up(vm)
    cluster.run(SetVmDefaults(pool=cluster.fast, firewall="web", protection="on"))
    foreseen = cluster.send(PreviewRestore(backup=backup, name="copy")).summary
    copy = summary_of(cluster.engine.reader, cluster.send(RestoreBackup(backup=backup, name="copy"))["vm"])
    assert (foreseen, copy.pools, copy.firewall) == (copy, ("default",), preview.firewall)


def test_preview_offers_the_tag_with_which_a_policy_selects_the_vm(cluster: Cluster) -> None:
    cluster.send(SetBackupPolicy(name="weekly", destination="nas", tags=("keep",), cron="0 9 * * 0", keep_daily=1))
    (choice,) = cluster.send(PreviewPlacement(image="tiny")).backup_choices
    assert (choice.policy, choice.schedule, choice.tag) == ("weekly", "weekly", "keep")
    tagged = cluster.send(PreviewPlacement(image="tiny", tags=choice.tag))
    assert (tagged.summary.backup_policies, tagged.backup_choices) == (("weekly",), [])


@pytest.mark.parametrize(("first_level", "level"), [(4, 4), (4, 5), (5, 5)])
def test_old_client_that_sends_default_gets_the_objects_with_that_name(first_level: int, level: int) -> None:
    cluster = Cluster(level=first_level)
    with contextlib.closing(cluster.engine):
        if level > first_level:
            cluster.engine.raise_level(level)
        if level == 5:
            cluster.run(SetVmDefaults(pool=cluster.fast, network=cluster.public))
        named = cluster.send(CreateVm(name="old", image="tiny", pool="default", network="default"))["vm"]
        summary = summary_of(cluster.engine.reader, named)
        assert (summary.pools, summary.networks) == (("default",), ("default",))
        assert cluster.chosen()[:2] == (("fast", "public") if level == 5 else ("default", "default"))


@pytest.mark.parametrize("is_removed_before_upgrade", [True, False])
def test_network_named_default_that_is_created_again_is_the_default_as_before(is_removed_before_upgrade: bool) -> None:
    with contextlib.closing(Engine(level=4)) as engine:
        engine.furnish()
        engine.run(AddNetwork(name="other", bridge="br-other", cidr="10.7.0.0/24"))
        removal = RemoveNetwork(network=engine.reader.value("SELECT id FROM network WHERE name = 'default'"))
        steps = [lambda: engine.run(removal), lambda: engine.raise_level(5)]
        for step in steps if is_removed_before_upgrade else reversed(steps):
            step()
        again = engine.run(AddNetwork(name="default", bridge="br-new", cidr="10.8.0.0/24"))["network"]
        assert Defaults(engine.reader, "default").choose("network").value == again


@pytest.mark.parametrize(
    ("rule", "preset", "ending"),
    [
        (FirewallRule(protocol="tcp", ports="22"), "locked", "open only as far as enforced security groups allow."),
        (FirewallRule(action="drop"), "open", "accepts no incoming connection."),
        (FirewallRule(action="drop", protocol="tcp", ports="25"), "ssh-only", "SSH open."),
    ],
)
def test_summary_counts_enforced_groups(cluster: Cluster, rule: FirewallRule, preset: Any, ending: str) -> None:
    cluster.run(SetGroup(name="provider", rules=(rule,)))
    cluster.run(EnforceGroup(group=cluster.id("security_group", "provider")))
    fields = {"image": "tiny", "project": "acme", "network": "public", "firewall": preset}
    preview = cluster.send(PreviewPlacement(**fields)).summary
    assert preview.says.endswith(ending)
    assert preview == summary_of(cluster.engine.reader, cluster.send(CreateVm(name="web", **fields))["vm"])


@pytest.mark.parametrize("project", ["lab", "acme"])
@pytest.mark.parametrize(("name", "vcpu", "code"), [("web", 1, "name-taken"), ("db", 2, "quota-exceeded")])
def test_preview_with_a_name_is_refused_as_the_creation_is(
    cluster: Cluster, name: str, vcpu: int, code: str, project: str
) -> None:
    cluster.send(CreateVm(name="web", image="tiny", project=project, vcpu=1))
    cluster.send(SetQuota(customer=cluster.acme, vcpu=2) if project == "acme" else SetQuota(project=project, vcpu=2))
    assert cluster.send(PreviewPlacement(name="db", image="tiny", project=project, vcpu=1)).node
    refusals = []
    for kind in (PreviewPlacement, CreateVm):
        with pytest.raises(Problem) as raised:
            cluster.send(kind(name=name, image="tiny", project=project, vcpu=vcpu))
        refusals.append((raised.value.code, raised.value.detail))
    assert refusals == [(code, refusals[1][1])] * 2


def test_vm_that_is_added_to_an_old_policy_changes_nothing_else_of_its_selection() -> None:
    cluster = Cluster(level=4)
    with contextlib.closing(cluster.engine):
        cluster.send(SetBackupPolicy(name="old", destination="nas", tags=("Keep",), cron="0 9 * * 0"))
        cluster.engine.raise_level(5)
        foreseen = cluster.send(PreviewPlacement(image="tiny")).own_disk_summaries["weekly"]
        vms = sorted(cluster.send(CreateVm(name=name, image="tiny"))["vm"] for name in ("a", "b"))
        for vm in vms:
            cluster.send(SetBackupPolicy(name="old", add_vms=(vm,)))
        selector = get_policy(cluster.engine.reader, "old").settings.selection.selector
        assert (selector.vms, selector.tags, selector.has_exact_tags) == (tuple(vms), ("Keep",), True)
        assert summary_of(cluster.engine.reader, vms[0]).says == foreseen.says


def test_summary_of_a_clone_names_the_node_that_it_moves_to(engine: Engine) -> None:
    create_members(engine)
    clone = engine.run(CloneVm(vm=run_vm(engine, "web", node=FIRST), name="copy", node=SECOND))["vm"]
    assert summary_of(engine.reader, clone).node == engine.reader.value("SELECT name FROM node WHERE id = ?", (SECOND,))


@pytest.mark.parametrize("node", ["", FIRST])
def test_vm_in_a_shared_pool_needs_no_copy_even_on_a_chosen_node(engine: Engine, node: str) -> None:
    create_members(engine)
    image, pool = engine.reader.value("SELECT id FROM image"), add_shared_pool(engine)
    says = PreviewPlacement(image=image, pool=pool, node=node, protect=True).fetch(engine.reader).summary.says
    assert ", protected as soon as automatic failover is on, " in says
