"""The part of the recorded log in which a pool is made on empty disks, extended, removed and released."""

from __future__ import annotations

from girginosvm.features.storage.pool.acceptance import AcceptPool
from girginosvm.features.storage.pool.commands import RemovePool, ReportPool
from girginosvm.features.storage.pool_disks.commands import ReportDiskWork, StoreDiskRelease, StorePoolDisks
from girginosvm.features.storage.pool_encryption.commands import (
    ReportPoolEncryption,
    ReportUnlock,
    StorePoolKey,
    UnlockPool,
)
from girginosvm.features.transfer.vm_export.commands import ExportVm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.replica_records import run_vm


def record_pool_disks(log: LogRecorder) -> None:
    """The release still waits for its node."""
    made = log.run(StorePoolDisks(name="nvme", disks={NODE: ("eui.1",)}))
    extend = StorePoolDisks(name="nvme", pool=made["pool"], disks={NODE: ("eui.2",)})
    log.expect_refusal("pool-disks-busy", extend)
    log.run(ReportDiskWork(operation=made["operation"], node=NODE))
    operation = log.run(extend)["operation"]
    log.run(ReportDiskWork(operation=operation, node=NODE, problem_code="disk-not-empty", problem="it is read-only"))
    release = StoreDiskRelease(name="nvme", nodes=(NODE,))
    log.expect_refusal("pool-in-use", release)
    log.run(RemovePool(pool=made["pool"]))
    log.run(release)
    _record_encrypted_pool(log)


def _record_encrypted_pool(log: LogRecorder) -> None:
    """One pool is locked, and waits to be unlocked a second time. The other one is erased."""
    pools = {}
    for name in ("safe", "erased"):
        made = log.run(StorePoolDisks(name=name, disks={NODE: (name,)}, key_id="first", key="sealed"))
        log.run(ReportPoolEncryption(name=name, node=NODE, host="h", host_key="tpm"))
        log.run(ReportDiskWork(operation=made["operation"], node=NODE))
        pools[name] = made["pool"]
    log.run(StorePoolKey(name="safe", key_id="second", key="sealed"))
    _export_vm(log, pools["safe"])
    sizes = {"capacity_bytes": 0, "free_bytes": 0, "allocated_bytes": 0}
    log.run(ReportPool(pool=pools["safe"], node=NODE, problem="it is locked", problem_code="pool-locked", **sizes))
    log.expect_refusal("pool-locked", AcceptPool(pool=pools["safe"], node=NODE))
    log.expect_refusal("pool-not-encrypted", UnlockPool(pool=log.id("pool", "default"), node=NODE))
    log.run(UnlockPool(pool=pools["safe"], node=NODE))
    request = log.engine.rows("SELECT id FROM pool_unlock")[0]["id"]
    log.run(ReportUnlock(request=request, node=NODE, problem_code="pool-locked", problem="no key opens it"))
    log.run(UnlockPool(pool=pools["safe"], node=NODE))
    log.run(ReportDiskWork(operation=log.run(RemovePool(pool=pools["erased"]))["operation"], node=NODE))


def _export_vm(log: LogRecorder, pool: str) -> None:
    """Let the data of a VM leave its encrypted pool."""
    log.run(ReportPool(pool=pool, node=NODE, capacity_bytes=2**40, free_bytes=2**40, allocated_bytes=0))
    log.run(ExportVm(vm=run_vm(log.engine, "secret", node=NODE, pool=pool)))
