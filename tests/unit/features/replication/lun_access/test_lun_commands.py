"""Which node the log lets write to a LUN, have a volume, change LVM's metadata, and fence."""

from contextlib import closing

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.node.commands import CordonNode, ReportReachability
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.shared_standby.commands import PromoteVm
from girginosvm.features.replication.lun_access import records, rules
from girginosvm.features.replication.lun_access.admission_commands import BeginLunClaim, ReportLunClaimed
from girginosvm.features.replication.lun_access.fence_commands import BeginLunFence, FenceNode
from girginosvm.features.replication.lun_access.volume_commands import EndTurn, ReportVolumesEnded, TakeTurn
from girginosvm.features.replication.lun_access.volumes import unneeded_rows
from girginosvm.features.replication.shared_disks.records import awaited_clients
from girginosvm.features.storage.pool.commands import RemovePool
from girginosvm.features.storage.pool.queries import ShowPool
from girginosvm.features.storage.shared_pool.commands import StorePoolClaim, StorePoolSettings
from girginosvm.features.storage.shared_pool.reports import ReportSharedPool
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import NODE, Engine
from tests.support.lun_access import LunEntries
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members, report_vm, run_vm
from tests.support.shared_failover import ask_for_failover, protect_shared
from tests.support.shared_pools import LUN, add_shared_pool, report_shared_pool

NODES = (FIRST, SECOND, THIRD)


@pytest.fixture
def unclaimed(engine):
    """A new pool, whose claim has not fenced any key yet."""
    create_members(engine)
    engine.run(CordonNode(node=NODE))
    return LunEntries(engine, add_shared_pool(engine, "san", LUN))


@pytest.fixture
def lun(unclaimed):
    unclaimed.claim(FIRST)
    for node in NODES:
        unclaimed.admit(node)
    return unclaimed


@pytest.fixture
def vm(engine, lun):
    vm = run_vm(engine, "web", pool=lun.id)
    assert lun.record(FIRST, disk_of(engine, vm))
    return vm


@pytest.fixture
def disk(engine, vm):
    return disk_of(engine, vm)


def disk_of(engine, vm):
    return engine.reader.value("SELECT path FROM vm_disk WHERE vm = ?", (vm,))


def take_over(engine, vm):
    protect_shared(engine, vm, SECOND)
    assert ask_for_failover(engine, vm) == "failover"


def begin_migration(engine, vm, target):
    engine.run(MigrateVm(vm=vm, target=target))
    generation = get_vm(engine.reader, vm).generation
    engine.run(ReportTargetReady(vm=vm, node=target, generation=generation, port=49152), node=target)


def complete_migration(engine, vm):
    engine.run(CompleteMigration(vm=vm, node=FIRST, generation=get_vm(engine.reader, vm).generation), node=FIRST)


def end_volume(lun, node, path, number=None):
    rows = [row for row in records.rows_for(lun.engine.reader, [path]) if row.node == node]
    return lun.send(ReportVolumesEnded, node, volumes=((path, number or rows[0].number),))["volumes"]


def lose_and_claim(engine, lun):
    engine.run(
        ReportSharedPool(pool=lun.id, node=FIRST, revision=lun.row.revision, problem_code="pool-foreign"), node=FIRST
    )
    with pytest.raises(Problem, match="is not claimed"):
        lun.begin(FIRST)
    engine.run(StorePoolClaim(pool=lun.id, revision=lun.row.revision))


# The claim:


def test_no_node_is_admitted_before_the_claim_has_fenced_all_keys(unclaimed):
    assert unclaimed.begin(SECOND) == "wait"
    assert unclaimed.send(BeginLunClaim, FIRST, revision=1)["accepted"]
    assert (unclaimed.begin(FIRST), unclaimed.begin(SECOND), unclaimed.states()) == ("wait", "wait", {})
    assert not unclaimed.send(ReportLunClaimed, SECOND, revision=1)["accepted"]
    assert unclaimed.send(ReportLunClaimed, FIRST, revision=1)["accepted"]
    assert unclaimed.begin(SECOND) == "begun"


