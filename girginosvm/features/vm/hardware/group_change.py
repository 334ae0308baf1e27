"""Puts a VM into another anti-affinity group, if it can stay where it is."""

from __future__ import annotations

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.placement import group_conflict
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.replication.replica.service import replica_nodes
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.rows import update_vm
from girginosvm.features.vm.vm.service import group_members_by_node
from girginosvm.state.tx import Tx


def change_group(tx: Tx, vm: Vm, project: str, group: str | None, *, is_soft: bool | None) -> None:
    """Store the group of a VM; None keeps a value. Raises Conflict ``group-apart``, unless the rule gets looser.

    ``vm`` is as it was before the request. Each project has its own groups, so another ``project`` is another group.
    """
    group = vm.anti_affinity if group is None else group
    is_soft = bool(group) and (vm.anti_affinity_soft if is_soft is None else is_soft)
    if (project, group) != (vm.project, vm.anti_affinity) or (vm.anti_affinity_soft and not is_soft):
        _require_apart(tx, vm, project, group, is_soft=is_soft)
    update_vm(tx, vm.id, anti_affinity=group, anti_affinity_soft=int(is_soft))


def _require_apart(tx: Tx, vm: Vm, project: str, group: str, *, is_soft: bool) -> None:
    """Check the VM's node, the one that it is moving to, and its standby node, which other copies may share."""
    hosts = (vm.node, *tx.column("SELECT target FROM vm_migration WHERE vm = ?", (vm.id,)))
    for node in (*hosts, *replica_nodes(tx, vm.id)):
        members = group_members_by_node(tx, project, group, without_vm=vm.id, with_copies=node in hosts).get(node)
        if members and (reason := group_conflict(group, members, required=not is_soft)):
            detail = phrase(
                "cannot change the group of VM {name}: node {node} {reason}",
                name=vm.name,
                node=node_name(tx, node),
                reason=reason.message,
            )
            hint = phrase("move one of the VMs first, or give both --anti-affinity-soft")
            raise Conflict("group-apart", detail, hint=hint)
