"""The part of the recorded log about replicated disks. A VM gets them, moves, is taken over, and gives them up."""

from __future__ import annotations

from functools import partial
from typing import Any

from girginosvm.core.action import Command
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.ha.drill.commands import BeginComparison, MoveForDrill, ReportDrill, StartDrill
from girginosvm.features.ha.failover.commands import (
    CreateReplicas,
    PrepareVm,
    PromoteReplica,
    RecoverReplicas,
    UnprepareVm,
)
from girginosvm.features.ha.failover.failed_starts import MoveAfterFailedStart
from girginosvm.features.ha.failover.failover import DecideFailover, ReportNetworkOpen
from girginosvm.features.ha.failover.policy_commands import (
    ArmHa,
    DisarmHa,
    EndHold,
    PauseFailover,
    ReportHaSettings,
    ResumeFailover,
)
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.ha.planned_move.failback_commands import EndFailback, FailBack, FailBackAutomatically
from girginosvm.features.ha.planned_move.host_shutdown_commands import (
    BeginHostShutdown,
    EndHostShutdown,
    MoveBeforeShutdown,
)
from girginosvm.features.ha.planned_move.lost_devices_commands import MoveAfterLostDevice, ReportLostUplinks
from girginosvm.features.ha.reprotection.commands import GiveUpNewCopy, ReplaceLostCopy
from girginosvm.features.ha.reprotection.wish_commands import FulfilProtection
from girginosvm.features.replication.firmware.tpm_commands import ReportTpm
from girginosvm.features.replication.firmware.uefi_commands import ReportUefiVariables
from girginosvm.features.replication.liveness.commands import ForgetNetworkGaps, ReportDeadAfter, ReportNetworkGap
from girginosvm.features.replication.protection.commands import ReportProtected, ReportUnprotected
from girginosvm.features.replication.protection.failover_policy import Policy
from girginosvm.features.replication.replica.reports import ReportKeptCopy, ReportReplica, ReportReplicaRemoved
from girginosvm.features.replication.replication_network.commands import ReportReplicationAddress
from girginosvm.features.replication.replication_network.migration_network import SetMigrationNetwork
from girginosvm.features.replication.reserve.commands import SetReserve
from girginosvm.features.storage.pool.commands import ForgetDisk, ReportDisk
from girginosvm.features.vm.disk_change.reports import CommitDiskChange, ReportDiskChange
from girginosvm.features.vm.hardware.disks import AddDisk, DetachDisk, GrowDisk
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.evacuation import BringVmBack
from girginosvm.features.vm.migration.reports import CompleteMigration, EndMigration, ReportLeftover, ReportTargetReady
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, DeleteSnapshot
from girginosvm.features.vm.snapshot.standby import AskStandbyForSnapshot, ReportStandbySnapshot
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.log_recorder import ADA, LogRecorder

OTHER = "n2"


