"""The checks of who else uses the storage of VMs, and of shared pools."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.monitoring.alert.rules.luns import lun_findings
from girginosvm.features.monitoring.alert.rules.shared_pools import waiting_fences
from girginosvm.features.monitoring.diagnostics.facts import Facts, Situation
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check, State
from girginosvm.features.replication.protection.service import PREPARED_VMS
from girginosvm.features.storage.pool_encryption.records import KeyState, key_states
from girginosvm.features.storage.shared_pool import records, service
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.reader import Reader

# Monitors with their default settings need 0.7 s, and with a short ``paxos_propose_interval`` 0.1 s.
_SLOW_FENCE_MS: Final = 400
_LISTED: Final = 5
_PREPARED: Final = f"SELECT 1 FROM vm_disk WHERE pool = ? AND vm IN ({PREPARED_VMS}) LIMIT 1"


def check_guest_storage(facts: Facts) -> list[Check]:
    """No other node uses the directory of a pool, and the host does not read the disks of guests."""
    storage = facts.guest_storage
    if storage is None:
        return []
    results = [
        check_result("pool", "warn", "pool.shared", "pool.shared", path=path, names=", ".join(others))
        for path, others in storage.shared_directories
    ]
    if storage.lacks_rule:
        results.append(check_result("pool", "warn", "pool.no-rule", "pool.no-rule"))
    if storage.holders:
        devices = ", ".join(dict.fromkeys(holder for holder, _ in storage.holders))
        holder, disk = storage.holders[0]
        results.append(check_result("pool", "warn", "pool.held", "pool.held", names=devices, name=holder, disk=disk))
    return results


def check_encrypted_pools(situation: Situation) -> list[Check]:
    """This host has unlocked its encrypted pools, and will do so after its next boot."""
    node = node_name(situation.db, situation.node)
    return [_check_key(state, node) for state in key_states(situation.db) if state.node == situation.node]


def _check_key(state: KeyState, node: str) -> Check:
    name, why = state.name, state.problem or "its disks cannot be unlocked"
    if state.is_locked:
        return check_result("pool", "fail", "pool.locked", "pool.unlock", name=name, node=node, why=why)
    if state.host_key == "missing":
        return check_result("pool", "fail", "pool.key-missing", "pool.unlock", name=name, node=node, why=why)
    if not state.host_key:
        return check_result("pool", "warn", "pool.clear", "pool.clear", name=name)
    if state.problem:
        return check_result("pool", "warn", "pool.unsealed", "pool.unsealed", name=name, node=node)
    return check_result("pool", "ok", "pool.key-tpm" if state.host_key == "tpm" else "pool.key-file", name=name)


def check_shared_pools(situation: Situation) -> list[Check]:
    """No guest waits for a shared pool, the storage is healthy, and its fence is proved.

    Only the database is asked, because the storage may hang. The check of all pools reports those that are not claimed.
    """
    db, results = situation.db, list[Check]()
    for pool in records.shared_pools(db):
        if pool.is_claimed:
            is_current = service.reaches(db, pool.id, situation.node)
            results += (*_waits(db, pool), *(_findings(db, pool) if is_current else ()), _fence(db, pool))
            results += _on_lun(db, pool, situation.now_ms)
    return results


def _listed(vms: tuple[str, ...]) -> dict[str, str | int]:
    return {"count": len(vms), "names": ", ".join(vms[:_LISTED]) + ", ..." * (len(vms) > _LISTED)}


def _waits(db: Reader, pool: SharedPool) -> Iterator[Check]:
    if waiting := tuple(service.waiting_vms(db, pool)):
        yield check_result("pool", "fail", "pool.waiting", "pool.show", name=pool.name, **_listed(waiting))
    if unfenced := tuple(fence.name for fence in waiting_fences(db) if fence.pool == pool.id):
        yield check_result("pool", "fail", "pool.fencing", "pool.fencing", name=pool.name, **_listed(unfenced))


def _findings(db: Reader, pool: SharedPool) -> Iterator[Check]:
    name, why = pool.name, pool.health_detail or pool.health
    if pool.is_full:
        yield check_result("pool", "fail", "pool.no-writes", "pool", name=name)
    if pool.health in ("warning", "error"):
        yield check_result(
            "pool", "fail" if pool.health == "error" else "warn", "pool.ceph", "pool.ceph", name=name, why=why
        )
    if clients := records.unknown_clients_in(db, pool.id):
        yield check_result("pool", "fail", "pool.clients", "pool.show", name=name, count=len(clients))
    if orphans := records.orphans_in(db, pool.id):
        yield check_result("pool", "warn", "pool.orphans", "pool.show", name=name, count=len(orphans))


def _on_lun(db: Reader, pool: SharedPool, now_ms: int) -> Iterator[Check]:
    for kind, text, advice in lun_findings(db, pool, now_ms):
        state: State = "fail" if kind in ("forgotten", "waiting") else "warn"
        yield check_result("pool", state, "pool.lun", "pool.lun", name=pool.name, what=[text], remedy=[advice])


def _fence(db: Reader, pool: SharedPool) -> Check:
    name = pool.name
    if pool.fence == "failed":
        return check_result("pool", "warn", "pool.fence-failed", "pool.check", name=name, why=pool.fence_problem)
    if pool.fence != "proved":
        return check_result("pool", "warn", "pool.fence-untried", "pool.check", name=name)
    # Ceph's default is safe, and may not be the user's to change. So this is advice, and no warning.
    if pool.kind.fence == "blocklist" and pool.fence_ms > _SLOW_FENCE_MS and db.one(_PREPARED, (pool.id,)):
        return check_result("pool", "ok", "pool.fence-slow", name=name, ms=pool.fence_ms)
    return check_result("pool", "ok", "pool.fence-ok", name=name)
