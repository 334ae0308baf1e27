"""Each rule about nodes, storage and VMs starts and ends, and one cause gives one alert."""

import contextlib

import pytest

from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.stored_messages import encode_message
from girginosvm.daemon.reconcilers.doctor_findings import to_findings
from girginosvm.features.access.center.certificate_commands import RemoveCertificate, StoreCertificate
from girginosvm.features.administration.host_run.commands import CancelHostRun
from girginosvm.features.administration.host_run.reports import StartHostRun
from girginosvm.features.administration.update.commands import AbandonUpdate
from girginosvm.features.administration.update.records import find_update
from girginosvm.features.administration.update.reports import AdvanceUpdate, StartUpdate
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.cluster_restore.confirmation import ConfirmRestore
from girginosvm.features.cluster.node.commands import BeginMaintenance, EndMaintenance
from girginosvm.features.ha.failover.failover import DecideFailover
from girginosvm.features.ha.failover.policy_commands import ArmHa, DisarmHa
from girginosvm.features.ha.planned_move.host_shutdown_commands import BeginHostShutdown
from girginosvm.features.monitoring.alert.reports import ReportFindings
from girginosvm.features.monitoring.alert.service import last_position
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.replication.protection.commands import ReportProtected, ReportUnprotected
from girginosvm.features.storage.health.commands import ReportStorageHealth
from girginosvm.features.storage.health.records import StoragePart
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.state.sqlite import open_writer
from tests.support import recorded_host_runs
from tests.support.alert_watch import DAY_S, HOUR_S, MINUTE_S
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import add_pool
from tests.support.replica_records import protect, report_copy, report_vm, run_vm

NO_LIBVIRT = check_result("libvirt", "fail", "libvirt.away", "libvirt")
BROKEN = {"problem_code": "start-failed", "problem": "QEMU has no memory"}


async def assert_only(watch, rule, name, text, *, within_s=30 * MINUTE_S):
    await watch.wait(within_s)
    assert watch.listed() == [(rule, name)]
    assert text in f"{watch.alerts()[0].text} -> {watch.alerts()[0].advice}"


async def assert_all_end(watch):
    await watch.wait(HOUR_S)
    starts = sorted(notice[1:] for notice in watch.notices() if notice[0] == "start")
    assert (watch.listed(), sorted(notice[1:] for notice in watch.notices() if notice[0] == "end")) == ([], starts)


def report_checks(engine, node, *checks):
    engine.run(ReportFindings(node=node, findings=to_findings(checks, level=engine.reader.level)), node=node)


def report_parts(engine, *parts):
    engine.run(ReportStorageHealth(node=FIRST, parts=parts), node=FIRST)


def epoch_of(engine, vm):
    return engine.reader.value("SELECT epoch FROM replica_set WHERE vm = ?", (vm,))


def unprotect(engine, vm, connection="connecting"):
    report_copy(engine, vm, FIRST, connection=connection)
    engine.run(ReportUnprotected(vm=vm, node=FIRST, connected=False), node=FIRST)


def protect_again(engine, vm):
    report_copy(engine, vm, FIRST)
    engine.run(ReportProtected(vm=vm, node=FIRST, epoch=epoch_of(engine, vm)), node=FIRST)


async def test_node_without_reports(watch):
    watch.silent.add(FIRST)
    await assert_only(watch, "node-silent", "first", "systemctl status girginosvm")
    watch.silent.clear()
    await assert_all_end(watch)


async def test_unreachable_node_hides_all_that_is_on_it_without_ending_it(engine, watch):
    old, new = run_vm(engine, "old"), run_vm(engine, "new")
    report_vm(engine, old, "stopped", **BROKEN)
    await assert_only(watch, "vm-down", "old", "QEMU has no memory -> girginosvm vm show old")
    report_vm(engine, new, "crashed")
    report_checks(engine, FIRST, check_result("ports", "fail", "ports.deaf", "ports", ports="1997", port="1997"))
    add_pool(engine, FIRST, free_bytes=GIB * 5)
    watch.set_away(FIRST)
    await assert_only(watch, "node-unreachable", "first", "VMs on it: 2")
    assert watch.notices() == [("start", "vm-down", "old"), ("start", "node-unreachable", "first")]
    watch.set_away(FIRST, False)
    await watch.wait(100)  # until it reports again
    assert watch.listed() == [("vm-down", "old")]
    assert len(watch.notices()) == 3