def record_replicas(log: LogRecorder, vm: str, fast: str) -> None:
    """``vm`` runs on NODE. ``fast`` is another storage pool."""
    _replace_disks(log, vm, fast)
    log.expect_refusal("not-looked-up", PrepareVm(vm=vm))
    log.expect_refusal("not-replicated", UnprepareVm(vm=vm))
    log.expect_refusal("not-replicated", PromoteReplica(vm=vm))
    log.run(CreateReplicas(vm=vm, secret="sealed:1:x"), actor=ADA)
    log.run(
        EndMigration(vm=vm, node=NODE, generation=_generation(log, vm), problem_code="program-failed", problem="no")
    )
    _confirm(log, vm, NODE)
    log.expect_refusal("replica-leftover", CreateReplicas(vm=vm, secret="sealed:1:x"))
    for node in (NODE, OTHER):
        log.run(ReportReplicaRemoved(vm=vm, node=node), node=node)
    log.run(CreateReplicas(vm=vm, target=OTHER, secret="sealed:1:x"), actor=ADA)
    log.run(CompleteMigration(vm=vm, node=NODE, generation=_generation(log, vm)))
    _confirm(log, vm, NODE)
    log.expect_refusal("replica-exists", CreateReplicas(vm=vm, secret="sealed:1:x"))
    log.expect_refusal("replica-exists", MigrateVm(vm=vm, pool=fast))
    log.expect_refusal("replica-outdated", MigrateVm(vm=vm))
    _report_copies(log, vm)
    log.expect_refusal("replica-elsewhere", MigrateVm(vm=vm, target=OTHER, pool=fast))
    log.run(MigrateVm(vm=vm))
    generation = _generation(log, vm)
    log.run(ReportTargetReady(vm=vm, node=OTHER, generation=generation, port=49152), node=OTHER)
    log.run(CompleteMigration(vm=vm, node=NODE, generation=generation))
    _confirm(log, vm, OTHER)
    _take_over(log, vm)
    _fail_over(log, vm)
    _report_variables(log, vm)
    _lose_own_copy(log, vm)
    _change_network(log, vm)
    _change_disks(log, vm)
    _take_snapshot(log, vm)
    log.run(UnprepareVm(vm=vm))
    log.run(CompleteMigration(vm=vm, node=NODE, generation=_generation(log, vm)))
    _confirm(log, vm, NODE)
    log.run(ReportKeptCopy(vm=vm, node=NODE, is_current=False))
    earlier = log.engine.rows("SELECT id FROM disk_kept")
    for node in (NODE, OTHER):
        log.run(ReportReplicaRemoved(vm=vm, node=node), node=node)
    for disk in log.engine.rows("SELECT id FROM disk_kept ORDER BY id"):
        if disk not in earlier:
            log.run(ForgetDisk(disk=disk["id"]))
    assert log.engine.rows("SELECT count(*) AS count FROM replica_set") == [{"count": 0}]


def _replace_disks(log: LogRecorder, vm: str, fast: str) -> None:
    """The disks move to another pool and back."""
    default = log.id("pool", "default")
    log.expect_refusal("same-pool", MigrateVm(vm=vm, pool=_pool(log, vm)))
    for pool in (fast, default) if _pool(log, vm) == default else (default, fast, default):
        log.run(MigrateVm(vm=vm, pool=pool))
        log.run(CompleteMigration(vm=vm, node=NODE, generation=_generation(log, vm)))
        _confirm(log, vm, NODE)


def _take_over(log: LogRecorder, vm: str) -> None:
    """The VM's node fails, and returns with a copy that differs."""
    log.expect_refusal("node-answers", PromoteReplica(vm=vm))
    log.run(ReportReachability(node=OTHER, away=True))
    _report_copies(log, vm, disk="inconsistent", connection="connecting")
    log.expect_refusal("replica-outdated", PromoteReplica(vm=vm))
    log.run(PromoteReplica(vm=vm, force=True), actor=ADA)
    log.run(ReportReachability(node=OTHER, away=False), node=OTHER)
    _confirm(log, vm, NODE, leftover=OTHER)
    _report_copies(log, vm, connection="off")
    log.expect_refusal("vm-required", RecoverReplicas(discard=OTHER))
    log.expect_refusal("replica-in-use", RecoverReplicas(vm=vm, discard=NODE))
    log.run(RecoverReplicas())
    log.run(RecoverReplicas(vm=vm))
    log.run(RecoverReplicas(vm=vm, discard=OTHER), actor=ADA)
    _report_copies(log, vm)


