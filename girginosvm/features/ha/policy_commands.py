"""Commands that switch automatic failover on and off, for the cluster and for single VMs."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import NotFound, SafetyCheckFailed
from girginosvm.core.fields import VmRef, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.ha.facts import load_vm
from girginosvm.features.ha.policy import change_policy, change_vm, load_node_policy
from girginosvm.features.ha.responses import VmFailoverSettings
from girginosvm.features.node import service as nodes
from girginosvm.features.replica.failover_policy import Policy
from girginosvm.state.tx import Tx


@action(
    "POST /v1/ha/arm",
    cli="ha arm",
    permission="ha.arm",
    summary="Switch automatic failover on",
    audit="switch automatic failover on",
    response=Policy,
    levels=(2,),
)
class ArmHa(Command, frozen=True, kw_only=True):
    """When a host fails, its VMs with replicated disks (`ha prepare`) start on their other node. Protection begins
    within seconds; `ha status` shows it. The cluster needs three nodes, of which one can be a witness."""

    def apply(self, tx: Tx) -> Policy:
        count = len(tx.all("SELECT id FROM member WHERE state = 'member' ORDER BY id"))
        if count < 3:
            raise SafetyCheckFailed(
                "ha-few-nodes",
                phrase(
                    "cannot switch automatic failover on: it needs three nodes, and the cluster has {count}",
                    count=max(count, 1),
                ),
                hint=phrase("add nodes; the third one can be a witness without VMs: girginosvm explain ha-few-nodes"),
            )
        return change_policy(tx, armed=True)


@action(
    "POST /v1/ha/disarm",
    cli="ha disarm",
    permission="ha.arm",
    summary="Switch automatic failover off",
    audit="switch automatic failover off",
    response=Policy,
    levels=(2,),
)
class DisarmHa(Command, frozen=True, kw_only=True):
    """VMs keep running, and their disks stay replicated. Do this before planned work that interrupts the network
    between all nodes, because protected VMs wait during that time."""

    def apply(self, tx: Tx) -> Policy:
        return change_policy(tx, armed=False)


@action(
    "POST /v1/ha/settings",
    permission="ha.report",
    summary="Report the settings of a node for failover",
    audit="report the settings of node {node} for failover",
    response=Policy,
    levels=(2,),
)
class ReportHaSettings(Command, frozen=True, kw_only=True):
    """Those that have changed since its last report become the cluster's. So a restart does not undo `ha arm`."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    policy: Annotated[Policy, field("Its settings.")]

    def apply(self, tx: Tx) -> Policy:
        nodes.require_own_node(tx, self.node)
        before, values = load_node_policy(tx, self.node), msgspec.structs.asdict(self.policy)
        encoded = msgspec.json.encode(self.policy).decode()
        tx.execute("INSERT OR REPLACE INTO ha_node_policy VALUES (?, ?)", (self.node, encoded))
        return change_policy(tx, **{name: value for name, value in values.items() if value != getattr(before, name)})


def require_replicated(tx: Tx, vm: str) -> None:
    """Raise NotFound unless the disks of a VM are replicated."""
    row = load_vm(tx, vm)
    if not row.replicated:
        detail = phrase("the disks of VM {name} are not replicated", name=row.name)
        raise NotFound(
            "not-replicated", detail, hint=phrase("replicate them first: girginosvm ha prepare {name}", name=row.name)
        )


def failover_settings(tx: Tx, vm: str) -> VmFailoverSettings:
    """Return the settings of a VM for failover. One that is not replicated has the defaults."""
    row = load_vm(tx, vm)
    return VmFailoverSettings(row.name, row.paused, row.held_until_ms > tx.log_time_ms, row.priority)


def change_replicated_vm(tx: Tx, vm: str, kind: str, **columns: int) -> VmFailoverSettings:
    """Change columns of ``ha_vm``, and write an event of this ``kind``."""
    require_replicated(tx, vm)
    change_vm(tx, vm, **columns)
    settings = failover_settings(tx, vm)
    tx.event(kind, "vm", vm, event_text(kind, name=settings.vm, priority=settings.priority))
    return settings


@action(
    "POST /v1/vms/{vm}/ha/pause",
    cli="ha pause",
    permission="ha.change",
    summary="Pause automatic failover for a VM",
    audit="pause failover for VM {vm}",
    response=VmFailoverSettings,
    levels=(2,),
)
class PauseFailover(Command, frozen=True, kw_only=True):
    """The VM keeps running, and its disks stay replicated. If its host fails, it stays off."""

    vm: VmRef

    def apply(self, tx: Tx) -> VmFailoverSettings:
        return change_replicated_vm(tx, self.vm, "vm.ha-paused", paused=1)


@action(
    "POST /v1/vms/{vm}/ha/resume",
    cli="ha resume",
    permission="ha.change",
    summary="Resume automatic failover for a VM",
    audit="resume failover for VM {vm}",
    response=VmFailoverSettings,
    levels=(2,),
)
class ResumeFailover(Command, frozen=True, kw_only=True):
    """Ends `ha pause`."""

    vm: VmRef

    def apply(self, tx: Tx) -> VmFailoverSettings:
        return change_replicated_vm(tx, self.vm, "vm.ha-resumed", paused=0)


@action(
    "POST /v1/vms/{vm}/ha/unflap",
    cli="ha unflap",
    permission="ha.change",
    summary="End the hold of a VM that has failed over too often",
    audit="end the hold of VM {vm}",
    response=VmFailoverSettings,
    levels=(2,),
)
class EndHold(Command, frozen=True, kw_only=True):
    """Its earlier failovers no longer count. If its host is down, the VM is taken over now."""

    vm: VmRef

    def apply(self, tx: Tx) -> VmFailoverSettings:
        return change_replicated_vm(tx, self.vm, "vm.hold-ended", held_until_ms=0, counted_from_ms=tx.log_time_ms)
