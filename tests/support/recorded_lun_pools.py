"""The part of the recorded log in which a LUN fails one test, passes another, and is released from its pool."""

from __future__ import annotations

from msgspec.structs import replace

from girginosvm.core.storage.shared import LunSettings
from girginosvm.features.storage.lun_pool import commands
from girginosvm.features.storage.lun_pool.records import LunFigures
from girginosvm.features.storage.pool.commands import RemovePool
from girginosvm.features.storage.shared_pool.commands import StorePoolSettings
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.shared_pools import PROVED

_WWID = "36001405000000000000000000000c0de"


def record_lun_pools(log: LogRecorder) -> None:
    """Nothing stays."""
    if log.engine.reader.level < 5:
        return
    settings = LunSettings(wwid=_WWID)
    begin = commands.BeginLunTrial(wwid=_WWID, work="first", node=NODE, name="tested")
    store = commands.StoreLunPool(name="tested", settings=settings, work="first", proof=PROVED)
    log.run(begin)
    log.expect_refusal("pool-in-use", replace(begin, work="second"))
    log.run(commands.EndLunWork(wwid=_WWID, work="first"))
    log.expect_refusal("pool-changed", store)
    log.run(commands.EndLunWork(wwid=_WWID, work="first", is_released=True))
    log.run(replace(begin, work="second"))
    pool = log.run(replace(store, work="second"))["pool"]
    log.run(commands.RecordInitiators(pool=pool, node=NODE, names=("iqn.2027-01.test:h1",)))
    figures = LunFigures(paths=2, paths_up=1, size_bytes=2**40, registrations=2)
    log.run(commands.ReportLunPaths(pool=pool, node=NODE, figures=figures))
    log.run(StorePoolSettings(pool=pool, revision=1, settings=replace(settings, trust_abort=True), key=""))
    log.run(RemovePool(pool=pool))
    log.run(commands.EndLunWork(wwid=_WWID, work=pool, is_released=True))