def _fail_over(log: LogRecorder, vm: str) -> None:
    """The VM fails over to the other node and back, and is then on hold."""
    log.expect_refusal("ha-few-nodes", ArmHa())
    for scope in ("none", "domain", "node"):
        log.run(SetReserve(scope=scope), actor=ADA)
    log.run(ReportHaSettings(node=NODE, policy=Policy(armed=True, flap_threshold=2)))
    log.run(ReportDeadAfter(node=NODE, dead_after_ms=1000))
    log.run(ReportNetworkGap(node=NODE, silent_node=OTHER, gap_ms=700))
    log.run(ForgetNetworkGaps(node=NODE))
    log.run(ReportDeadAfter(node=NODE, dead_after_ms=0))
    log.run(ReportDeadAfter(node=NODE))
    log.run(ChangeHaSettings(vm=vm, priority=5), actor=ADA)
    for node, standby in ((NODE, OTHER), (OTHER, NODE)):
        log.run(ReportUnprotected(vm=vm, node=node, connected=False), node=node)
        (row,) = log.engine.rows("SELECT epoch FROM replica_set")
        log.run(ReportProtected(vm=vm, node=node, epoch=row["epoch"]), node=node)
        log.run(ReportReachability(node=node, away=True), node=standby)
        log.engine.ahead_ms += 4000
        facts = {"epoch": row["epoch"] + 1, "disk": "up-to-date", "connected": False, "lease_left_ms": -5}
        if standby == NODE:
            facts |= {"connected": True, "lease_left_ms": 5000, "rule": "fast", "silent_ms": 850}
        for command in (PauseFailover(vm=vm), ResumeFailover(vm=vm)):
            log.run(command, actor=ADA)
            log.run(DecideFailover(vm=vm, node=standby, **facts), node=standby)
        log.run(ReportReachability(node=node, away=False), node=node)
        _confirm(log, vm, standby, leftover=node)
        _report_copies(log, vm, is_primary=True)
        assert log.run(ReportNetworkOpen(vm=vm, node=standby), node=standby)["accepted"]
    assert [row["action"] for row in log.engine.rows("SELECT action FROM ha_decision ORDER BY number")] == [
        "hold",
        "failover",
    ] * 2
    log.run(EndHold(vm=vm), actor=ADA)
    _leave_connected_hosts(log, vm)
    _hand_over(log, vm)
    _move_without_failover(log, vm)
    log.run(DisarmHa(), actor=ADA)


def _leave_connected_hosts(log: LogRecorder, vm: str) -> None:
    """A user takes the VM from an unreachable node whose host is on. Later the other node offers it back."""
    for node, standby in ((NODE, OTHER), (OTHER, NODE)):
        (row,) = log.engine.rows("SELECT epoch FROM replica_set")
        log.run(ReportProtected(vm=vm, node=node, epoch=row["epoch"]), node=node)
        log.run(ReportReachability(node=node, away=True), node=standby)
        if node == NODE:
            log.run(PromoteReplica(vm=vm, force=True), actor=ADA, node=standby)
        else:
            facts = {"epoch": row["epoch"] + 1, "disk": "up-to-date", "connected": True, "lease_left_ms": 5000}
            answer = log.run(DecideFailover(vm=vm, node=standby, rule="offered", **facts), node=standby)
            assert answer == {"action": "failover"}
        log.run(ReportReachability(node=node, away=False), node=node)
        _confirm(log, vm, standby, leftover=node)
        _report_copies(log, vm, is_primary=True)
        assert log.run(ReportNetworkOpen(vm=vm, node=standby), node=standby)["accepted"]
    log.run(EndHold(vm=vm), actor=ADA)


def _change_disks(log: LogRecorder, vm: str) -> None:
    """The VM gets a disk, which grows and is removed again. Its enlargement fails at first."""

    def begin(command: Command, *steps: tuple[str, str], problem_code: str = "") -> None:
        log.run(command, actor=ADA)
        task = log.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)[0]["created_index"]
        report(*steps, problem_code=problem_code)
        if not problem_code:
            log.run(CommitDiskChange(vm=vm, node=NODE, change=task, is_current=True))
        log.run(ReportTask(vm=vm, node=NODE, task=task, result={}, problem_code=problem_code))
        log.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=_generation(log, vm)))

    def report(*steps: tuple[str, str], problem_code: str = "") -> None:
        for node, step in steps:
            change = log.engine.rows("SELECT created_index FROM disk_change")[0]["created_index"]
            done = ReportDiskChange(vm=vm, node=node, change=change, step=step, problem_code=problem_code)
            assert log.run(done, node=node)["accepted"]

    def on_both(*steps: str) -> list[tuple[str, str]]:
        return [(node, step) for step in steps for node in (OTHER, NODE)]

    _report_copies(log, vm, connection="connecting")
    log.expect_refusal("replica-not-ready", AddDisk(vm=vm, size_gb=1))
    _report_copies(log, vm)
    begin(AddDisk(vm=vm, size_gb=1), *on_both("create", "creating", "attach"))
    number = log.engine.rows("SELECT n FROM replica_disk WHERE vm = ? AND volume IS NOT NULL", vm)[0]["n"]
    for problem_code in ("volume-failed", ""):
        begin(GrowDisk(vm=vm, number=number, size_gb=2), (OTHER, "extend"), problem_code=problem_code)
    begin(DetachDisk(vm=vm, number=number, purge=True))
    log.expect_refusal("replica-leftover", AddDisk(vm=vm, size_gb=1))
    report(*on_both("release", "released", "drop", "delete"))