@pytest.mark.parametrize("cause", ["away", "slow"])
def test_second_node_claims_only_when_the_first_one_has_given_up(engine, unclaimed, cause):
    assert unclaimed.send(BeginLunClaim, FIRST, revision=1, keys=(unclaimed.key(THIRD),))["accepted"]
    assert not unclaimed.send(BeginLunClaim, SECOND, revision=1)["accepted"]
    if cause == "away":
        engine.run(ReportReachability(node=FIRST, away=True))
    else:
        engine.ahead_ms += rules.CLAIM_PATIENCE_MS
    unclaimed.claim(SECOND, [unclaimed.key(FIRST)])
    assert records.find_state(engine.reader, unclaimed.id).found_keys == unclaimed.key(THIRD)
    unclaimed.admit(SECOND)
    assert not unclaimed.send(ReportLunClaimed, FIRST, revision=1)["accepted"]
    assert not unclaimed.send(BeginLunClaim, FIRST, revision=1)["accepted"]
    assert unclaimed.states() == {SECOND: "open"}


@pytest.mark.parametrize(
    ("is_registered", "has_file", "holders"), [(True, True, {FIRST}), (False, True, set()), (True, False, set())]
)
def test_guest_outlasts_a_claim_only_if_its_host_was_never_fenced(engine, lun, disk, is_registered, has_file, holders):
    lun.take_turn(THIRD)
    lose_and_claim(engine, lun)
    with pytest.raises(Problem, match="has to be admitted again"):
        lun.record(FIRST, disk)
    lun.claim(SECOND, [lun.key(THIRD), *([lun.key(FIRST)] if is_registered else [])])
    assert (lun.states(), records.find_turn(engine.reader, lun.id)) == ({}, None)
    lun.admit(FIRST, host_key=lun.key(FIRST) if has_file else "")
    assert lun.holders(disk) == holders


def test_new_settings_need_no_claim(engine, lun):
    admission = lun.admission(FIRST)
    engine.run(StorePoolSettings(pool=lun.id, revision=1, settings=replace(LUN, trust_abort=True), key=""))
    assert records.open_admission(engine.reader, lun.row, FIRST) == admission


# The admission:


def test_each_admission_has_the_same_key_and_a_new_number(lun):
    first = lun.admission(FIRST)
    lun.admit(FIRST)
    assert lun.admission(FIRST) != first
    assert {each.partition("/")[0] for each in (first, lun.admission(FIRST))} == {lun.key(FIRST)}
    assert len({lun.key(node) for node in NODES}) == 3


def test_late_entries_of_an_earlier_admission_change_nothing(lun, disk):
    earlier = lun.admission(FIRST)
    lun.admit(FIRST)
    present, number = lun.admission(FIRST), lun.take_turn(FIRST)
    assert lun.begin(FIRST, previous=earlier) == "outdated"
    for entry in (
        lambda: lun.confirm(FIRST, earlier),
        lambda: lun.record(FIRST, disk, admission=earlier),
        lambda: lun.send(TakeTurn, FIRST, admission=earlier),
    ):
        with pytest.raises(Problem, match="has to be admitted again"):
            entry()
    assert (lun.admission(FIRST), records.find_turn(lun.engine.reader, lun.id).number) == (present, number)


def test_takeover_between_the_two_entries_of_an_admission_makes_the_second_one_fail(engine, lun, vm):
    assert lun.begin(FIRST) == "begun"
    take_over(engine, vm)
    for _ in ("fencing", "fenced"):
        with pytest.raises(Problem, match="has to be admitted again"):
            lun.confirm(FIRST)
        lun.report_fence(SECOND)


def test_admission_after_a_false_alarm_keeps_only_the_volumes_of_vms_that_have_stayed(engine, lun, vm, disk):
    stays, scratch = disk_of(engine, run_vm(engine, "other", pool=lun.id)), f"{lun.row.path}/scratch"
    assert lun.record(FIRST, stays, scratch, f"{disk}-growth")
    take_over(engine, vm)
    assert lun.begin(FIRST) == "wait"
    lun.report_fence(SECOND)
    lun.admit(FIRST)
    assert {row.path for row in records.volumes_of(engine.reader, lun.id, FIRST)} == {stays, scratch}


def test_old_guest_loses_its_volume_even_if_its_vm_is_back(engine, lun, vm, disk):
    take_over(engine, vm)
    lun.report_fence(SECOND)
    engine.run(ReportReachability(node=SECOND, away=True))
    engine.run(PromoteVm(vm=vm, node=FIRST))
    lun.admit(FIRST)
    assert lun.holders(disk) == set()


