"""The part of the recorded log in which a pool on Ceph is created, changed, lost to another cluster and claimed."""

from __future__ import annotations

from msgspec.structs import replace

from girginosvm.features.storage.pool.commands import ForgetDisk
from girginosvm.features.storage.shared_pool import commands
from girginosvm.features.storage.shared_pool.records import FenceProof, OrphanDisk, UnknownClient
from girginosvm.features.storage.shared_pool.reports import ReportPoolSurvey, ReportSharedPool
from girginosvm.features.storage.shared_pool.unused_disks import ReportUnusedDisks
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.shared_pools import CEPH, PROVED, pool_command, report_shared_pool


def record_shared_pools(log: LogRecorder) -> None:
    """The pool stays."""
    settings = replace(CEPH, pool="archive")
    pool = log.run(pool_command("archive", settings, key="sealed:1:a"))["pool"]
    log.expect_refusal("pool-exists", pool_command("again", settings, key="sealed:1:a"))
    report_shared_pool(log.engine, pool, NODE)
    log.run(commands.StoreFenceProof(pool=pool, revision=1, proof=FenceProof(result="failed", problem="no rights")))
    log.run(commands.StorePoolSettings(pool=pool, revision=1, settings=settings, key="sealed:1:b", proof=PROVED))
    log.run(ReportSharedPool(pool=pool, node=NODE, revision=2, problem_code="pool-foreign"))
    log.run(commands.StorePoolClaim(pool=pool, revision=3))
    report_shared_pool(log.engine, pool, NODE)
    orphans = tuple(OrphanDisk(path=f"rbd:archive/{pool}-{n}", size_bytes=2**30) for n in range(2))
    client = UnknownClient(path=orphans[1].path, address="192.0.2.9:0/1")
    log.run(ReportPoolSurvey(pool=pool, node=NODE, orphans=orphans, clients=(client,)))
    if log.engine.reader.level >= 5:
        log.run(ReportUnusedDisks(pool=pool, node=NODE, revision=4, found=orphans, gone=(client.path,)))
    disk = log.run(commands.StoreOrphan(pool=pool, revision=4, path=orphans[0].path, size_bytes=2**30))["disk"]
    log.run(ForgetDisk(disk=disk))
