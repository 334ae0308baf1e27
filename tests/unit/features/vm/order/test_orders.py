"""A VM gets what its plan includes and its order adds, and an order can be repeated, reduced and removed."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.parsing.units import GIB
from girginosvm.features.access.quota.commands import SetCustomerQuota, SetDefaultQuota
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.leases.withdrawal import withdrawn_leases
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.tenants.usage.commands import SetTrafficVolume
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan, RemovePlan
from girginosvm.features.vm.hardware.plan_queries import ListPlans
from girginosvm.features.vm.interface.commands import AddVmAddress, CommitInterfaceChange
from girginosvm.features.vm.order.commands import RemoveOrder, SetOrder
from girginosvm.features.vm.order.plan_commands import SetPlanContents
from girginosvm.features.vm.order.queries import ListOrders, Order, ShowOrder
from girginosvm.features.vm.order.service import Included
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.customer_cluster import CustomerCluster
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_vm
from tests.support.policy_cluster import PolicyCluster
from tests.support.replica_records import create_members, replicate, run_vm
from tests.support.self_service import BILLING
from tests.support.usage_records import billed_now


class Shop(CustomerCluster):
    """The plan "small" has a disk of 2 GiB, and the network five public addresses."""

    def __init__(self) -> None:
        super().__init__(level=4)
        self.run(AddPlan(name="small", vcpu=1, memory_mb=64, disk_gb=2))
        public = AddNetwork(name="public", bridge="br0", cidr="198.18.0.0/29", gateway="198.18.0.1")
        self.network = self.run(public)["network"]

    def sell(self, name: str = "web", **fields: Any) -> str:
        return self.add_vm(name, **({"plan": "small", "network": self.network} | fields))

    def set(self, vm: str, **fields: Any) -> dict[str, Any]:
        answer: dict[str, Any] = self.run(SetOrder(vm=vm, **fields), actor=BILLING)
        self.finish(vm)
        return answer

    def finish(self, vm: str) -> None:
        for task in self.engine.rows("SELECT created_index AS task FROM vm_task WHERE vm = ?", vm):
            self.run(CommitInterfaceChange(vm=vm, node=NODE, **task))
            self.run(ReportTask(vm=vm, node=NODE, result={}, **task))
        self.report(vm, "running")

    def order(self, vm: str) -> Order:
        return ShowOrder(vm=vm).fetch(self.engine.reader)

    def has(self, vm: str) -> tuple[int, int]:
        """Return the number of addresses and the size of the first disk, as they are billed."""
        (use,) = self.engine.rows("SELECT * FROM usage_interval WHERE object = ? ORDER BY until_ms DESC LIMIT 1", vm)
        shown = self.order(vm)
        assert (use["addresses"], use["disk_bytes"]) == (len(shown.addresses), shown.disk_gb * GIB)
        return len(shown.addresses), shown.disk_gb


@pytest.fixture
def shop() -> Iterator[Shop]:
    cluster = Shop()
    with closing(cluster.engine):
        yield cluster


def test_new_vm_gets_its_plan_and_its_order(shop: Shop) -> None:
    shop.run(SetPlanContents(plan="small", snapshots=1, backups=2, addresses=2))
    shop.run(SetTrafficVolume(plan="small", volume_gb=100))
    vm = shop.sell(extra_addresses=1, extra_disk_gb=3, extra_traffic_gb=50, extra_backups=4)
    assert shop.has(vm) == (3, 5)
    assert shop.order(vm).included == Included(
        addresses=3, disk_gb=5, traffic_bytes=150 * GIB, snapshots=1, backups=6, scheduled_backups=False
    )


def test_order_reaches_the_vm_once_however_often_it_is_sent(shop: Shop) -> None:
    vm = shop.sell()
    generation = shop.row(vm)["generation"]
    answers = [shop.set(vm, extra_addresses=2, extra_disk_gb=3) for _ in range(2)]
    assert ([bool(answer["operation"]) for answer in answers], shop.has(vm)) == ([True, False], (3, 5))
    assert shop.row(vm)["generation"] > generation
    assert len(shop.engine.event_texts("vm.order-changed")) == 1
    assert [order.name for order in ListOrders().fetch(shop.engine.reader).items] == ["web"]


def test_reduction_releases_the_newest_addresses_and_leaves_the_disk(shop: Shop) -> None:
    vm = shop.sell(extra_addresses=3, extra_disk_gb=3)
    before = shop.order(vm).addresses
    shop.set(vm, extra_addresses=1, extra_disk_gb=1)
    assert (shop.order(vm).addresses, shop.has(vm)) == (before[:2], (2, 5))
    shop.run(RemoveOrder(vm=vm), actor=BILLING)
    shop.finish(vm)
    assert (shop.has(vm), ListOrders().fetch(shop.engine.reader).items) == ((1, 5), [])


def test_host_stops_using_all_released_addresses_before_they_are_free(shop: Shop) -> None:
    vm = shop.sell(extra_addresses=3)
    shop.run(SetOrder(vm=vm, extra_addresses=1))
    assert list(withdrawn_leases(shop.engine.reader, NODE).values()) == [frozenset(shop.order(vm).addresses[2:])]


def test_space_that_is_ordered_again_is_not_added_twice(shop: Shop) -> None:
    vm = shop.sell(plan="", disk_gb=4)
    for size_gb in (3, 0, 3):
        shop.set(vm, extra_disk_gb=size_gb)
        assert shop.has(vm) == (1, 7)


@pytest.mark.parametrize("extra_gb", [0, 1])
def test_upgrade_gives_the_disk_of_the_new_plan_and_of_the_order(shop: Shop, extra_gb: int) -> None:
    vm = shop.sell(extra_disk_gb=extra_gb)
    shop.run(AddPlan(name="large", vcpu=1, memory_mb=1024, disk_gb=5))
    assert shop.run(ChangeVm(vm=vm, plan="large"), actor=BILLING)["restart_needed"]
    (use,) = billed_now(shop.engine, shop.acme)
    assert (use.plan, use.memory_bytes, use.disk_bytes) == ("large", GIB, (2 + extra_gb) * GIB)
    shop.finish(vm)
    answers = [shop.set(vm, grow_disk=True) for _ in range(2)]
    assert ([bool(answer["operation"]) for answer in answers], shop.has(vm)) == ([True, False], (1, 5 + extra_gb))


def test_answer_has_the_order_and_says_that_traffic_adds_to_no_volume(shop: Shop) -> None:
    vm = shop.sell(extra_backups=2)
    answer = shop.set(vm, extra_traffic_gb=500)
    assert (answer["extra_traffic_gb"], answer["extra_backups"]) == (500, 2)
    assert "has no effect" in answer["warnings"][0]
    assert list(shop.order(vm).warnings) == list(answer["warnings"])
    shop.run(SetTrafficVolume(plan="small", volume_gb=100))
    assert not shop.set(vm, extra_traffic_gb=500)["warnings"]


def test_default_quota_warns_if_no_plan_fits(shop: Shop) -> None:
    assert "memory 32 MiB" in shop.run(SetDefaultQuota(memory_mb=32))["warnings"][0]
    assert not shop.run(SetDefaultQuota(memory_mb=64))["warnings"]
    assert not shop.run(SetDefaultQuota(memory_mb=0))["warnings"]


def test_order_takes_no_address_that_an_operator_has_added(shop: Shop) -> None:
    vm = shop.sell()
    shop.run(AddVmAddress(vm=vm))
    shop.finish(vm)
    shop.set(vm, extra_addresses=0, extra_backups=1)
    assert shop.has(vm) == (2, 2)


def test_fewer_addresses_with_more_space_ask_for_a_repetition(shop: Shop) -> None:
    vm = shop.sell(extra_addresses=1)
    steps = [(shop.set(vm, extra_addresses=0, extra_disk_gb=1)["repeat"], shop.has(vm)) for _ in range(2)]
    assert steps == [(True, (1, 2)), (False, (1, 3))]


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"extra_addresses": 5}, "addresses-exhausted"),
        ({"extra_addresses": 1, "extra_disk_gb": 60_000}, "pool-full"),
        ({"extra_disk_gb": 65_536}, "body-invalid"),
        ({"extra_disk_gb": 9}, "quota-exceeded"),
    ],
)
def test_order_that_cannot_be_delivered_changes_nothing(shop: Shop, fields: dict[str, int], code: str) -> None:
    vm = shop.sell()
    shop.run(SetCustomerQuota(customer=shop.acme, disk_gb=10))
    before = shop.order(vm)
    shop.expect_refusal(code, SetOrder(vm=vm, extra_backups=1, **fields))
    assert shop.order(vm) == before


def test_vm_in_a_vpc_gets_no_addresses(shop: Shop) -> None:
    shop.run(SetPlanContents(plan="small", addresses=2))
    vpc = shop.run(CreateVpc(name="inner", cidr="10.9.0.0/24", project="acme"))["network"]
    vm = shop.sell(network=vpc)
    assert shop.has(vm) == (0, 2)
    shop.expect_refusal("addresses-exhausted", SetOrder(vm=vm, extra_addresses=1))


def test_billing_system_has_no_say_in_the_vms_of_the_provider(shop: Shop) -> None:
    with pytest.raises(Problem, match="only the VMs of customers"):
        shop.set(shop.sell(project="default"), extra_backups=1)


def test_new_plan_and_clone_get_the_addresses_of_the_plan_and_only_the_vm_keeps_its_order(shop: Shop) -> None:
    vm = shop.sell(extra_addresses=1)
    shop.run(AddPlan(name="double", vcpu=1, memory_mb=64))
    shop.run(SetPlanContents(plan="double", addresses=2))
    shop.run(ChangeVm(vm=vm, plan="double"))
    shop.finish(vm)
    clone = shop.run(CloneVm(vm=vm, name="copy"))["vm"]
    assert [(len(shop.order(each).addresses), shop.order(each).extra_addresses) for each in (vm, clone)] == [
        (3, 1),
        (2, 0),
    ]


def test_replicated_vm_gets_its_addresses_and_space_on_both_nodes(engine: Engine) -> None:
    create_members(engine)
    vm = run_vm(engine, "web", disk_gb=2)
    replicate(engine, vm)
    engine.run(SetOrder(vm=vm, extra_addresses=1, extra_disk_gb=1))
    assert [row["booked_bytes"] for row in engine.rows("SELECT booked_bytes FROM disk_change")] == [GIB, GIB]
    assert len(ShowOrder(vm=vm).fetch(engine.reader).addresses) == 2


def test_plan_states_its_contents_until_it_is_deleted(shop: Shop) -> None:
    def listed() -> tuple[int | None, int | None]:
        (plan,) = ListPlans(filter="name=small").fetch(shop.engine.reader).items
        return plan.snapshots, plan.backups

    shop.run(SetPlanContents(plan="small", snapshots=0, backups=2))
    shop.run(SetPlanContents(plan="small", default=("backups",)))
    assert listed() == (0, None)
    shop.run(RemovePlan(plan="small"))
    shop.run(AddPlan(name="small", vcpu=1, memory_mb=64))
    assert listed() == (None, None)


def test_backup_schedule_follows_the_plan(shop: Shop) -> None:
    policies = PolicyCluster(shop.engine)
    gains, loses, _ = shop.sell("gains", plan=""), shop.sell("loses"), shop.sell("other", plan="")
    policies.set(plans=("small",))
    policies.set(tags=("unrelated",))  # another selection leaves the plans
    for vm, plan in ((gains, "small"), (loses, "")):
        shop.run(ChangeVm(vm=vm, plan=plan))
        shop.finish(vm)
    policies.wait_for_window()
    policies.send_steps()
    assert policies.requested() == ["gains"]
    assert [shop.order(vm).included.scheduled_backups for vm in (gains, loses)] == [True, False]


def test_cluster_at_level_3_refuses_an_order_and_creates_vms_as_before() -> None:
    with closing(Engine(level=3)) as engine:
        engine.furnish()
        vm = create_vm(engine, "web")["vm"]
        assert ShowOrder(vm=vm).fetch(engine.reader).included.snapshots == 64
        with pytest.raises(Problem, match="requires feature level 4"):
            create_vm(engine, "other", extra_addresses=1)


def test_repeated_request_releases_the_addresses_after_a_failure(shop: Shop) -> None:
    vm = shop.sell(extra_addresses=2)
    shop.run(AddVmAddress(vm=vm))
    shop.finish(vm)
    shop.run(SetOrder(vm=vm, extra_addresses=0))
    for number in (0, 2):
        shop.expect_refusal("vm-busy", SetOrder(vm=vm, extra_addresses=number))
    (task,) = shop.engine.rows("SELECT created_index AS task FROM vm_task WHERE vm = ?", vm)
    shop.run(ReportTask(vm=vm, node=NODE, problem_code="program-failed", problem="nft has failed", **task))
    assert shop.has(vm) == (4, 2)
    answers = [shop.set(vm, extra_addresses=0) for _ in range(2)]
    assert ([bool(answer["operation"]) for answer in answers], shop.has(vm)) == ([True, False], (2, 2))
    assert shop.order(vm).included.addresses == 1
