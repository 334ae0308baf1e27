"""A statement has each interruption of a VM with its cause, and shows no time as up that nothing proves."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from girginosvm.core.access import Role
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.access.customer.commands import RemoveCustomer
from girginosvm.features.administration.cluster.backfills import ContinueBackfill
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.cluster.node.commands import BeginMaintenance, ReportNode, ReportReachability, ReportRelease
from girginosvm.features.ha.failover.facts import load_vm
from girginosvm.features.ha.failover.failover import DecideFailover, ReportNetworkOpen
from girginosvm.features.ha.planned_move.lost_devices_commands import ReportLostUplinks
from girginosvm.features.tenants.availability import statements
from girginosvm.features.tenants.availability.gaps import ReportAbsence
from girginosvm.features.tenants.availability.queries import ShowCustomerAvailability, ShowVmAvailability
from girginosvm.features.tenants.availability.responses import Availability
from girginosvm.features.tenants.availability.routes import ShowOwnAvailability, ShowOwnVmAvailability
from girginosvm.features.tenants.suspension.commands import SuspendVm, UnsuspendVm
from girginosvm.features.tenants.usage.intervals import DAY_MS, RETENTION_MS
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from girginosvm.state.reader import Viewpoint
from tests.support.feature_engine import FACTS, NODE, START_MS, Engine
from tests.support.member_records import FIRST, SECOND
from tests.support.node_records import create_vm
from tests.support.replica_records import create_members, protect, report_copy, report_vm, run_vm
from tests.support.self_service import BILLING
from tests.support.usage_records import add_customer


class Site:
    """The VM ``web`` of the customer acme runs on the node first. Time passes only by ``wait``."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        create_members(engine)
        self.acme = add_customer(engine, "acme")
        self.tenant = Tenant(customer=self.acme, user="u", name="ada@acme.example", role=TenantRole.OWNER)
        self.vm = run_vm(engine, "web", project="acme")
        self.silent: set[str] = set()

    def wait(self, seconds: int) -> None:
        self.engine.ahead_ms += seconds * 1000
        for node in self.engine.rows("SELECT id, name FROM node"):
            if node["id"] not in self.silent:
                self.engine.run(ReportNode(node=node["id"], name=node["name"], facts=FACTS), node=node["id"])

    def report(self, state: str, reason: str = "", *, then_s: int = 0, **fields: Any) -> None:
        report_vm(self.engine, self.vm, state, reason=reason, **fields)
        self.wait(then_s)

    def report_pending(self, state: str, reason: str = "", *, then_s: int = 0, **fields: Any) -> None:
        """Report a state without the end of the last request."""
        (found,) = self.engine.rows("SELECT f.generation, node FROM vm_found f JOIN vm ON id = vm AND vm = ?", self.vm)
        fields |= {"vm": self.vm, "node": found["node"], "observed_generation": found["generation"]}
        self.engine.run(ReportVm(state=state, reason=reason, **fields), node=found["node"])
        self.wait(then_s)

    def lose_node(self, seconds: int) -> int:
        """Let the node first fall silent just after a heartbeat, and return the time of that."""
        self.wait(100)
        since_ms, self.silent = self.engine.now_ms, {FIRST}
        self.wait(6)
        self.engine.run(ReportReachability(node=FIRST, away=True))
        self.wait(seconds - 6)
        return since_ms

    def bring_node_back(self, **fields: Any) -> None:
        self.silent = set()
        self.engine.run(ReportReachability(node=FIRST, away=False))
        self.engine.run(ReportAbsence(node=FIRST, **fields), node=FIRST)
        self.wait(0)

    def statement(self, month: str = "") -> Availability:
        return ShowCustomerAvailability(customer=self.acme, month=month).fetch(self.engine.reader)

    def interruptions(self) -> list[tuple[str, str, int]]:
        return [(each.cause, each.reason, round(each.duration_s)) for each in self.statement().interruptions]


@pytest.fixture(autouse=True)
def log_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(statements, "present_time_ms", lambda reader: reader.log_time_ms)


@pytest.fixture
def site(engine: Engine) -> Iterator[Site]:
    yield Site(engine)
    assert engine.rows("SELECT * FROM availability_change") == []


