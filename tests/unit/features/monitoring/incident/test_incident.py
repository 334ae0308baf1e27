"""`incident` says what is lost, and of each VM only what a host or a reachable node knows."""

from __future__ import annotations

import contextlib
import io
from collections.abc import Iterator

import msgspec
import pytest

from girginosvm.cli.display.incident_view import readable_incident
from girginosvm.cli.display.output import write
from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.cluster.node.commands import BeginMaintenance
from girginosvm.features.ha.failover.commands import PromoteReplica
from girginosvm.features.ha.planned_move.failback_commands import FailBack
from girginosvm.features.ha.planned_move.host_shutdown_commands import BeginHostShutdown
from girginosvm.features.monitoring.incident import causes
from girginosvm.features.vm.start_order.commands import ReportStartWait
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import Engine
from tests.support.incident_records import FROZEN_SINCE, MEMBERS, host_says, incident_of, lose, steps_of
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import add_pool
from tests.support.replica_records import create_members, protect, replicate, report_copy, report_vm, run_vm


@pytest.fixture
def engine() -> Iterator[Engine]:
    with contextlib.closing(Engine()) as engine:
        create_members(engine)
        yield engine


def test_healthy_cluster_has_no_incident(engine: Engine) -> None:
    run_vm(engine, "web")
    incident = incident_of(engine)
    assert (incident.state, incident.vms, incident.commands) == ("none", [], [])


@pytest.mark.parametrize("level", [1, 2, 3])
def test_cluster_of_a_lower_level_has_its_incident_too(level: int) -> None:
    with contextlib.closing(Engine(level=level)) as engine:
        create_members(engine)
        run_vm(engine, "web")
        lose(engine)
        assert steps_of(incident_of(engine)) == {"web": ("unknown", "impossible")}


def test_vms_of_an_unreachable_node_are_unknown_and_their_customers_are_named(engine: Engine) -> None:
    engine.run(CreateCustomer(name="acme", email="a@example.org"))
    run_vm(engine, "web", project="acme")
    off = run_vm(engine, "archive", project="acme")
    engine.run(StopVm(vm=off))
    report_vm(engine, off, "stopped")
    run_vm(engine, "well", node=THIRD)
    lose(engine)
    incident = incident_of(engine)
    assert [(cause.kind, cause.name, cause.vms) for cause in incident.causes] == [("node", "first", 2)]
    assert [(vm.name, vm.state, vm.last_known, vm.customer) for vm in incident.vms] == [
        ("web", "unknown", "running", "acme"),
        ("archive", "unknown", "stopped", "acme"),
    ]
    assert [(row.name, row.vms, row.waiting) for row in incident.customers] == [("acme", 2, 1)]
    assert incident.vms[0].since == incident.since is not None


def test_recovery_of_a_node_is_proposed_unless_it_would_refuse_each_vm(engine: Engine) -> None:
    def advice(limit: int = 100) -> tuple[bool, list[str]]:
        incident = incident_of(engine, limit=limit)
        return incident.causes[0].stranded, [each.command.removeprefix("girginosvm ") for each in incident.commands]

    run_vm(engine, "bare")
    mail = run_vm(engine, "mail")
    replicate(engine, mail)
    lose(engine)
    report_copy(engine, mail, SECOND, connection="connecting")
    assert advice() == advice(limit=1) == (False, ["node recover first --dry-run", "node recover first"])
    engine.run(PromoteReplica(vm=mail))
    assert advice() == (True, ["node recover first --dry-run", "doctor"])


def test_vm_that_is_being_deleted_is_not_said_to_come_back_with_its_host(engine: Engine) -> None:
    early, late = run_vm(engine, "early"), run_vm(engine, "late")
    engine.run(DestroyVm(vm=early, force=True))
    engine.ahead_ms += 600_000
    lose(engine)
    engine.run(DestroyVm(vm=late, force=True))
    start = "it will be deleted when first returns: "
    assert [vm.next for vm in incident_of(engine).vms] == [
        start + "VM early is being deleted",
        start + "its deletion was requested; to take that back: girginosvm vm stop late",
    ]
    engine.run(StopVm(vm=late))
    assert steps_of(incident_of(engine))["late"] == ("unknown", "impossible")


def test_vm_that_its_start_order_holds_back_names_what_it_waits_for(engine: Engine) -> None:
    bare, db = run_vm(engine, "bare"), run_vm(engine, "db")
    replicate(engine, db)
    lose(engine)
    report_copy(engine, db, SECOND, connection="connecting")
    engine.run(PromoteReplica(vm=db))
    generation = get_vm(engine.reader, db).generation
    engine.run(ReportStartWait(vm=db, node=SECOND, generation=generation, awaited=(bare,), left_s=60), node=SECOND)
    assert {vm.name: vm.next for vm in incident_of(engine).vms}["db"] == (
        "wait: it waits for bare in its start order; to end the wait: girginosvm vm start db"
    )


