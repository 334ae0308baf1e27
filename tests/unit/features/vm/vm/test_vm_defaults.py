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
from girginosvm.features.access.vm_defaults.commands import SetVmDefaults
from girginosvm.features.access.vm_defaults.records import VmDefaults, stored_defaults
from girginosvm.features.administration.join.returning_settings import ReturnSettings
from girginosvm.features.backup.policy.commands import SetBackupPolicy
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.backup.vm_restore.queries import PreviewRestore
from girginosvm.features.backup.vm_summary.placement_preview import PreviewPlacement
from girginosvm.features.backup.vm_summary.queries import summary_of
from girginosvm.features.cluster.membership.responses import ImportedPool, NodeInventory
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.storage.pool.commands import AddPool, RemovePool
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.vm.hardware.plan_commands import AddPlan, ChangePlan, RemovePlan
from girginosvm.features.vm.vm.commands import CreateVm
from tests.support.confined_users import send
from tests.support.feature_engine import ADMIN, NODE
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
        ({"firewall": "open", "plan": "small"}, "not protected, backed up nightly, all ports open."),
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