def test_only_maintenance_and_failures_lower_the_percentage(site: Site) -> None:
    run = site.engine.run
    run(StopVm(vm=site.vm), actor=site.tenant.actor)
    site.wait(10)  # the guest still runs
    site.report("stopped", "shutdown", then_s=95)
    run(StartVm(vm=site.vm), actor=site.tenant.actor)
    site.wait(5)
    site.report("running", then_s=10)
    run(SuspendVm(vm=site.vm))
    site.report("stopped", "shutdown", then_s=200)
    run(UnsuspendVm(vm=site.vm))
    site.report("running", then_s=10)
    site.report("stopped", "shutdown", then_s=300)
    site.report("running", then_s=10)
    site.report("stopped", "host shutdown", then_s=30)
    site.report("stopped", "", then_s=10)
    site.report("running", then_s=10)
    site.report("crashed", "crashed", then_s=10)
    site.report("running", then_s=300)
    assert site.interruptions() == [
        ("user", "stopped", 100),
        ("suspension", "suspended", 200),
        ("guest", "shut-down", 300),
        ("maintenance", "host-shutdown", 40),
        ("failure", "crashed", 10),
    ]
    assert site.statement().available_percent == pytest.approx(95, abs=0.01)


@pytest.mark.parametrize(
    ("state", "detail", "cause", "reason"),
    [
        ("paused", "ioerror", "failure", "storage"),
        ("running", "not responding", "failure", "not-responding"),
        ("stopped", "destroyed", "failure", "ended"),
        ("stopped", "", "failure", "host-failed"),
        ("paused", "migration", "maintenance", "migration"),
        ("paused", "user", "maintenance", "paused-by-operator"),
        ("paused", "asleep", "guest", "asleep"),
        ("paused", "watchdog", "guest", "hung"),
        ("paused", "internal error", "failure", "crashed"),
        ("paused", "unexplained", "failure", "not-responding"),
        ("paused", "api error", "failure", "not-responding"),
        ("unknown", "no state", "unknown", "unreadable"),
    ],
)
def test_state_that_nobody_has_asked_for(site: Site, state: str, detail: str, cause: str, reason: str) -> None:
    site.report(state, detail, then_s=60)
    site.report("running", then_s=60)
    assert site.interruptions() == [(cause, reason, 60)]


def test_vm_without_its_uplink_is_down(site: Site) -> None:
    bridge = site.engine.reader.value("SELECT bridge FROM network")
    for bridges in ((bridge,), ("other",)):
        site.engine.run(ReportLostUplinks(node=FIRST, bridges=bridges), node=FIRST)
        site.wait(60)
    assert site.interruptions() == [("failure", "network", 60)]


def test_stop_by_an_operator_is_maintenance_until_the_customer_wants_it_too(site: Site) -> None:
    site.engine.run(StopVm(vm=site.vm))
    site.report("stopped", "shutdown", then_s=60)
    site.engine.run(StopVm(vm=site.vm), actor=BILLING)
    site.report("stopped", "shutdown", then_s=20)
    site.engine.run(StopVm(vm=site.vm))
    site.report("stopped", "shutdown", then_s=20)
    assert site.interruptions() == [("maintenance", "stopped-by-operator", 60), ("user", "stopped", 40)]


def test_start_that_fails_is_a_failure_from_its_request_on(site: Site) -> None:
    site.engine.run(StopVm(vm=site.vm), actor=site.tenant.actor)
    site.report("stopped", "shutdown", then_s=60)
    site.engine.run(StartVm(vm=site.vm), actor=site.tenant.actor)
    site.wait(600)
    site.report_pending("stopped", "shutdown", problem_code="wait-timeout", problem="no bridge", then_s=30)
    assert site.interruptions() == [("user", "stopped", 60), ("failure", "start-failed", 630)]


def test_rebuild_is_the_users_and_a_new_vm_counts_from_its_first_start(site: Site) -> None:
    new = create_vm(site.engine, "new", node=FIRST, project="acme")["vm"]
    site.engine.run(RebuildVm(vm=site.vm, purge=True, confirm=True))
    site.report_pending("stopped", "destroyed", then_s=50)
    task = site.engine.reader.value("SELECT created_index FROM vm_task")
    site.engine.run(ReportTask(vm=site.vm, node=FIRST, task=task, result={}), node=FIRST)
    site.wait(10)
    report_vm(site.engine, new)
    site.report("running", then_s=100)
    assert site.interruptions() == [("user", "changed", 60)]
    assert [(vm.name, round(vm.up_s)) for vm in site.statement().vms] == [("new", 100), ("web", 100)]