def test_admission_takes_a_retained_disk_from_the_node(engine, lun, vm, disk):
    engine.run(DestroyVm(vm=vm, force=True))
    report_vm(engine, vm, "gone")
    assert engine.reader.column("SELECT path FROM disk_kept") == [disk]
    lun.admit(FIRST)
    assert lun.holders(disk) == set()


def test_forgotten_reservation_is_stored_and_has_one_event(engine, lun):
    for node in NODES:
        lun.admit(node, is_forgotten=True)
    assert records.find_state(engine.reader, lun.id).forgotten_at_ms > 0
    assert engine.event_texts("pool.reservation-lost") == [
        "node first has found the LUN of storage pool san without its reservation"
    ]


def test_node_sends_no_entry_for_another_one(engine, lun):
    with pytest.raises(Problem, match="spoke for node"):
        engine.run(TakeTurn(node=FIRST, pool=lun.id, admission=lun.admission(FIRST)), node=SECOND)


# The fence:


def test_new_node_gets_the_volume_only_after_the_fence(engine, lun, vm, disk):
    take_over(engine, vm)
    assert lun.states() == {FIRST: "fencing", SECOND: "open", THIRD: "open"}
    lun.report_fence(SECOND, problem="no answer")
    assert [client.problem for client in awaited_clients(engine.reader, vm)] == ["no answer"]
    assert not lun.record(SECOND, disk)
    lun.report_fence(SECOND)
    assert lun.record(SECOND, disk)
    assert (lun.holders(disk), awaited_clients(engine.reader, vm)) == ({SECOND}, [])


def test_late_report_ends_no_later_fence(engine, lun):
    earlier = lun.admission(FIRST)
    engine.run(FenceNode(pool=lun.id, node=FIRST))
    lun.report_fence(SECOND)
    lun.admit(FIRST)
    engine.run(FenceNode(pool=lun.id, node=FIRST))
    lun.report_fence(THIRD, admissions=(earlier, lun.admission(SECOND)))
    assert lun.states() == {FIRST: "fencing", SECOND: "open", THIRD: "open"}


def test_node_ends_its_own_fence_only_if_no_other_node_does(engine, lun):
    engine.run(FenceNode(pool=lun.id, node=FIRST))
    engine.run(FenceNode(pool=lun.id, node=SECOND))
    assert lun.begin(FIRST) == "wait"
    engine.run(ReportReachability(node=THIRD, away=True))
    assert (lun.begin(FIRST), lun.begin(SECOND)) == ("fence", "fence")
    engine.run(ReportReachability(node=THIRD, away=False))
    assert lun.begin(FIRST) == "wait"
    engine.ahead_ms += rules.FENCE_PATIENCE_MS
    assert (lun.begin(FIRST), lun.states()[FIRST]) == ("fence", "fencing")


def test_one_node_at_a_time_fences_with_trust_abort(engine, lun):
    assert not lun.send(BeginLunFence, SECOND)["accepted"]
    engine.run(FenceNode(pool=lun.id, node=FIRST))
    assert lun.send(BeginLunFence, SECOND)["accepted"]
    assert not lun.send(BeginLunFence, THIRD)["accepted"]
    lun.report_fence(SECOND, problem="no answer")
    assert lun.send(BeginLunFence, THIRD)["accepted"]
    engine.run(ReportReachability(node=THIRD, away=True))
    assert lun.send(BeginLunFence, SECOND)["accepted"]
    lun.report_fence(FIRST)  # it has ended its fence itself
    assert records.find_state(engine.reader, lun.id).fencer == ""


def test_fence_by_hand_ends_with_its_report_and_leaves_the_volumes(engine, lun, disk):
    def state(answer):
        return engine.reader.value("SELECT state FROM operation WHERE id = ?", (answer["operation"],))

    answer = engine.run(FenceNode(pool=lun.id, node=FIRST))
    lun.report_fence(SECOND, problem="no answer")
    assert state(answer) == "running"
    lun.report_fence(SECOND)
    assert (state(answer), state(engine.run(FenceNode(pool=lun.id, node=FIRST)))) == ("done", "done")
    lun.admit(FIRST)
    assert lun.holders(disk) == {FIRST}


