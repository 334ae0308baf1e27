"""Says how far the protection of a VM is, and why a VM that is to be protected has no standby node yet."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.texts.messages import Message, message
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.protection import fences, wishes
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.protection.failover_policy import has_enough_nodes, load_policy
from girginosvm.features.shared.vm_view import VmView
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

State = Literal["off", "waiting", "copying", "protected", "unprotected", "stopped", "unknown"]


class VmProtection(msgspec.Struct, frozen=True, kw_only=True):
    """Whether a VM restarts on the node ``standby`` if its host fails. ``detail`` and ``message`` say why not.

    ``off``: the VM is not to be protected. ``waiting``: it is, but has no standby node yet. ``copying``: its disks are
    being copied to that node. `ha explain` also checks whether the standby node could run the VM at this moment.
    """

    state: State
    standby: str = ""
    detail: str = ""
    message: Message | None = None


def has_first_copy_running(db: Reader | Tx, vm: str) -> bool:
    """Return whether a VM still runs from ordinary disks, which are being copied to replicated ones."""
    return bool(protections.nodes_of(db, vm)) and not fences.can_fail_over(db, vm)


def has_other_node(db: Reader | Tx, node: str) -> bool:
    """Return whether the cluster has a further node, which could be a standby node."""
    return db.one("SELECT 1 FROM node WHERE id <> ? LIMIT 1", (node,)) is not None


def reason_to_wait(db: Reader | Tx, vm: str, node: str) -> Message | None:
    """Return why a VM on ``node`` that is to be protected has no usable standby node yet, or None."""
    if has_first_copy_running(db, vm):
        return message("ha.copying", standby=nodes.node_name(db, protections.standby_node(db, vm, node)))
    wish = wishes.find_wish(db, vm)
    if wish is None or not wish.is_wanted or protections.nodes_of(db, vm):
        return None
    if not has_other_node(db, node):
        return message("ha.no-other-node")
    if wish.obstacle is None:
        return message("ha.soon")
    return message("ha.waits", why=[wish.obstacle])


def describe_protection(reader: Reader, vm: VmView, *, is_on: bool) -> VmProtection:
    """Return the protection of a VM for its own page. ``is_on``: the VM is meant to run."""
    standby = protections.standby_node(reader, vm.id, vm.node)
    state, reason = _state(reader, vm, standby, is_on=is_on)
    name = standby and nodes.node_name(reader, standby)
    return VmProtection(state=state, standby=name, detail=reason.text if reason else "", message=reason)


def _state(reader: Reader, vm: VmView, standby: str, *, is_on: bool) -> tuple[State, Message | None]:
    if reason := reason_to_wait(reader, vm.id, vm.node):
        return "copying" if standby else "waiting", reason
    if not protections.nodes_of(reader, vm.id):
        return "off", message("ha.not-wanted")
    if reader.viewpoint.cut_off:
        return "unknown", message("ha.unknown")
    if not is_on:
        saved_sql = "SELECT 1 FROM vm_hibernation WHERE vm = ? AND generation > 0"
        is_saved = reader.has_table("vm_hibernation") and reader.one(saved_sql, (vm.id,)) is not None
        return "stopped", message("ha.hibernated") if is_saved else message("ha.stopped")
    if not load_policy(reader).armed:
        return "unprotected", message("ha.disarmed")
    if standby in nodes.unreachable_nodes(reader):
        return "unprotected", message("ha.standby-unreachable", standby=nodes.node_name(reader, standby))
    if not has_enough_nodes(reader):
        return "unprotected", message("ha.few-nodes")
    if not protections.is_protected(reader, vm.id):
        return "unprotected", message("ha.not-now")
    return "protected", None