def test_unreachable_node_is_unknown_also_when_its_vms_are_found_running(site: Site) -> None:
    since_ms = site.lose_node(600)
    assert site.interruptions() == [("unknown", "no-contact", 600)]
    site.bring_node_back(since_ms=since_ms)
    site.wait(100)
    assert site.interruptions() == [("unknown", "no-contact", 600)]
    assert (site.statement().available_percent, round(site.statement().up_s)) == (100, 200)


@pytest.mark.parametrize("is_planned", [False, True])
def test_boot_of_a_host_is_an_outage_from_its_last_sign_of_life(site: Site, is_planned: bool) -> None:
    if is_planned:
        site.engine.run(BeginMaintenance(node=FIRST, keep_vms=True))
    since_ms = site.lose_node(600)
    site.report("stopped")
    site.bring_node_back(since_ms=since_ms, has_booted=True)
    site.wait(20)
    site.report("running", then_s=100)
    assert site.interruptions() == [
        ("maintenance", "host-shutdown", 620) if is_planned else ("failure", "host-failed", 620)
    ]
    assert site.statement().interruptions[0].node == "first"


def test_vm_that_is_off_is_not_concerned_by_its_node_until_it_is_to_start(site: Site) -> None:
    site.engine.run(StopVm(vm=site.vm), actor=site.tenant.actor)
    site.report("stopped", "shutdown")
    since_ms = site.lose_node(600)
    site.engine.run(StartVm(vm=site.vm), actor=site.tenant.actor)
    site.wait(60)
    site.report("running")
    site.bring_node_back(since_ms=since_ms, has_booted=True)
    assert site.interruptions() == [("user", "stopped", 700), ("failure", "host-failed", 60)]


def test_failover_lasts_from_the_last_answer_until_the_network_is_open(site: Site) -> None:
    protect(site.engine, site.vm)
    site.wait(100)
    before = site.interruptions()
    site.silent = {FIRST}
    site.wait(2)
    facts = {"epoch": load_vm(site.engine.reader, site.vm).epoch, "disk": "up-to-date", "connected": True}
    decision = DecideFailover(vm=site.vm, node=SECOND, lease_left_ms=4000, rule="fast", silent_ms=2000, **facts)
    assert site.engine.run(decision, node=SECOND)["action"] == "failover"
    report_copy(site.engine, site.vm, SECOND, connection="connecting")
    site.report("running", then_s=4)
    site.engine.run(ReportReachability(node=FIRST, away=True))
    site.wait(3)
    site.engine.run(ReportNetworkOpen(vm=site.vm, node=SECOND), node=SECOND)
    site.wait(100)
    assert site.interruptions() == [*before, ("failure", "failover", 9)]
    assert site.statement().interruptions[-1].node == "first"


