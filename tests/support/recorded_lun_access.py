"""The part of the recorded log in which a LUN is claimed, and a node is admitted, uses it and is fenced."""

from __future__ import annotations

from girginosvm.core.storage.shared import LunSettings
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.replication.lun_access.fence_commands import BeginLunFence, FenceNode
from girginosvm.features.replication.lun_access.records import rows_for
from girginosvm.features.replication.lun_access.volume_commands import EndTurn, ReportVolumesEnded, TakeTurn
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.lun_access import LunEntries
from tests.support.recorded_recoveries import SPARE
from tests.support.replica_records import run_vm
from tests.support.shared_pools import add_shared_pool


def record_lun_access(log: LogRecorder) -> None:
    """The pool stays, with a VM, one more volume and a turn."""
    engine = log.engine
    if engine.reader.level < 5:
        return
    lun = LunEntries(engine, add_shared_pool(engine, "admitted", LunSettings(wwid="360014050123", trust_abort=True)))
    volumes = [f"{lun.row.path}/scratch-{number}" for number in range(2)]
    lun.claim(NODE, [lun.key(NODE)])
    lun.admit(NODE, host_key=lun.key(NODE))
    lun.admit(SPARE, is_forgotten=True)
    assert lun.record(SPARE, *volumes)
    assert not lun.record(NODE, volumes[0])
    lun.send(ReportVolumesEnded, SPARE, volumes=((volumes[1], rows_for(engine.reader, volumes)[1].number),))
    lun.send(EndTurn, SPARE, number=lun.take_turn(SPARE))
    log.run(FenceNode(pool=lun.id, node=SPARE))
    log.expect_refusal(
        "pool-unavailable", TakeTurn(node=SPARE, pool=lun.id, admission=lun.admission(SPARE)), node=SPARE
    )
    assert lun.send(BeginLunFence, NODE)["accepted"]
    lun.report_fence(NODE)
    assert lun.record(NODE, volumes[0])
    assert lun.take_turn(NODE)
    _record_kept_disk(log, lun)


def _record_kept_disk(log: LogRecorder, lun: LunEntries) -> None:
    """A node fails after a VM has left it, and before it has given up the disk. So it is fenced."""
    engine = log.engine
    log.run(ReportReachability(node=SPARE, away=False))
    lun.admit(SPARE)
    vm = run_vm(engine, "moved", node=SPARE, pool=lun.id)
    disk = engine.reader.value("SELECT path FROM vm_disk WHERE vm = ?", (vm,))
    assert lun.record(SPARE, disk)
    log.run(MigrateVm(vm=vm, target=NODE))
    generation = get_vm(engine.reader, vm).generation
    log.run(ReportTargetReady(vm=vm, node=NODE, generation=generation, port=49152))
    log.run(CompleteMigration(vm=vm, node=SPARE, generation=generation), node=SPARE)
    log.run(ReportReachability(node=SPARE, away=True))
    assert not lun.record(NODE, disk)
