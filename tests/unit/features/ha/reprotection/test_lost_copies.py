"""When a VM whose standby node stays away gets a new copy, and when a user may replace one."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.commands import BeginMaintenance, CordonNode, ReportNode, ReportReachability
from girginosvm.features.ha.failover.commands import CreateReplicas, PromoteReplica
from girginosvm.features.ha.failover.policy_commands import ArmHa, DisarmHa
from girginosvm.features.ha.failover.queries import SummarizeHa, all_protections
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.ha.reprotection.commands import GiveUpNewCopy, ReplaceLostCopy
from girginosvm.features.ha.reprotection.lost_copies import busy_nodes, lost_copies
from girginosvm.features.replication.protection.commands import ReportProtected
from girginosvm.features.replication.replica.service import replica_nodes
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import FACTS, NODE
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members, protect, report_copy, report_vm, run_vm

FAILED = {"disk": "missing", "problem_code": "replica-detached", "problem": "an error"}


@pytest.fixture
def vm(engine):
    create_members(engine)
    engine.run(CordonNode(node=NODE))
    return protected_vm(engine, "web")


def protected_vm(engine, name):
    vm = run_vm(engine, name)
    protect(engine, vm)
    return vm


def lose(engine, node, minutes):
    engine.run(ReportReachability(node=node, away=True))
    engine.ahead_ms += minutes * 60_000
    for member, name in {FIRST: "first", THIRD: "third"}.items():
        engine.run(ReportNode(node=member, name=name, facts=FACTS), node=member)


def ask(engine, vm):
    return engine.run(ReplaceLostCopy(vm=vm, node=FIRST, secret="sealed:1:new"), node=FIRST)["node"]


def replace(engine, vm, target=THIRD):
    engine.run(CreateReplicas(vm=vm, target=target, secret="sealed:1:new"))


def connection(engine):
    return engine.rows("SELECT port, secret FROM replica_set")[0]


def kept_nodes(engine):
    return [row["node"] for row in engine.rows("SELECT node FROM replica_replaced WHERE waits")]


def test_copy_is_replaced_after_half_an_hour_with_a_new_secret_and_port(engine, vm):
    before = connection(engine)
    lose(engine, SECOND, 29)
    assert ask(engine, vm) == ""
    lose(engine, SECOND, 2)
    assert ask(engine, vm) == THIRD
    assert replica_nodes(engine.reader, vm) == (FIRST, THIRD)
    assert all(value != before[name] for name, value in connection(engine).items())
    assert ask(engine, vm) == ""


@pytest.mark.parametrize(
    "command",
    [
        DisarmHa(),
        ArmHa(replace_after="off"),
        ArmHa(replace_after="2h"),
        BeginMaintenance(node=SECOND, keep_vms=True),
        ReportReachability(node=THIRD, away=True),
    ],
    ids=["disarmed", "off", "later", "maintenance", "two of three away"],
)
def test_nothing_is_replaced(engine, vm, command):
    engine.run(command)
    lose(engine, SECOND, 31)
    assert ask(engine, vm) == ""
    assert not engine.rows("SELECT * FROM reprotection_hold")


@pytest.mark.parametrize("text", ["30", "59s", "31d", "soon", "-5m"])
def test_time_outside_the_limits_is_refused(text):
    with pytest.raises(Problem, match="from 1m to 30d"):
        ArmHa(replace_after=text).validate()


def test_summary_has_the_time(engine, vm):
    engine.run(ArmHa(replace_after="1h30m"))
    engine.run(ArmHa())
    assert SummarizeHa().fetch(engine.reader).replace_after_s == 5400


def test_only_current_copy_is_not_replaced(engine, vm):
    report_copy(engine, vm, FIRST, **FAILED)
    lose(engine, SECOND, 31)
    for request in (ask, replace):
        with pytest.raises(Problem, match="depends on its copy on second"):
            request(engine, vm)


def test_two_copies_are_made_at_a_time_by_priority(engine, vm):
    vms = [vm, protected_vm(engine, "db"), protected_vm(engine, "dns")]
    engine.run(ChangeHaSettings(vm=vms[2], priority=5))
    lose(engine, SECOND, 31)
    assert lost_copies(engine.reader, FIRST)[0].name == "dns"
    assert [ask(engine, each) for each in vms] == [THIRD, THIRD, ""]
    report_copy(engine, vm, THIRD)
    assert ask(engine, vms[2]) == THIRD


def test_copies_that_do_not_connect_keep_their_place_only_on_the_node_that_receives_them(engine, vm):
    vms = [vm, protected_vm(engine, "db")]
    lose(engine, SECOND, 31)
    for each in vms:
        assert ask(engine, each) == THIRD
        report_copy(engine, each, THIRD, disk="inconsistent", connection="connecting")
    assert busy_nodes(engine.reader) == [FIRST, THIRD]
    lose(engine, SECOND, 2)
    assert busy_nodes(engine.reader) == [THIRD]


def give_up(engine, vm, *, epochs_ago=0):
    epoch = engine.reader.value("SELECT epoch FROM replica_set") - epochs_ago
    return engine.run(GiveUpNewCopy(vm=vm, node=FIRST, epoch=epoch, minutes=10), node=FIRST)["accepted"]


def test_only_the_present_incomplete_copy_is_given_up(engine, vm):
    before = connection(engine)
    assert not give_up(engine, vm)
    replace(engine, vm)
    assert not give_up(engine, vm, epochs_ago=1)
    assert give_up(engine, vm)
    assert (replica_nodes(engine.reader, vm), connection(engine)) == ((FIRST, SECOND), before)
    assert engine.event_texts("vm.new-copy-given-up") == [
        "the new copy of VM web on third was given up; its disks stay on first and second: "
        "nothing was copied for 10 minutes (node third is creating the new copy)"
    ]


@pytest.mark.parametrize(("connected", "discarded"), [("connected", SECOND), ("off", "")])
def test_old_copy_may_be_overwritten_unless_it_may_have_writes_of_its_own(engine, vm, connected, discarded):
    report_copy(engine, vm, SECOND, connection=connected)
    replace(engine, vm)
    assert give_up(engine, vm)
    assert engine.reader.value("SELECT discards FROM replica_set") == discarded


def test_copy_that_was_complete_when_it_was_given_up_returns_if_the_vm_needs_it(engine, vm):
    replace(engine, vm)
    assert give_up(engine, vm)
    report_copy(engine, vm, THIRD, peer=FIRST, peer_disk="missing")
    assert replica_nodes(engine.reader, vm) == (FIRST, THIRD)


def test_lack_of_a_node_is_one_event_and_a_warning_until_the_standby_node_is_back(engine, vm):
    engine.run(CordonNode(node=THIRD))
    lose(engine, SECOND, 31)
    assert [ask(engine, vm) for _ in range(2)] == ["", ""]
    assert len(engine.rows("SELECT * FROM event WHERE kind = 'vm.replacement-held'")) == 1
    assert "gets no new copy" in all_protections(engine.reader)[0].detail
    engine.run(ReportReachability(node=SECOND, away=False), node=SECOND)
    assert "gets no new copy" not in all_protections(engine.reader)[0].detail


def test_late_reports_about_the_old_connection_neither_protect_the_vm_nor_delete_the_old_copy(engine, vm):
    epoch = engine.reader.value("SELECT epoch FROM replica_set")
    replace(engine, vm)
    assert not engine.run(ReportProtected(vm=vm, node=FIRST, epoch=epoch), node=FIRST)["accepted"]
    report_copy(engine, vm, FIRST, peer=SECOND)
    report_copy(engine, vm, SECOND, peer=FIRST)
    assert kept_nodes(engine) == [SECOND]
    with pytest.raises(Problem, match="is not ready"):
        replace(engine, vm, SECOND)
    report_copy(engine, vm, THIRD)
    assert kept_nodes(engine) == []


def test_new_copy_stays_if_it_is_complete_when_the_own_one_fails(engine, vm):
    replace(engine, vm)
    report_copy(engine, vm, FIRST, **FAILED)
    assert (replica_nodes(engine.reader, vm), kept_nodes(engine)) == ((FIRST, THIRD), [SECOND])


def test_stopped_vm_whose_own_copy_fails_during_the_resync_can_use_the_old_one(engine, vm):
    before = connection(engine)
    replace(engine, vm)
    report_copy(engine, vm, FIRST, peer_disk="inconsistent")
    report_copy(engine, vm, THIRD, disk="inconsistent")
    report_copy(engine, vm, FIRST, peer_disk="inconsistent", **FAILED)
    with pytest.raises(Problem, match="which is online"):
        engine.run(PromoteReplica(vm=vm, force=True))
    report_vm(engine, vm, "stopped")
    engine.run(PromoteReplica(vm=vm, force=True))
    assert (get_vm(engine.reader, vm).node, connection(engine)) == (SECOND, before)


@pytest.mark.parametrize(
    "report",
    [{"connection": "off"}, {"connection": "connecting", "problem_code": "replica-not-ready", "problem": "wait"}],
)
def test_copy_that_may_have_writes_of_its_own_is_retained(engine, vm, report):
    report_copy(engine, vm, FIRST, **report)
    report_copy(engine, vm, FIRST, connection=report["connection"])
    replace(engine, vm)
    report_copy(engine, vm, FIRST, peer_disk="inconsistent")
    with pytest.raises(Problem, match="may have writes that no other one has"):
        replace(engine, vm, SECOND)
    report_copy(engine, vm, THIRD)
    assert engine.rows("SELECT node FROM replica WHERE keeps") == [{"node": SECOND}]