def test_present_is_unknown_without_heartbeats_and_on_a_node_that_is_cut_off(site: Site) -> None:
    site.silent = {FIRST}
    site.wait(200)
    assert site.interruptions() == [("unknown", "no-contact", 200)]
    site.bring_node_back()
    reader = site.engine.reader
    reader.viewpoint = Viewpoint(NODE, cut_off=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(statements, "present_time_ms", lambda reader: reader.log_time_ms + 50_000)
        assert ShowVmAvailability(vm=site.vm).fetch(reader).unknown_s == 50


def test_time_since_the_backup_of_a_restored_center_is_unknown(site: Site) -> None:
    site.wait(100)
    backup = {"backup": "b", "backup_at_ms": site.engine.now_ms, "backup_index": 1}
    site.engine.ahead_ms += 3_600_000
    site.engine.run(RestoreCluster(member=NODE, name="h1", restore="r", **backup))
    site.wait(400)
    assert site.interruptions() == [("unknown", "restore", 4000)]


def test_time_before_the_feature_level_is_unknown() -> None:
    with closing(Engine(level=3)) as engine:
        site = Site(engine)
        site.wait(600)
        assert (site.interruptions(), site.statement().available_percent) == ([("unknown", "not-recorded", 600)], None)
        for node in engine.reader.column("SELECT id FROM member"):
            engine.run(ReportRelease(node=node, release="0.4.0", level=4), node=node)
        engine.raise_level(4)
        while engine.run(ContinueBackfill())["step"]:
            pass
        site.wait(100)
        assert (site.interruptions(), round(site.statement().up_s)) == ([("unknown", "not-recorded", 600)], 100)


def test_guest_that_has_shut_itself_down_keeps_that_reason_with_its_next_owner(site: Site) -> None:
    add_customer(site.engine, "beta")
    site.report("stopped", "shutdown", then_s=60)
    site.engine.run(ChangeVm(vm=site.vm, vcpu=2))  # from now on, the VM is meant to be off
    site.report("stopped", "shutdown", then_s=60)
    site.engine.run(ChangeVm(vm=site.vm, project="beta"))
    site.report("stopped", "shutdown", then_s=60)
    interruptions = ShowVmAvailability(vm=site.vm).fetch(site.engine.reader).interruptions
    assert {(each.cause, each.reason) for each in interruptions} == {("guest", "shut-down")}


def test_each_owner_sees_its_own_time_and_a_tenant_no_node(site: Site) -> None:
    beta = add_customer(site.engine, "beta")
    for project, name in (("default", "spare"), ("beta", "shop"), ("beta", "shop2")):
        site.report("crashed", "crashed", then_s=10)
        site.report("running", then_s=90)
        site.engine.run(ChangeVm(vm=site.vm, project=project, name=name))
    reader, bob = site.engine.reader, Tenant(customer=beta, user="b", name="bob", role=TenantRole.READER)
    own = ShowOwnVmAvailability(vm=site.vm).fetch(reader, bob)
    assert (round(own.up_s), [each.name for each in own.interruptions]) == (90, ["shop2"])
    assert "first" not in repr(own)
    assert [vm.name for vm in ShowOwnAvailability().fetch(reader, site.tenant).vms] == ["web"]
    assert round(ShowVmAvailability(vm=site.vm).fetch(reader).failure_s) == 30
    reader.role = Role.BILLING
    assert round(ShowVmAvailability(vm=site.vm).fetch(reader).failure_s) == 20


def test_deleted_vm_stays_in_the_statement_until_its_customer_is_deleted(site: Site) -> None:
    site.wait(100)
    site.engine.run(DestroyVm(vm=site.vm, force=True, purge=True))
    site.wait(50)
    site.report("gone", then_s=50)
    assert ([(vm.name, round(vm.up_s)) for vm in site.statement().vms], site.interruptions()) == ([("web", 100)], [])
    site.engine.run(RemoveCustomer(customer=site.acme))
    assert site.engine.rows("SELECT * FROM availability_interval") == []


def test_interruption_is_divided_between_its_months(site: Site) -> None:
    site.report("paused", "ioerror", then_s=20 * 86_400)  # since 15 January, 08:00
    site.report("running", then_s=100)
    january, february, march = (site.statement(month) for month in ("2027-01", "2027-02", "2027-03"))
    assert january.interruptions[0].until == february.interruptions[0].since == "2027-02-01T00:00:00.000Z"
    assert january.failure_s + february.failure_s == pytest.approx(20 * 86_400, abs=0.1)
    assert (january.available_percent, march.available_percent, march.vms) == (0, None, [])


def test_long_list_keeps_our_causes_and_the_sums_keep_all(site: Site) -> None:
    for state, detail in (("stopped", "shutdown"), ("stopped", "shutdown"), ("crashed", "crashed")):
        site.report(state, detail, then_s=10)
        site.report("running", then_s=10)
    short = statements.statement(site.engine.reader, statements.Scope(vm=site.vm), "", max_interruptions=2)
    assert ([each.cause for each in short.interruptions], short.left_out) == (["guest", "failure"], 1)
    assert round(short.guest_s) == 20
    assert short.interruptions == site.statement().interruptions[1:]  # the pages show them as the newest


def test_old_rows_are_deleted_and_their_time_becomes_unknown(site: Site) -> None:
    site.bring_node_back(since_ms=site.lose_node(600), has_booted=True)
    site.wait((RETENTION_MS + 20 * DAY_MS) // 1000)
    site.bring_node_back(since_ms=site.lose_node(600))
    assert [each.reason for each in site.statement("2027-01").interruptions] == ["not-recorded"]
    site.report("crashed", "crashed")
    for table in ("availability_interval", "availability_gap"):
        assert site.engine.rows(f"SELECT * FROM {table} WHERE until_ms < ?", START_MS + DAY_MS) == []


def test_heartbeats_and_equal_reports_write_no_row(site: Site) -> None:
    before = site.engine.rows("SELECT * FROM availability_interval")
    site.report("running", agent=True, then_s=600)
    assert site.engine.rows("SELECT * FROM availability_interval") == before
    assert site.engine.rows("SELECT * FROM availability_gap") == []
