"""Prepares a VM on shared pools for a failover, ends that, and takes a VM over by hand."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

import msgspec

from girginosvm.core.errors import Conflict, SafetyCheckFailed, Unavailable
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.ha.failover.failover import take_over
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica import without_copies
from girginosvm.features.replication.replica.disks import request_iso
from girginosvm.features.replication.shared_disks import service as shared_disks
from girginosvm.features.replication.shared_disks.records import has_only_fenced_disks, pools_of
from girginosvm.features.storage.pool.space import with_space
from girginosvm.features.storage.shared_pool.service import require_claimed_for
from girginosvm.features.vm.migration.planning.addresses import address_conflict
from girginosvm.features.vm.migration.planning.space import space_needed
from girginosvm.features.vm.migration.planning.target_choice import group_members, placement_request
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.tasks import require_no_task
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def require_preparable(tx: Tx, row: Vm, target: str) -> None:
    """Raise the reason for which a VM with a disk in a shared pool cannot get a standby node now."""
    if not has_only_fenced_disks(tx, row.id):
        pool = pools_of(tx, row.id)[0].name
        detail = phrase(
            "cannot prepare VM {name}: it has disks in the shared pool {pool} and on its node, and one fence must "
            "cover all of them",
            name=row.name,
            pool=pool,
        )
        raise Conflict("disk-unsupported", detail, hint=f"girginosvm vm migrate {row.name} --pool {pool}")
    if target == row.node:
        detail = phrase(
            "VM {name} already runs on node {other_name}", name=row.name, other_name=nodes.node_name(tx, target)
        )
        raise Conflict("same-node", detail, hint=phrase("choose another node with --node"))
    standby = protections.standby_node(tx, row.id, row.node)
    if standby and (target == standby or not (target or nodes.unreachable_name(tx, standby))):
        detail = phrase(
            "{node} is already the standby node of VM {name}", name=row.name, node=nodes.node_name(tx, standby)
        )
        raise Conflict("replica-exists", detail, hint=phrase("choose another node with --node"))
    require_no_task(tx, row)  # it may add a disk in a local pool
    _require_fence(tx, row)
    if reason := shared_disks.failover_obstacle(tx, row.id):
        raise SafetyCheckFailed("disk-not-fenced", reason)
    if shared_disks.is_taken_over(tx, row.id):
        raise Unavailable("vm-busy", phrase("VM {name} is being taken over", name=row.name), retry_after_s=5)
    if protections.is_protected(tx, row.id) and (node := nodes.unreachable_name(tx, row.node)):
        detail = phrase(
            "VM {name} keeps its standby node while its node {node} is unreachable", name=row.name, node=node
        )
        raise Conflict("node-unheard", detail, hint=f"girginosvm ha explain {row.name}")


def _require_fence(db: Reader | Tx, row: Vm) -> None:
    require_claimed_for(db, row.id)
    if reason := shared_disks.takeover_obstacle(db, row.id):
        raise SafetyCheckFailed("disk-not-fenced", reason)


def prepare(tx: Tx, row: Vm, standby: str, *, secret: str, is_named: bool) -> OperationStarted:
    """Give a VM on shared pools this standby node. Nothing is copied, so the operation has ended already."""
    without_copies.insert_set(tx, row, secret=secret)
    shared_disks.remember_choice(tx, row.id, standby if is_named else "")
    shared_disks.set_standby(tx, row, standby)
    warnings = tuple(_false_alarm(pool.name) for pool in pools_of(tx, row.id) if pool.kind.fence == "reservation")
    started = finished_operation(tx, row, "vm.prepare")
    return msgspec.structs.replace(started, warnings=tuple(each.text for each in warnings), warnings_said=warnings)


def _false_alarm(pool: str) -> Message:
    return phrase(
        "a failover takes storage pool {name} from the whole node; after a false alarm, the other VMs of that node "
        "in this pool pause until it reaches the cluster again",
        name=pool,
    )


def unprepare(tx: Tx, row: Vm) -> OperationStarted:
    """Take its standby node from a VM on shared pools."""
    protections.end_protection(tx, row.id)
    without_copies.set_nodes(tx, row.id, ())
    tx.event("vm.unprepared", "vm", row.id, event_text("vm.unprepared", name=row.name))
    return finished_operation(tx, row, "vm.unprepare")


def finished_operation(tx: Tx, row: Vm, kind: str) -> OperationStarted:
    """Return an operation on a VM that has nothing to wait for."""
    operation = operations.start(
        tx, kind=kind, resource="vm", subject_id=row.id, name=row.name, node=row.node, generation=0
    )
    operations.finish_kind(tx, row.id, 0, kind)
    return OperationStarted(row.id, operation, row.node)


def choose_node(
    db: Reader | Tx,
    row: Vm,
    named: str = "",
    earlier_memory: Mapping[str, int] = MappingProxyType({}),
    earlier_nodes: Mapping[str, str] | None = None,
) -> str:
    """Return the node that can take a VM on shared pools from its failed one, or raise the reason. It changes nothing.

    The standby node comes first, unless placement rules prefer another one. ``earlier_memory`` has the bytes that other
    VMs take on each node before this one, and ``earlier_nodes`` the node of each of these.
    """
    _require_fence(db, row)
    # While it is recovered from a backup, its disks are incomplete.
    if db.one("SELECT 1 FROM vm_recovered WHERE vm = ? AND former <> '' LIMIT 1", (row.id,)):
        raise Unavailable("vm-busy", phrase("VM {name} is being taken over", name=row.name), retry_after_s=5)
    request = placement_request(db, row, "failover", target=named, live=False, planned=earlier_nodes)
    request = msgspec.structs.replace(request, reserved={})
    request, pools = with_space(db, request, space_needed(db, row, target=named))
    result = nodes.require_placed(nodes.preview_placement(db, request, pools, group_members(db, row), earlier_memory))
    suitable = [
        each.node for each in result.candidates if not each.code and not address_conflict(db, row.id, each.node)
    ]
    if not suitable:
        raise Conflict("address-taken", address_conflict(db, row.id, result.node))
    standby = protections.standby_node(db, row.id, row.node)
    broken = {node: weight for node, (weight, rule) in request.unwanted.items() if rule}
    return min(suitable, key=lambda node: (broken.get(node, 0), node != standby))


def promote(tx: Tx, row: Vm, named: str = "", *, kind: str = "vm.promote") -> OperationStarted:
    """Give a VM on shared pools to another node, which fences the old one first. The VM need not be prepared."""
    node = choose_node(tx, row, named)
    started = take_over(tx, row, node, kind=kind, force=False)
    pinnings.book(tx, row.id, node, pinnings.demand_of(tx, row))
    if not protections.nodes_of(tx, row.id):
        pinnings.release_on(tx, row.id, row.node)
    request_iso(tx, row.id, node)
    names = {"name": row.name, "node": nodes.node_name(tx, node), "old": nodes.node_name(tx, row.node)}
    tx.event("vm.promoted", "vm", row.id, event_text("vm.promoted", **names))
    return started
