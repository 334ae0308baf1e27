"""The command with which a host from before a restore of the center brings the settings that its VMs need."""

from __future__ import annotations

from contextlib import nullcontext
from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import Name, field
from girginosvm.core.holdings import Kind
from girginosvm.core.texts.messages import event_text
from girginosvm.features.access.vm_defaults.service import keeping_defaults
from girginosvm.features.administration.join.conflicts import find_network_conflict, find_pool_conflict
from girginosvm.features.backup.cluster_restore.notes import add_note
from girginosvm.features.cluster.membership.responses import NodeInventory
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.network.firewall.groups import insert_group
from girginosvm.features.network.firewall.records import group_named
from girginosvm.features.network.firewall.rules import FirewallRule
from girginosvm.features.network.network.records import all_networks
from girginosvm.features.storage.pool.records import find_pool_by_name
from girginosvm.features.vm.hardware.plan_service import Plan, insert_missing_plan
from girginosvm.state import removals
from girginosvm.state.tx import Tx


class ReturningGroup(msgspec.Struct, frozen=True):
    """A security group as the database of a host has it."""

    name: Name
    rules: tuple[FirewallRule, ...]


@action(
    "POST /v1/cluster/restored/settings",
    permission="vm.report",
    summary="Import the settings that the VMs of a node need after a restore",
    audit="import the settings of node {name}",
    response=dict[str, str],
    levels=(3,),
)
class ReturnSettings(Command, frozen=True, kw_only=True):
    """Security groups and plans are added if the backup lacks them; otherwise those of the backup apply. A network or
    a pool of the backup that conflicts with one of the node is removed if nothing uses it."""

    node: Annotated[str, field("ID of the node.", max_length=64)]
    name: Annotated[Name, field("Name of the node.")]
    groups: Annotated[tuple[ReturningGroup, ...], field("Security groups.", max_length=1000)] = ()
    plans: Annotated[tuple[Plan, ...], field("Plans.", max_length=1000)] = ()
    used: Annotated[NodeInventory, field("The networks and pools that its VMs use.")] = NodeInventory()

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        for group in self.groups:
            self._add_group(tx, group)
        for plan in self.plans:
            insert_missing_plan(tx, plan)
        for network in self.used.networks:
            if find_network_conflict(tx, network, self.used):
                for other in all_networks(tx):
                    if other.name == network.name or other.bridge == network.bridge:
                        self._remove_unused(tx, "network", other.id, other.name, is_namesake=other.name == network.name)
        for pool in self.used.pools:
            if find_pool_conflict(tx, pool) and (existing := find_pool_by_name(tx, pool.name)):
                self._remove_unused(tx, "pool", existing.id, existing.name, is_namesake=True)
        return {"node": self.node}

    def _add_group(self, tx: Tx, group: ReturningGroup) -> None:
        existing, rules = group_named(tx, group.name), msgspec.json.encode(group.rules).decode()
        if existing is None:
            text = event_text("group.brought", name=group.name, node=self.name)
            tx.event("group.brought", "group", insert_group(tx, group.name, group.rules), text, rules=rules)
        elif existing.rules != group.rules:
            add_note(tx, "security-group", group.name, self.name)
            text = event_text("group.differs", name=group.name, node=self.name)
            tx.event("group.differs", "group", existing.id, text, rules=rules)

    def _remove_unused(self, tx: Tx, kind: Kind, object_id: str, name: str, *, is_namesake: bool) -> None:
        if removals.find_obstacle(tx, tx.holdings, kind, object_id) is None:
            with keeping_defaults(tx) if is_namesake else nullcontext():
                removals.delete(tx, kind, object_id)
            add_note(tx, kind, name, self.name)
            tx.event(f"{kind}.replaced", kind, object_id, event_text(f"{kind}.replaced", name=name, node=self.name))