def _take_snapshot(log: LogRecorder, vm: str) -> None:
    """Both nodes make a snapshot, and delete it again."""
    log.run(CreateSnapshot(vm=vm, name="both"), actor=ADA)
    (task,) = log.engine.rows("SELECT created_index, task ->> 'id' AS snapshot FROM vm_task WHERE vm = ?", vm)
    log.run(AskStandbyForSnapshot(vm=vm, node=NODE, task=task["created_index"], snapshot=task["snapshot"]))
    request = log.engine.rows("SELECT created_index FROM snapshot_standby")[0]["created_index"]
    assert log.run(ReportStandbySnapshot(vm=vm, node=OTHER, request=request, is_taken=True), node=OTHER)["accepted"]
    result = {"consistency": "frozen", "allocated_bytes": 0, "disk0_bytes": 1, "is_on_standby": 1}
    log.run(ReportTask(vm=vm, node=NODE, task=task["created_index"], result=result))
    log.run(DeleteSnapshot(vm=vm, snapshot="both"), actor=ADA)
    (task,) = log.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)
    log.run(ReportTask(vm=vm, node=NODE, task=task["created_index"], result={}))
    for disk in log.engine.rows("SELECT id, node FROM disk_kept WHERE path GLOB '*-snap*' ORDER BY id"):
        log.run(ReportDisk(disk=disk["id"], node=disk["node"]), node=disk["node"])


def _lose_own_copy(log: LogRecorder, vm: str) -> None:
    """The copy on the VM's node has an error, and is attached again."""
    state = {"vm": vm, "node": NODE, "is_primary": True, "connection": "connected", "peer_disk": "up-to-date"}
    log.run(ReportReplica(disk="missing", problem_code="replica-detached", problem="an error", **state))
    log.run(RecoverReplicas(vm=vm))
    log.run(ReportReplica(disk="up-to-date", **state))
    log.run(ReportKeptCopy(vm=vm, node=NODE, is_current=True))  # without an effect, since the VM exists


def _change_network(log: LogRecorder, vm: str) -> None:
    """The copies move to a replication network and back. No copy is lost, so none is replaced."""
    for node, address in ((NODE, "10.20.0.1"), (OTHER, "10.20.0.2"), (NODE, "")):
        log.run(ReportReplicationAddress(node=node, address=address), node=node)
    for network in ("replication", "cluster", "default") if log.engine.reader.level >= 5 else ():
        log.run(SetMigrationNetwork(node=NODE, network=network))
    log.run(ReplaceLostCopy(vm=vm, node=NODE, secret="sealed:1:y"))
    assert not log.run(FulfilProtection(vm=vm, node=NODE, secret="sealed:1:y"))["accepted"]
    assert not log.run(GiveUpNewCopy(vm=vm, node=NODE, epoch=0, minutes=10))["accepted"]


def _report_variables(log: LogRecorder, vm: str) -> None:
    report = partial(ReportUefiVariables, vm=vm, node=NODE, generation=_generation(log, vm))
    log.run(report(problem="unreadable"))
    log.run(report(forget=True))
    log.run(report(variables="sealed:1:x", digest="1"))
    log.run(report(problem="postponed"))
    log.expect_refusal("generation-stale", report(generation=1))
    for fields in ({"problem": "unreadable"}, {"forget": True}, {"state": "sealed:1:x", "digest": "1"}):
        log.run(ReportTpm(vm=vm, node=NODE, generation=_generation(log, vm), **fields))


def _hand_over(log: LogRecorder, vm: str) -> None:
    """The VM does not start, and moves to the other node. It does not start there either, and a user moves it back."""
    for node, standby in ((NODE, OTHER), (OTHER, NODE)):
        _report_copies(log, vm)
        failure = {"problem_code": "libvirt-refused", "problem": "QEMU has ended"}
        log.run(ReportVm(vm=vm, node=node, state="stopped", **failure), node=node)
        if node == NODE:
            assert log.run(MoveAfterFailedStart(vm=vm, node=node, generation=_generation(log, vm)))["accepted"]
        else:
            log.run(MigrateVm(vm=vm), actor=ADA)
        log.run(CompleteMigration(vm=vm, node=node, generation=_generation(log, vm)), node=node)
        _confirm(log, vm, standby, leftover=node)


