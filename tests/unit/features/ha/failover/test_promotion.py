"""When `vm recover --from-replica` is refused, and which power the VM has afterwards."""

import pytest

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.ha.failover.commands import PromoteReplica
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.member_records import FIRST, SECOND
from tests.support.replica_records import create_members, protect, replicate, report_copy, report_vm, run_vm


@pytest.fixture
def vm(engine):
    create_members(engine)
    vm = run_vm(engine, "web")
    replicate(engine, vm)
    return vm


def promote(engine, vm, **options):
    """Return node and desired power after the promotion, or the code of its refusal."""
    try:
        engine.run(PromoteReplica(vm=vm, **options))
    except SafetyCheckFailed as problem:
        return problem.code
    row = get_vm(engine.reader, vm)
    return row.node, row.power


def fail_host(engine, vm):
    engine.run(ReportReachability(node=FIRST, away=True))
    report_copy(engine, vm, SECOND, connection="connecting")


@pytest.mark.parametrize("force", [False, True])
def test_promotion_is_refused_while_the_copies_are_connected(engine, vm, force):
    engine.run(ReportReachability(node=FIRST, away=True))
    assert promote(engine, vm, force=force) == "replica-connected"
    fail_host(engine, vm)
    assert promote(engine, vm, force=force) == (SECOND, "on")


def test_force_takes_a_protected_vm_from_a_connected_host_whose_copy_is_then_overwritten(engine):
    create_members(engine)
    vm = run_vm(engine, "web")
    protect(engine, vm)
    assert promote(engine, vm, force=True) == "node-answers"
    engine.run(ReportReachability(node=FIRST, away=True))
    assert promote(engine, vm) == "replica-connected"
    assert promote(engine, vm, force=True) == (SECOND, "on")
    assert engine.rows("SELECT discards FROM replica_set") == [{"discards": FIRST}]


def test_force_overrides_the_old_report_of_an_unreachable_standby_node(engine, vm):
    for node in (FIRST, SECOND):
        engine.run(ReportReachability(node=node, away=True))
    assert promote(engine, vm) == "replica-connected"
    assert promote(engine, vm, force=True) == (SECOND, "on")


def test_guest_that_has_shut_itself_down_stays_off(engine, vm):
    report_vm(engine, vm, "stopped", reason="shutdown")
    fail_host(engine, vm)
    assert promote(engine, vm) == (SECOND, "off")


def test_request_to_stop_that_waits_for_the_failed_host_stays_in_force(engine, vm):
    fail_host(engine, vm)
    engine.run(StopVm(vm=vm))
    assert promote(engine, vm) == (SECOND, "off")


def test_vm_is_taken_from_an_online_node_only_if_its_copy_is_down(engine, vm):
    report_copy(engine, vm, SECOND, connection="connecting")
    assert promote(engine, vm, force=True) == "node-answers"
    report_copy(engine, vm, FIRST, is_primary=False, disk="missing", connection="", problem_code="drbd-unavailable")
    assert promote(engine, vm) == (SECOND, "on")