def test_planned_absence_is_an_incident_only_if_vms_are_missed(engine: Engine) -> None:
    vm = run_vm(engine, "web")
    engine.run(BeginMaintenance(node=FIRST, keep_vms=True))
    engine.run(BeginHostShutdown(node=THIRD), node=THIRD)
    lose(engine, FIRST)
    lose(engine, THIRD)
    assert [cause.name for cause in incident_of(engine).causes] == ["first"]  # it has vanished under a running guest
    report_vm(engine, vm, "stopped")
    assert incident_of(engine).state == "none"


def test_host_that_was_shut_down_with_vms_is_an_incident(engine: Engine) -> None:
    vm = run_vm(engine, "web")
    engine.run(BeginHostShutdown(node=FIRST), node=FIRST)
    report_vm(engine, vm, "stopped")
    lose(engine)
    assert (incident_of(engine).state, incident_of(engine).waiting) == ("active", 1)


def test_turn_in_an_update_excuses_a_node_until_a_vm_is_taken_from_it(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    vm = run_vm(engine, "mail")
    replicate(engine, vm)
    turns = {FIRST: engine.now_ms}
    monkeypatch.setattr(causes, "nodes_in_turn", lambda reader: turns)
    lose(engine)
    report_copy(engine, vm, SECOND, connection="connecting")
    assert incident_of(engine).state == "none"
    assert incident_of(engine, now_ms=engine.now_ms + 600_000).state == "active"
    assert incident_of(engine, dark_hosts=frozenset({FIRST})).state == "active"
    engine.run(PromoteReplica(vm=vm))
    assert [cause.name for cause in incident_of(engine).causes] == ["first"]
    turns[FIRST] = engine.now_ms + 1  # a move before the turn says nothing about it
    assert incident_of(engine).causes == []


def test_lost_witness_is_an_incident(engine: Engine) -> None:
    rows = (MemberRow("w", "judge", "", "", "member", witness=True),)
    view = ClusterView(node=SECOND, rows=rows, voters=MEMBERS | {"w"}, reachable=MEMBERS, silent_ms={"w": 60_000})
    assert [(cause.name, cause.vms) for cause in incident_of(engine, view=view).causes] == [("judge", 0)]


def test_protected_vm_waits_for_its_failover(engine: Engine) -> None:
    vm = run_vm(engine, "mail")
    protect(engine, vm)
    lose(engine)
    report_copy(engine, vm, SECOND, connection="connecting")
    (mail,) = incident_of(engine).vms
    assert (mail.state, mail.step, mail.target) == ("unknown", "wait", "second")


def test_promoted_vm_restarts_and_is_listed_for_a_day_after_the_incident(engine: Engine) -> None:
    vm = run_vm(engine, "mail")
    replicate(engine, vm)
    lose(engine)
    report_copy(engine, vm, SECOND, connection="connecting")
    assert steps_of(incident_of(engine)) == {"mail": ("unknown", "promote")}
    engine.run(PromoteReplica(vm=vm))
    assert steps_of(incident_of(engine)) == {"mail": ("restarting", "wait")}
    report_vm(engine, vm)
    lose(engine, away=False)
    incident = incident_of(engine)
    assert (incident.state, incident.waiting) == ("over", 0)
    assert [(vm.state, vm.former_node, vm.node) for vm in incident.vms] == [("restarted", "first", "second")]
    assert incident_of(engine, now_ms=engine.now_ms + 86_400_000).state == "none"


def test_vm_whose_standby_node_is_lost_is_named_as_unprotected(engine: Engine) -> None:
    vm = run_vm(engine, "mail")
    protect(engine, vm)
    lose(engine, THIRD)
    assert incident_of(engine).remaining == []
    vm = run_vm(engine, "shop")
    replicate(engine, vm)
    assert [(task.kind, task.names) for task in incident_of(engine).remaining] == [("unprotected", ["shop"])]


def test_unreachable_node_whose_host_answers_is_not_recovered(engine: Engine) -> None:
    vm = run_vm(engine, "web")
    lose(engine)
    incident = incident_of(engine, hosts={FIRST: host_says("first", {vm: "running"})})
    assert (steps_of(incident), incident.waiting) == ({"web": ("running", "reconnect")}, 0)
    assert [command.command for command in incident.commands] == ["girginosvm doctor"]


def test_vm_that_a_lost_host_still_runs_is_a_duplicate(engine: Engine) -> None:
    vm = run_vm(engine, "web", node=THIRD)
    lose(engine)
    hosts = {FIRST: host_says("first", {vm: "running"})}
    assert incident_of(engine, hosts=hosts).vms == []  # the answer may be from before the start
    later = incident_of(engine, hosts=hosts, now_ms=engine.now_ms + 20_000)
    assert [(vm.state, vm.step, vm.former_node) for vm in later.vms] == [("duplicate", "power-off", "first")]


def test_node_with_an_old_database_names_its_own_host_as_the_one_to_switch_off(engine: Engine) -> None:
    vm = run_vm(engine, "web", node=SECOND)
    hosts = {SECOND: host_says("second", {vm: "running"}), THIRD: host_says("third", {vm: "running"}, outdated=False)}
    (web,) = incident_of(engine, reaches={THIRD}, hosts=hosts).vms
    assert (web.state, web.node, web.next) == ("duplicate", "third", "switch the host of second off")


def test_without_a_quorum_only_what_hosts_say_is_known(engine: Engine) -> None:
    ids = {name: run_vm(engine, name, node=SECOND) for name in ("mail", "web", "crashed", "moved")}
    ids |= {"far": run_vm(engine, "far"), "near": run_vm(engine, "near", node=THIRD)}
    own = {ids["mail"]: "frozen", ids["web"]: "running", ids["crashed"]: "crashed", ids["moved"]: "frozen"}
    hosts = {
        SECOND: host_says("second", own),
        THIRD: host_says("third", {ids["near"]: "running", ids["moved"]: "running"}, outdated=False),
    }
    incident = incident_of(engine, reaches={THIRD}, hosts=hosts)
    assert [cause.name or cause.kind for cause in incident.causes] == ["quorum", "first", "h1"]
    assert [(vm.name, vm.state, vm.step, vm.node) for vm in incident.vms] == [
        ("mail", "frozen", "quorum", "second"),
        ("crashed", "down", "inspect", "second"),
        ("far", "unknown", "quorum", "first"),
        ("moved", "restarted", "", "third"),
    ]
    assert incident.vms[0].since == FROZEN_SINCE
    assert [(host.node, host.quorum, host.frozen) for host in incident.hosts] == [
        ("second", False, 2),
        ("third", True, 0),
    ]
    assert incident.commands[-1].command == "girginosvm cluster recover"


def test_without_a_quorum_vms_of_a_reachable_node_that_does_not_answer_are_unknown(engine: Engine) -> None:
    run_vm(engine, "near", node=THIRD)
    assert steps_of(incident_of(engine, reaches={THIRD})) == {"near": ("unknown", "quorum")}


def test_lost_pool_concerns_the_vms_with_disks_in_it(engine: Engine) -> None:
    paused = run_vm(engine, "db")
    run_vm(engine, "web")
    run_vm(engine, "well", node=THIRD)
    add_pool(engine, FIRST, problem="it is not mounted", problem_code="pool-unavailable")
    report_vm(engine, paused, "paused")
    incident = incident_of(engine)
    assert [(cause.kind, cause.node, cause.vms, cause.why) for cause in incident.causes] == [
        ("pool", "first", 2, "it is not mounted")
    ]
    assert steps_of(incident) == {"db": ("down", "pool"), "web": ("running", "pool")}


def test_lists_are_limited_and_the_counts_are_whole(engine: Engine) -> None:
    for number in range(4):
        run_vm(engine, f"web{number}")
    lose(engine)
    for limit in (0, 3):
        incident = incident_of(engine, limit=limit)
        assert (len(incident.vms), incident.more_vms, incident.counts) == (limit, 4 - limit, {"unknown": 4})


def test_terminal_shows_each_vm_with_its_step_and_ends_with_the_commands(engine: Engine) -> None:
    replicate(engine, vm := run_vm(engine, "web"))
    lose(engine)
    report_copy(engine, vm, SECOND, connection="connecting")
    write(readable_incident(msgspec.to_builtins(incident_of(engine))), "table", out := io.StringIO())
    assert "web  unknown  last known: running; on first" in out.getvalue()
    assert out.getvalue().splitlines()[-2] == "girginosvm node recover first"


def test_vms_that_came_back_with_their_host_stay_listed_and_the_others_can_return(engine: Engine) -> None:
    engine.run(CreateCustomer(name="acme", email="a@example.org"))
    mail, _ = run_vm(engine, "mail"), run_vm(engine, "web", project="acme")
    replicate(engine, mail)
    lose(engine)
    report_copy(engine, mail, SECOND, connection="connecting")
    engine.run(PromoteReplica(vm=mail))
    report_vm(engine, mail)
    assert "failback" not in [task.kind for task in incident_of(engine).remaining]
    lose(engine, away=False)
    run_vm(engine, "later")
    incident = incident_of(engine)
    assert steps_of(incident) == {"mail": ("restarted", ""), "web": ("returned", "")}
    assert incident.says.endswith("1 VM has restarted elsewhere, 1 VM is back on its host")
    assert [customer.name for customer in incident.customers] == ["acme"]
    assert [(task.kind, task.node, task.names) for task in incident.remaining] == [("failback", "first", ["mail"])]
    assert [each.command for each in incident.commands] == ["girginosvm ha failback first"]
    engine.run(FailBack(node=FIRST))
    assert incident_of(engine).remaining == []