def test_fence_by_hand_needs_a_claimed_lun(engine, unclaimed):
    with pytest.raises(Problem, match="is being claimed"):
        engine.run(FenceNode(pool=unclaimed.id, node=FIRST))
    with pytest.raises(Problem, match="storage pool ceph is not on a LUN"):
        engine.run(FenceNode(pool=add_shared_pool(engine), node=FIRST))


def test_removed_node_keeps_its_volumes_and_its_turn_until_it_is_fenced(engine, lun):
    scratch = f"{lun.row.path}/scratch"
    assert lun.record(FIRST, scratch)
    assert lun.take_turn(FIRST)
    engine.run(ReportReachability(node=FIRST, away=True))
    engine.run(RemoveMember(member=FIRST, lost=True))
    assert (lun.record(SECOND, scratch), lun.take_turn(SECOND)) == (False, 0)
    with pytest.raises(Problem):
        lun.begin(FIRST)
    lun.report_fence(SECOND)
    assert (lun.holders(scratch), set(lun.states())) == (set(), {SECOND, THIRD})
    assert lun.take_turn(SECOND)


def test_removed_pool_leaves_no_rows(engine, lun):
    assert lun.record(FIRST, f"{lun.row.path}/scratch")
    assert lun.take_turn(FIRST)
    engine.run(RemovePool(pool=lun.id))
    assert not any(
        engine.rows(f"SELECT * FROM {name}") for name in ("lun_state", "lun_volume", "lun_turn", "disk_client")
    )


@pytest.mark.parametrize("trust_abort", [False, True])
def test_array_that_hides_aborts_has_automatic_failover_only_if_it_is_trusted(engine, lun, vm, trust_abort):
    protect_shared(engine, vm, SECOND)
    settings = replace(LUN, reports_aborts=False, trust_abort=trust_abort)
    engine.run(StorePoolSettings(pool=lun.id, revision=1, settings=settings, key=""))
    for node in NODES:
        report_shared_pool(engine, lun.id, node)
    engine.run(ReportReachability(node=FIRST, away=True))
    assert (ask_for_failover(engine, vm) == "failover") == trust_abort
    if not trust_abort:
        engine.run(PromoteVm(vm=vm))
    assert (get_vm(engine.reader, vm).node, lun.states()[FIRST]) == (SECOND, "fencing")


def test_preparation_says_that_a_false_alarm_pauses_other_vms(engine, lun, vm):
    answer = engine.run(CreateReplicas(vm=vm, target=SECOND, secret="sealed:1:x"))
    assert ["other VMs" in warning and "san" in warning for warning in answer["warnings"]] == [True]


def test_fence_by_hand_is_refused_below_level_5():
    with closing(Engine(level=4)) as engine, pytest.raises(Problem) as refusal:
        engine.run(FenceNode(pool="san", node=NODE))
    assert refusal.value.code == "level-low"


# Volumes:


def test_node_gets_no_disk_of_a_vm_that_is_elsewhere(lun, disk):
    assert end_volume(lun, FIRST, disk)
    with pytest.raises(Problem, match="is no longer on node second"):
        lun.record(SECOND, disk)
    with pytest.raises(Problem, match="is not a volume of storage pool san"):
        lun.record(SECOND, "/dev/other/disk")


def test_only_a_migration_has_two_rows_for_a_disk(engine, lun, vm, disk):
    begin_migration(engine, vm, THIRD)
    assert not lun.record(THIRD, disk, alone=True, asks=False)
    assert lun.record(THIRD, disk)
    assert (lun.holders(disk), unneeded_rows(engine.reader, lun.id, FIRST)) == ({FIRST, THIRD}, {})
    complete_migration(engine, vm)
    assert unneeded_rows(engine.reader, lun.id, FIRST) == {disk: True}
    assert not lun.record(THIRD, disk)
    assert end_volume(lun, FIRST, disk)
    assert lun.record(THIRD, disk)
    assert set(lun.states().values()) == {"open"}


@pytest.mark.parametrize("cause", ["away", "slow"])
def test_source_that_keeps_a_disk_is_fenced_as_a_whole(engine, lun, vm, disk, cause):
    begin_migration(engine, vm, THIRD)
    assert lun.record(THIRD, disk)
    complete_migration(engine, vm)
    assert (lun.record(THIRD, disk), lun.states()[FIRST]) == (False, "open")
    if cause == "away":
        engine.run(ReportReachability(node=FIRST, away=True))
    else:
        engine.ahead_ms += rules.GIVE_UP_PATIENCE_MS
    assert (lun.record(THIRD, disk), lun.states()[FIRST]) == (False, "fencing")
    lun.report_fence(THIRD)
    assert lun.record(THIRD, disk)


