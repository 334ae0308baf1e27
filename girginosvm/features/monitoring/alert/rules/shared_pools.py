"""Rules about shared pools. Such a pool has one alert for each problem, however many nodes see it."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import groupby
from typing import Final

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.luns import lun_findings
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command, first_names
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.features.storage.shared_pool import records, service
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.records import Database, Record

_LOSSES: Final = """SELECT f.node, f.problem FROM pool_found f JOIN node ON node.id = f.node
WHERE f.pool = ? AND f.problem <> '' ORDER BY node.name, node.id"""
# On a LUN a whole node is fenced. A VM waits for that if it has left the node, which still has its volumes.
_FENCES: Final = """SELECT vm, name, pool, min(since_ms) AS since_ms, max(problem) AS problem FROM (
  SELECT c.vm, vm.name, c.pool, c.since_ms, c.problem FROM disk_client c CROSS JOIN vm ON vm.id = c.vm
  WHERE c.state = 'fencing'
  UNION ALL SELECT vm.id, vm.name, c.pool, c.since_ms, c.problem FROM disk_client c
  CROSS JOIN lun_volume v ON v.node = c.node AND v.pool = c.pool CROSS JOIN vm_disk d ON d.path = v.path
  CROSS JOIN vm ON vm.id = d.vm AND vm.node <> c.node WHERE c.state = 'fencing' AND +c.vm = ''
) GROUP BY pool, vm ORDER BY pool, name, vm"""
_OVERVIEW: Final = "girginosvm storage pool list"
_LISTED_FINDINGS: Final = 3
_USUAL_LEASE_S: Final = 90  # of an NFS server that does not tell its own


class WaitingFence(Record, frozen=True, kw_only=True):
    """A VM that does not start, because its former node may still write to its disks in a pool."""

    vm: str
    name: str
    pool: str
    since_ms: int
    problem: str

    @property
    def why(self) -> Message | str:
        """What the fence waits for."""
        return self.problem or phrase("the storage has not fenced the former node yet")

    def due_ms(self, pool: SharedPool) -> int:
        """Return when the wait becomes unusual. An NFS server keeps the lock of a failed host for its lease."""
        return self.since_ms + (1000 * (pool.lease_s or _USUAL_LEASE_S) if pool.kind.fence == "lock" else 0)


def waiting_fences(db: Database) -> list[WaitingFence]:
    """Return the fences that have not ended, in the order of their pools."""
    return db.load(WaitingFence, _FENCES)


def _cause(pool: SharedPool, message: Message, advice: Message, *, is_hidden: bool, since_ms: int = 0) -> Cause:
    return Cause(
        resource="pool",
        object=pool.id,
        name=pool.name,
        message=message,
        advice=advice,
        since_ms=since_ms,
        is_hidden=is_hidden,
    )


def _is_unseen(situation: Situation, pool: SharedPool) -> bool:
    """Return whether no node reports on a pool, so that its figures and findings may be old."""
    return situation.lost_nodes.issuperset(service.reaching_nodes(situation.db, pool.id))


def _with_waiting(message: Message, vms: list[str]) -> Message:
    waiting = phrase("VMs that wait for it ({count}): {names}", count=len(vms), names=first_names(vms))
    return clauses([message, waiting]) if vms else message


def _disconnected_guests(situation: Situation, pool: SharedPool) -> Iterator[Cause]:
    if vms := service.disconnected_vms(situation.db, pool.id):
        message = phrase(
            "guests have lost their connection to storage pool {pool} ({count}): {names}",
            pool=pool.name,
            count=len(vms),
            names=first_names(vms),
        )
        advice = phrase("check that their hosts reach all OSDs, with the same MTU; or stop and start these VMs")
        yield _cause(pool, message, advice, is_hidden=_is_unseen(situation, pool))


def unreached_pools(situation: Situation) -> Iterator[Cause]:
    """Yield the causes of the rule ``pool-unavailable``."""
    db = situation.db
    for pool in records.shared_pools(db):
        losses = db.mapping(_LOSSES, (pool.id,))
        if not losses:
            yield from _disconnected_guests(situation, pool)
            continue
        unexpected = [node for node in losses if not situation.is_excused(node)]
        nodes = unexpected or list(losses)
        message = phrase(
            "storage pool {pool} on {node} cannot be used: {why}",
            pool=pool.name,
            node=first_names(situation.node_names[node] for node in nodes),
            why=losses[nodes[0]],
        )
        yield _cause(
            pool,
            _with_waiting(message, service.waiting_vms(db, pool)),
            _loss_advice(pool),
            is_hidden=not (unexpected and pool.is_claimed),
            since_ms=min(service.lost_at_ms(db, pool.id, node) for node in nodes),
        )


def _loss_advice(pool: SharedPool) -> Message:
    if pool.kind.fence == "reservation":
        return phrase("check the array and the paths to it: girginosvm storage lun list")
    return phrase("check its servers and the network to them: girginosvm storage pool check {name}", name=pool.name)


def _is_full(pool: SharedPool) -> bool:
    return pool.is_full or pool.free_bytes < pool.capacity_bytes // 100


def _space_advice() -> Message:
    return phrase("enlarge it, or delete disks that are not needed: girginosvm storage disk list")


def full_pools(situation: Situation) -> Iterator[Cause]:
    """Yield the causes of the rule ``pool-full``."""
    for pool in filter(_is_full, records.shared_pools(situation.db)):
        waiting = service.waiting_vms(situation.db, pool) if pool.is_full else []
        message = _with_waiting(phrase("storage pool {pool} is full", pool=pool.name), waiting)
        yield _cause(pool, message, _space_advice(), is_hidden=_is_unseen(situation, pool))


def low_pools(situation: Situation) -> Iterator[Cause]:
    """Yield the causes of the rule ``pool-low``."""
    for pool in records.shared_pools(situation.db):
        percent = pool.reserve_percent
        if _is_full(pool) or pool.free_bytes < pool.capacity_bytes // 100 * percent:
            message = phrase(
                "storage pool {pool} has less than {percent} % of free space", pool=pool.name, percent=percent
            )
            yield _cause(pool, message, _space_advice(), is_hidden=_is_full(pool) or _is_unseen(situation, pool))


def _errors(situation: Situation) -> Iterator[Cause]:
    for pool in records.shared_pools(situation.db):
        if pool.health == "error":
            why = pool.health_detail or "HEALTH_ERR"
            yield _cause(
                pool,
                phrase("Ceph reports an error for storage pool {pool}: {why}", pool=pool.name, why=why),
                phrase("on a host of Ceph: ceph health detail"),
                is_hidden=pool.is_full or _is_unseen(situation, pool),
            )


def _unclaimed(situation: Situation) -> Iterator[Cause]:
    for pool in records.shared_pools(situation.db):
        if not pool.is_claimed:
            yield _cause(
                pool,
                phrase("storage pool {pool} is not claimed, so no VM starts or fails over in it", pool=pool.name),
                phrase(
                    (
                        "each host that has used the pool must join the cluster or be switched off; then run: "
                        "girginosvm storage pool claim {name}"
                    ),
                    name=pool.name,
                ),
                is_hidden=is_rehearsal(situation.db),  # the pool belongs to the original cluster
            )


def _late_fences(situation: Situation) -> Iterator[Cause]:
    for pool_id, fences in groupby(waiting_fences(situation.db), key=lambda fence: fence.pool):
        pool = service.get_shared_pool(situation.db, pool_id)
        late = [fence for fence in fences if fence.due_ms(pool) <= situation.now_ms]
        if not late:
            continue
        message = phrase(
            ("VMs in storage pool {pool} wait until their former node is fenced ({count}: {names}): {why}"),
            pool=pool.name,
            count=len(late),
            names=first_names(fence.name for fence in late),
            why=late[0].why,
        )
        since_ms = min(fence.since_ms for fence in late)
        yield _cause(pool, message, fence_advice(pool), is_hidden=not pool.is_claimed, since_ms=since_ms)


def _on_luns(kind: str, situation: Situation) -> Iterator[Cause]:
    for pool in records.shared_pools(situation.db):
        if found := [each for each in lun_findings(situation.db, pool, situation.now_ms) if each.kind == kind]:
            what = clauses(each.text for each in found[:_LISTED_FINDINGS])
            message = phrase("storage pool {pool}: {what}", pool=pool.name, what=what)
            yield _cause(pool, message, found[0].advice, is_hidden=False)


def _waits_for_fences(situation: Situation) -> Iterator[Cause]:
    yield from _late_fences(situation)
    yield from _on_luns("waiting", situation)


def fence_advice(pool: SharedPool) -> Message:
    """Return what to do about a fence that takes too long."""
    if pool.kind.fence == "lock":
        return phrase("switch the former host off; the NFS server then frees its locks")
    return command(f"girginosvm storage pool check {pool.name}")


def _unknown_clients(situation: Situation) -> Iterator[Cause]:
    for pool in records.shared_pools(situation.db):
        if clients := records.unknown_clients_in(situation.db, pool.id):
            names = first_names(f"{each.path} ({each.address})" if each.address else each.path for each in clients)
            yield _cause(
                pool,
                phrase("unknown clients have disks of storage pool {pool} open: {names}", pool=pool.name, names=names),
                phrase(
                    ("stop these programs, because fencing does not block them: girginosvm storage pool show {name}"),
                    name=pool.name,
                ),
                is_hidden=_is_unseen(situation, pool),
            )


def _orphans(situation: Situation) -> Iterator[Cause]:
    for pool in records.shared_pools(situation.db):
        if orphans := records.orphans_in(situation.db, pool.id):
            message = phrase(
                "disks in storage pool {pool} belong to no VM ({count}): {names}",
                pool=pool.name,
                count=len(orphans),
                names=first_names(orphan.path for orphan in orphans),
            )
            advice = phrase(
                (
                    "to attach or delete such a disk, make it a retained disk first: girginosvm storage "
                    "disk retain {path}"
                ),
                path=orphans[0].path,
            )
            yield _cause(pool, message, advice, is_hidden=_is_unseen(situation, pool))


RULES: Final = (
    Rule(
        name="pool-error",
        description=phrase("Ceph reports an error"),
        severity="critical",
        delay_s=60,
        find=_errors,
        overview=_OVERVIEW,
        interval_s=30,
    ),
    Rule(
        name="pool-unclaimed",
        description=phrase("a shared storage pool is not claimed"),
        severity="critical",
        delay_s=120,
        find=_unclaimed,
        overview=_OVERVIEW,
        interval_s=30,
    ),
    Rule(
        name="fence-waiting",
        description=phrase("a failover or a change of disks waits until a node is fenced"),
        severity="critical",
        delay_s=30,
        find=_waits_for_fences,
        overview=_OVERVIEW,
        interval_s=30,
    ),
    Rule(
        name="lun-reservation-lost",
        description=phrase("an array has lost the reservation of a LUN"),
        severity="critical",
        delay_s=0,
        find=partial(_on_luns, "forgotten"),
        overview=_OVERVIEW,
        interval_s=30,
    ),
    Rule(
        name="lun-degraded",
        description=phrase("a path to a LUN is down, or the LUN needs attention"),
        severity="warning",
        delay_s=300,
        find=partial(_on_luns, "degraded"),
        overview=_OVERVIEW,
        interval_s=30,
    ),
    Rule(
        name="pool-unknown-client",
        description=phrase("a client that the cluster does not know has a disk open"),
        severity="critical",
        delay_s=120,
        find=_unknown_clients,
        overview=_OVERVIEW,
        interval_s=30,
    ),
    Rule(
        name="pool-orphan",
        description=phrase("a disk in a shared storage pool belongs to no VM"),
        severity="warning",
        delay_s=3600,
        find=_orphans,
        overview=_OVERVIEW,
        interval_s=30,
    ),
)
