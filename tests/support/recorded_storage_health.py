"""The part of the recorded log in which a disk wears out, fails and is replaced."""

from __future__ import annotations

from msgspec.structs import replace

from girginosvm.features.storage.health.commands import ReportStorageHealth
from girginosvm.features.storage.health.records import StoragePart
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_storage_health(log: LogRecorder) -> None:
    if log.engine.reader.level < 3:
        return
    disk = StoragePart(kind="disk", key="a", name="sda", state="ok", serial="A1", media="ssd", pools="default")
    array = StoragePart(kind="raid", key="md0", name="md0", state="fail", findings="raid-degraded")
    for parts in (
        (disk,),
        (replace(disk, state="warn", findings="worn"),),
        (replace(disk, state="fail", findings="missing"), array),
        (replace(disk, key="b", serial="B2"),),
    ):
        log.run(ReportStorageHealth(node=NODE, parts=parts))