def test_handover_asks_the_source_and_does_not_fence_it(engine, lun, vm, disk):
    protect_shared(engine, vm, SECOND)
    report_vm(engine, vm, "crashed")
    engine.run(MigrateVm(vm=vm, target=SECOND))
    for node in (FIRST, SECOND):
        with pytest.raises(Problem, match="is no longer on node"):
            lun.record(node, disk)
    complete_migration(engine, vm)
    assert not lun.record(SECOND, disk)
    assert end_volume(lun, FIRST, disk)
    assert (lun.record(SECOND, disk), lun.states()[FIRST]) == (True, "open")


def test_node_is_never_fenced_for_a_volume_without_a_vm(engine, lun):
    scratch = f"{lun.row.path}/scratch"
    assert lun.record(FIRST, scratch)
    assert not lun.record(SECOND, scratch, asks=False)
    assert unneeded_rows(engine.reader, lun.id, FIRST) == {scratch: False}
    assert not lun.record(SECOND, scratch)
    assert unneeded_rows(engine.reader, lun.id, FIRST) == {scratch: True}
    engine.run(ReportReachability(node=FIRST, away=True))
    engine.ahead_ms += 10 * rules.GIVE_UP_PATIENCE_MS
    assert (lun.record(SECOND, scratch), lun.states()[FIRST]) == (False, "open")


def test_late_end_of_a_volume_leaves_its_later_row(engine, lun, disk):
    number = records.rows_for(engine.reader, [disk])[0].number
    assert lun.record(FIRST, disk)
    assert (end_volume(lun, FIRST, disk, number), lun.holders(disk)) == (0, {FIRST})


# The turn:


def test_turn_ends_by_its_report_or_a_fence_and_never_by_time(engine, lun):
    number = lun.take_turn(FIRST)
    engine.run(ReportReachability(node=FIRST, away=True))
    engine.ahead_ms += 86_400_000
    assert lun.take_turn(SECOND) == 0
    assert lun.send(EndTurn, SECOND, number=number) == {"is_wanted": False}
    assert lun.send(EndTurn, FIRST, number=number) == {"is_wanted": True}
    assert lun.take_turn(SECOND)
    engine.run(FenceNode(pool=lun.id, node=SECOND))
    assert lun.take_turn(THIRD) == 0
    lun.report_fence(THIRD)
    assert lun.take_turn(THIRD)


def test_late_end_of_a_turn_leaves_the_next_one(lun):
    number = lun.take_turn(FIRST)
    assert lun.take_turn(FIRST) > number
    lun.send(EndTurn, FIRST, number=number)
    assert lun.take_turn(SECOND) == 0


def test_admission_after_a_boot_ends_the_turn(lun):
    assert lun.take_turn(FIRST)
    assert lun.begin(FIRST) == "begun"
    assert lun.take_turn(SECOND) == 0
    lun.confirm(FIRST)
    assert lun.take_turn(SECOND)


def test_pool_shows_the_fence_of_a_node_until_its_next_admission(engine, lun):
    def fences():
        return [node.fence for node in ShowPool(pool=lun.id).fetch(engine.reader).nodes if node.fence]

    for node in NODES:
        report_shared_pool(engine, lun.id, node)
    assert fences() == []
    engine.run(FenceNode(pool=lun.id, node=THIRD))
    assert fences() == ["fencing"]
    lun.report_fence(FIRST)
    assert fences() == ["fenced"]
    lun.admit(THIRD)
    assert fences() == []


def test_failover_of_a_vm_without_a_standby_node_names_the_recovery_that_keeps_its_data(engine, lun, vm):
    with pytest.raises(Problem, match="is in shared storage, but has no standby node") as refusal:
        engine.run(PromoteVm(vm=vm))
    assert refusal.value.hint.endswith("with all its data: girginosvm vm recover web")
    with pytest.raises(Problem, match="is not prepared for a failover"):
        engine.run(PromoteVm(vm=run_vm(engine, "local")))