async def test_maintenance_raises_nothing_until_it_ends(engine, watch):
    protect(engine, vm := run_vm(engine, "web"))
    engine.run(BeginMaintenance(node=SECOND))
    watch.set_away(SECOND)
    unprotect(engine, vm)
    await watch.wait(5 * HOUR_S)
    assert watch.proposed == []
    engine.run(EndMaintenance(node=SECOND))
    await assert_only(watch, "node-unreachable", "second", "unreachable")


async def test_orderly_reboot_raises_nothing_unless_the_host_stays_away(engine, watch):
    engine.run(BeginHostShutdown(node=FIRST), node=FIRST)
    watch.set_away(FIRST)
    await watch.wait(9 * MINUTE_S)
    assert watch.listed() == []
    await assert_only(watch, "node-unreachable", "first", "unreachable", within_s=2 * MINUTE_S)


async def test_critical_finding_hides_the_vms_that_it_keeps_down(engine, watch):
    report_vm(engine, vm := run_vm(engine, "web"), "unknown", **BROKEN)
    report_checks(engine, FIRST, NO_LIBVIRT, check_result("work", "warn", "work.fails", "work", why="x"))
    await assert_only(watch, "doctor", "first", "node first: libvirt does not respond -> on first: systemctl")
    report_checks(engine, FIRST)
    report_vm(engine, vm)
    await assert_all_end(watch)


async def test_faulty_tunnel_has_its_own_alert(engine, watch):
    report_checks(engine, FIRST, check_result("encryption", "fail", "encryption.faulty", "encryption", why="no answer"))
    await assert_only(watch, "encryption-faulty", "first", "is faulty: no answer")
    report_checks(engine, FIRST)
    await assert_all_end(watch)


async def test_finding_of_all_nodes_is_one_alert(engine, watch):
    for node in (FIRST, SECOND, THIRD):
        report_checks(engine, node, check_result("clock", "fail", "clock.ahead", "clock", name="h1", seconds=99))
    await assert_only(watch, "doctor", "clock", "the clock of h1 is 99 s ahead")


async def test_certificate_of_a_node_expires(engine, watch):
    report_checks(engine, FIRST, check_result("certificate", "warn", "certificate.server-ends", "raft", days=9))
    await assert_only(watch, "certificate-expiring", "first", "expires in 9 days", within_s=2 * HOUR_S)
    report_checks(engine, FIRST, check_result("certificate", "fail", "certificate.server-ended", "raft", days=1))
    await assert_only(watch, "certificate-expired", "first", "expired 1 days ago")
    assert [kind for kind, *_ in watch.notices()] == ["start", "start"]
    report_checks(engine, FIRST)
    await assert_all_end(watch)


async def test_pool_that_fills_up_has_one_alert_at_a_time(engine, watch):
    vm = run_vm(engine, "web")
    add_pool(engine, FIRST, free_bytes=5 * GIB)
    await assert_only(watch, "pool-low", "default", "storage pool default on first has less than")
    add_pool(engine, FIRST, free_bytes=0)
    report_vm(engine, vm, "paused", reason="ioerror")
    report_parts(engine, StoragePart(kind="pool", key="p", name="default", state="fail", findings="space-full"))
    report_checks(
        engine,
        FIRST,
        check_result("pool", "fail", "pool.full", "pool", name="default", free="0", all="1"),
        check_result("disk", "fail", "disk.room", "disk", free="0", all="1", where="/var", place="/var"),
    )
    await assert_only(watch, "pool-full", "default", "is full")
    add_pool(engine, FIRST, problem="not mounted", problem_code="pool-unavailable")
    await assert_only(watch, "pool-unavailable", "default", "cannot be used: not mounted")
    assert [kind for kind, *_ in watch.notices()] == ["start"] * 3
    add_pool(engine, FIRST)
    report_vm(engine, vm)
    report_parts(engine)
    report_checks(engine, FIRST)
    await assert_all_end(watch)


async def test_volume_group_need_not_be_on_a_node_without_disks_in_it(engine, watch):
    run_vm(engine, "web")
    for node in (FIRST, SECOND):
        add_pool(engine, node, problem="no such volume group", problem_code="volume-group-missing")
    await assert_only(watch, "pool-unavailable", "default", "on first")


