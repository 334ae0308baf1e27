"""The part of the recorded log in which a LUN is claimed, and a node is admitted, uses it and is fenced."""

from __future__ import annotations

from girginosvm.core.storage.shared import LunSettings
from girginosvm.features.replication.lun_access.fence_commands import BeginLunFence, FenceNode
from girginosvm.features.replication.lun_access.records import rows_for
from girginosvm.features.replication.lun_access.volume_commands import EndTurn, ReportVolumesEnded, TakeTurn
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.lun_access import LunEntries
from tests.support.recorded_recoveries import SPARE
from tests.support.shared_pools import add_shared_pool


def record_lun_access(log: LogRecorder) -> None:
    """The pool stays, with one volume and a turn."""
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
