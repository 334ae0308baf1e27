"""Raises the reasons why a VM cannot move, or cannot move yet."""

from __future__ import annotations

from girginosvm.core.errors import Conflict, SafetyCheckFailed, Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.replica.records import ObservedCopy
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.migration import legacy
from girginosvm.features.vm.migration.handover import (
    can_hand_over,
    is_protected_without_copy,
)
from girginosvm.features.vm.pause.records import hibernated_error, is_hibernated, runs_or_rests
from girginosvm.features.vm.snapshot.service import require_keepable_snapshots
from girginosvm.features.vm.vm.capacity import require_pools_for_standby
from girginosvm.features.vm.vm.records import Vm, disks_of, find_observed
from girginosvm.features.vm.vm.tasks import require_no_task
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def require_movable(db: Reader | Tx, row: Vm, pool: str = "") -> None:
    disks = disks_of(db, row.id)
    if row.adopted or any(not disk.pool for disk in disks):
        raise Conflict(
            "migration-unsupported",
            phrase(
                "cannot migrate VM {name}: it was adopted, and its disks are outside all storage pools", name=row.name
            ),
            hint=f"girginosvm vm convert {row.name}",
        )
    if pool and storage.get_pool(db, pool).kind.snapshots != "inside":
        require_keepable_snapshots(db, row, phrase("move to LVM"))
    require_pools_for_standby(db, row, [pool] if pool else [])
    _accept_new_devices(db, row)


@since(level=3, before=legacy.refuse_new_devices)
def _accept_new_devices(db: Reader | Tx, row: Vm) -> None:
    """Refuse nothing: a guest moves with the devices that it has, and gets the others at its next start."""


def require_other_node(tx: Tx, row: Vm, target: str) -> None:
    if target == row.node:
        name = nodes.node_name(tx, row.node)
        raise Conflict(
            "same-node", phrase("VM {name} already runs on node {other_name}", name=row.name, other_name=name)
        )


def only_target(db: Reader | Tx, row: Vm, *, target: str, pool: str) -> str:
    """Return the standby node, to which alone a VM with replicated disks can move; for other VMs an empty text.

    Raises an error if the request names another node or a pool, or if the copy there is not up to date.
    """
    if not replicas.uses_replicas(db, row.id):
        if pool and can_hand_over(db, row):  # a handover copies nothing
            detail = phrase("cannot migrate VM {name} yet: its last request has not been carried out", name=row.name)
            raise Unavailable("vm-busy", detail, retry_after_s=2)
        return ""
    others = [node for node in replicas.replica_nodes(db, row.id) if node != row.node]
    found = (
        db.load_one(ObservedCopy, "SELECT * FROM replica_found WHERE vm = ? AND node = ?", (row.id, others[0]))
        if others
        else None
    )
    names = replicas.replica_names(db, row.id)
    if pool or target not in ("", *others):
        raise Conflict(
            "replica-elsewhere",
            phrase("cannot migrate VM {name} there: its disks are replicated on {names}", name=row.name, names=names),
            hint=phrase("end the replication first: girginosvm ha unprotect {name}", name=row.name),
        )
    if not (can_hand_over(db, row) or _is_without_disk(db, row)):  # a guest does not move during a resync
        replicas.require_current_own_copy(db, row)
    if (
        found
        and found.connection != "connected"
        and can_hand_over(db, row)
        and replicas.is_copy_down(db, row.id, row.node)
    ):
        _require_last_writes(db, row, found)
    elif found is None or (found.disk, found.connection) != ("up-to-date", "connected"):
        state = found.disk if found else "missing"
        detail = phrase(
            "cannot migrate VM {name} now: the other copy of its disks is {state}", name=row.name, state=state
        )
        raise Unavailable(
            "replica-outdated",
            detail,
            hint=phrase("girginosvm ha status --replicas shows the progress"),
            retry_after_s=10,
        )
    return others[0]


def _is_without_disk(db: Reader | Tx, row: Vm) -> bool:
    """Return whether DRBD has detached the copy on a VM's node, and sends all requests to the other one."""
    sql = "SELECT 1 FROM replica_found WHERE vm = ? AND node = ? AND disk = 'missing' AND connection = 'connected'"
    return replicas.is_detached(db, row.id, row.node) and db.one(sql, (row.id, row.node)) is not None


def _require_last_writes(db: Reader | Tx, row: Vm, standby: ObservedCopy) -> None:
    """Raise an error unless the standby node is known to have every write of a VM whose own copy is down."""
    if standby.disk != "up-to-date" or not is_protected_without_copy(db, row):
        detail = phrase(
            "cannot migrate VM {name}: the copy on its node is down, and the other one may lack its last writes",
            name=row.name,
        )
        hint = phrase(
            "repair its node, or use the other copy as it is: girginosvm vm recover --from-replica {name}",
            name=row.name,
        )
        raise SafetyCheckFailed("replica-outdated", detail, hint=hint)


def require_ready(db: Reader, row: Vm, target: str) -> None:
    """Raise what the migration of a VM to ``target`` has to wait for, as ``start_migration`` would."""
    if row.node in nodes.unreachable_nodes(db):
        raise _unreachable(row, nodes.node_name(db, row.node))
    require_no_task(db, row)
    if not can_hand_over(db, row):
        require_settled(db, row)
    require_no_leftover(db, row, row.node, target)


def require_no_leftover(db: Reader | Tx, row: Vm, *node_ids: str) -> None:
    for node in node_ids:
        if db.one("SELECT 1 FROM vm_leftover WHERE node = ? AND vm = ?", (node, row.id)):
            detail = phrase(
                "node {node} is still deleting what VM {name} left there earlier",
                node=nodes.node_name(db, node),
                name=row.name,
            )
            raise Unavailable("leftover-exists", detail, retry_after_s=5)


def require_running(tx: Tx, row: Vm) -> None:
    if is_hibernated(tx, row.id):
        raise hibernated_error(row.name)
    if row.power != "on" or not runs_or_rests(tx, row.id):
        raise Conflict(
            "vm-off",
            phrase("cannot migrate VM {name}: it is not running", name=row.name),
            hint=phrase("start it first: girginosvm vm start {name}", name=row.name),
        )
    require_settled(tx, row)


def require_settled(db: Reader | Tx, row: Vm) -> None:
    found = find_observed(db, row.id)
    if found is None or found.generation < row.generation:
        detail = phrase("cannot migrate VM {name} yet: its last request has not been carried out", name=row.name)
        raise Unavailable("vm-busy", detail, retry_after_s=2)


def require_reachable(tx: Tx, row: Vm) -> None:
    if node := nodes.unreachable_name(tx, row.node):
        raise _unreachable(row, node)


def _unreachable(row: Vm, node: str) -> Conflict:
    detail = phrase("cannot migrate VM {name}: its node {node} is unreachable", name=row.name, node=node)
    return Conflict("node-unheard", detail)