async def test_disk_that_wears_out_and_fails(engine, watch):
    disk = {"kind": "disk", "key": "a", "name": "sda", "serial": "A1"}
    report_parts(engine, StoragePart(**disk, state="unknown", findings="smart-unsupported"))
    await watch.wait(HOUR_S)
    assert watch.listed() == []
    report_parts(engine, StoragePart(**disk, state="warn", findings="worn"))
    await assert_only(watch, "disk-warning", "sda", "node first: disk sda (serial number A1)")
    report_parts(engine, StoragePart(**disk, state="fail", findings="smart-failed worn"))
    await assert_only(watch, "disk-failed", "sda", "girginosvm node evacuate first")
    report_parts(engine)
    await assert_all_end(watch)


@pytest.mark.parametrize("end", [StopVm, DestroyVm])
@pytest.mark.parametrize(
    ("state", "fields"), [("crashed", {}), ("paused", {"reason": "ioerror"}), ("unknown", {"reason": "not responding"})]
)
async def test_vm_is_down_until_it_is_no_longer_wanted(engine, watch, state, fields, end):
    report_vm(engine, vm := run_vm(engine, "web", project="shop"), state, **fields)
    await assert_only(watch, "vm-down", "web", "girginosvm vm show shop/web")
    engine.run(end(vm=vm, force=True))
    await assert_all_end(watch)


@pytest.mark.parametrize("reason", ["", "unexplained", "internal error", "api error", "watchdog", "migration", "save"])
async def test_pause_that_nobody_wants_raises_an_alert(engine, watch, reason):
    report_vm(engine, run_vm(engine, "web"), "paused", reason=reason)
    await assert_only(watch, "vm-down", "web", f"does not: {reason or 'paused'}")


async def test_harmless_pauses_raise_nothing(engine, watch):
    report_vm(engine, run_vm(engine, "one"), "paused", reason="user")
    report_vm(engine, run_vm(engine, "two"), "paused", reason="asleep")
    engine.run(CreateSnapshot(vm=(vm := run_vm(engine, "three")), name="before", memory=True))
    report_vm(engine, vm, "paused", reason="snapshot")
    await watch.wait(HOUR_S)
    assert watch.listed() == []


async def test_guest_that_shuts_itself_down_raises_nothing(engine, watch):
    report_vm(engine, run_vm(engine, "web"), "stopped", reason="shutdown")
    await watch.wait(HOUR_S)
    assert watch.listed() == []


async def test_vm_that_crashes_again_and_again_has_one_alert(engine, watch):
    vm = run_vm(engine, "web")
    for _ in range(3):
        report_vm(engine, vm, "crashed")
        report_vm(engine, vm)
        await assert_only(watch, "vm-crashed", "web", "has crashed", within_s=10 * MINUTE_S)
    assert len(watch.notices()) == 1
    await assert_all_end(watch)


async def test_unprotected_vm(engine, watch):
    protect(engine, vm := run_vm(engine, "web"))
    unprotect(engine, vm)
    await assert_only(watch, "vm-unprotected", "web", "would not be taken over if its host failed: ")
    protect_again(engine, vm)
    await assert_all_end(watch)


async def test_disarmed_cluster_has_one_alert_for_all_vms(engine, watch):
    for name in ("web", "db"):
        protect(engine, run_vm(engine, name))
    engine.run(DisarmHa())
    await assert_only(watch, "vm-unprotected", "failover", "girginosvm ha arm")
    engine.run(ArmHa())
    await assert_all_end(watch)


async def test_split_brain_names_the_command_that_keeps_the_copy_in_use(engine, watch):
    protect(engine, vm := run_vm(engine, "web"))
    unprotect(engine, vm, "off")
    await assert_only(watch, "split-brain", "web", "girginosvm ha repair web --discard second")
    protect_again(engine, vm)
    await assert_all_end(watch)