def _move_without_failover(log: LogRecorder, vm: str) -> None:
    """The VM leaves NODE for its reboot, and twice for a lost disk. It returns each time, in another way."""

    def arrive(source: str, target: str) -> None:
        generation = _generation(log, vm)
        log.run(ReportTargetReady(vm=vm, node=target, generation=generation, port=49152), node=target)
        log.run(CompleteMigration(vm=vm, node=source, generation=generation), node=source)
        _confirm(log, vm, target, leftover=source)
        _report_copies(log, vm, peer_disk="up-to-date")

    def lose_disk() -> None:
        log.run(EndHold(vm=vm), actor=ADA)
        state = {"is_primary": True, "connection": "connected", "peer_disk": "up-to-date", "problem": "an error"}
        log.run(ReportReplica(vm=vm, node=NODE, disk="missing", problem_code="replica-detached", **state))
        assert log.run(MoveAfterLostDevice(vm=vm, node=NODE, generation=_generation(log, vm)))["accepted"]
        arrive(NODE, OTHER)

    assert not log.run(BeginComparison(vm=vm, node=NODE))["accepted"]
    for depth, result in (("check", "failed"), ("compare", "skipped"), ("switch", "passed")):
        log.run(StartDrill(vm=vm, depth=depth), actor=ADA)
        drill = log.engine.rows("SELECT created_index FROM drill_run")[0]["created_index"]
        if depth == "switch":
            assert log.run(MoveForDrill(vm=vm, node=NODE, drill=drill))["accepted"]
            arrive(NODE, OTHER)
            log.run(BringVmBack(vm=vm, node=NODE))
            arrive(OTHER, NODE)
        assert log.run(ReportDrill(vm=vm, node=NODE, drill=drill, result=result))["accepted"]
    log.run(BeginHostShutdown(node=NODE))
    assert log.run(MoveBeforeShutdown(vm=vm, node=NODE))["accepted"]
    arrive(NODE, OTHER)
    log.run(EndHostShutdown(node=NODE))
    log.run(BringVmBack(vm=vm, node=NODE))
    arrive(OTHER, NODE)
    for bridges in (("br-lan",), ()):
        log.run(ReportLostUplinks(node=NODE, bridges=bridges))
    lose_disk()
    assert log.run(FailBack(node=NODE), actor=ADA)["vms"]
    log.run(BringVmBack(vm=vm, node=NODE))
    arrive(OTHER, NODE)
    log.run(ChangeHaSettings(vm=vm, failback=True), actor=ADA)
    lose_disk()
    (row,) = log.engine.rows("SELECT epoch FROM replica_set")
    log.run(ReportProtected(vm=vm, node=OTHER, epoch=row["epoch"]), node=OTHER)
    if log.engine.reader.level >= 5:  # a decision from an earlier epoch
        late = EndFailback(vm=vm, node=NODE, epoch=row["epoch"], why=phrase("the migration was cancelled"))
        assert not log.run(late)["accepted"]
    assert log.run(FailBackAutomatically(vm=vm, node=NODE, epoch=row["epoch"] + 1))["accepted"]
    arrive(OTHER, NODE)
    log.run(ChangeHaSettings(vm=vm, failback=False), actor=ADA)


def _report_copies(log: LogRecorder, vm: str, **fields: Any) -> None:
    state = {"disk": "up-to-date", "connection": "connected", "is_primary": False} | fields
    for node in (NODE, OTHER):
        log.run(ReportReplica(vm=vm, node=node, **state), node=node)


def _confirm(log: LogRecorder, vm: str, node: str, *, leftover: str = NODE) -> None:
    """The VM runs on ``node`` in its present generation, and what it has left is deleted."""
    generation = _generation(log, vm)
    log.run(ReportVm(vm=vm, node=node, state="running", observed_generation=generation), node=node)
    log.run(ReportLeftover(vm=vm, node=leftover, generation=generation - 1), node=leftover)


def _generation(log: LogRecorder, vm: str) -> int:
    return int(log.engine.rows("SELECT generation FROM vm WHERE id = ?", vm)[0]["generation"])


def _pool(log: LogRecorder, vm: str) -> str:
    return str(log.engine.rows("SELECT pool FROM vm_disk WHERE vm = ?", vm)[0]["pool"])