@pytest.mark.parametrize(("names", "text"), [(["web"], "VM web has failed over"), (["db", "web"], "(2): db, web")])
async def test_failover_is_one_alert_for_the_failed_node(engine, watch, names, text):
    vms = [run_vm(engine, name) for name in names]
    for vm in vms:
        protect(engine, vm)
    watch.set_away(FIRST)
    await watch.wait(5)
    for vm in vms:
        report_copy(engine, vm, SECOND, connection="connecting")
        facts = {"epoch": epoch_of(engine, vm), "disk": "up-to-date", "connected": False, "lease_left_ms": 0}
        engine.run(DecideFailover(vm=vm, node=SECOND, **facts), node=SECOND)
        report_vm(engine, vm)
    await watch.wait(MINUTE_S)
    assert watch.listed() == [("failover", "first"), ("node-unreachable", "first")]
    assert text in watch.alerts(filter="rule=failover")[0].text
    await assert_only(watch, "node-unreachable", "first", "VMs on it: 0")


async def test_certificate_of_the_centers_expires(engine, watch):
    validity = {"valid_from_ms": watch.now_ms(), "valid_until_ms": watch.now_ms() + 90 * DAY_S * 1000}
    facts = {"source": "file", "chain": "PEM", "key": "sealed:1:c", "issuer": "CA", "fingerprint": "c" * 64}
    engine.run(StoreCertificate(names=("center.example.net",), **facts, **validity))
    await watch.wait(68 * DAY_S)
    assert watch.listed() == []
    await assert_only(watch, "certificate-expiring", "center certificate", "certificate set", within_s=2 * DAY_S)
    await assert_only(watch, "certificate-expired", "center certificate", "has expired on", within_s=21 * DAY_S)
    engine.run(RemoveCertificate())
    await watch.wait(HOUR_S)
    assert [notice[:2] for notice in watch.notices()[-2:]] == [
        ("end", "certificate-expiring"),
        ("end", "certificate-expired"),
    ]


async def test_turn_in_an_update_raises_nothing_and_a_stopped_update_does(engine, watch):
    def advance(step, **fields):
        update = find_update(engine.reader)
        engine.run(AdvanceUpdate(update=update.id, revision=update.revision, step=step, nodes=(FIRST,), **fields))

    engine.run(StartUpdate(from_release="1.0.0", to_release="1.1.0", sha256="0" * 64, size_bytes=1))
    for step in ("enroll", "begin", "turn"):
        advance(step)
    watch.set_away(FIRST)
    await watch.wait(8 * MINUTE_S)
    assert watch.proposed == []
    watch.set_away(FIRST, False)
    advance("give-up", code="update-node-silent")
    await assert_only(watch, "update-stopped", "1.1.0", "has stopped: node first")
    engine.run(AbandonUpdate())
    await assert_all_end(watch)


async def test_stopped_host_run_is_an_alert_until_a_user_decides(engine, watch):
    engine.run(StartHostRun(kind="reboot"))
    recorded_host_runs.decide(engine, "stop", FIRST, code="host-run-stalled")
    await assert_only(watch, "host-run-stopped", "reboot", "has stopped: node first")
    engine.run(CancelHostRun())
    await assert_all_end(watch)


async def test_restore_of_the_center_keeps_positions_and_is_an_alert_until_it_is_confirmed(engine, watch):
    watch.set_away(SECOND)
    await watch.wait(MINUTE_S)
    member = "99999999-2222-7333-8444-555555555555"
    restore = RestoreCluster(member=member, name="r1", restore=member, backup="b", backup_at_ms=1, backup_index=9)
    engine.run(restore, node=member)
    assert (watch.notices(), last_position(engine.reader)) == ([], 1)
    await watch.wait(2 * DAY_S)
    assert ("backups-paused", "restore") in watch.listed()
    engine.run(ConfirmRestore(confirm=True))
    await watch.wait(HOUR_S)
    assert ("end", "backups-paused", "restore") in watch.notices()


async def test_channel_that_cannot_deliver(engine, watch):
    def set_failing(since_ms):
        with contextlib.closing(open_writer(engine.path)) as db:
            db.execute(
                "INSERT OR REPLACE INTO alert_channel (id, created_index, name, kind, settings, secrets, revision, "
                "created_at_ms, notice_position, event_index, event_number, failing_since_ms, error) "
                "VALUES ('c', 1, 'ops', 'webhook', '{}', '', 1, 1, 0, 0, 0, ?, ?)",
                (since_ms, encode_message(Message("the server is busy"))),
            )

    set_failing(watch.now_ms())
    await assert_only(watch, "channel-failing", "ops", "the server is busy -> girginosvm alert channel test ops")
    set_failing(0)
    await assert_all_end(watch)
