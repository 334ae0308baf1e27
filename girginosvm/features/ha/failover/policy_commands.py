"""Commands that switch automatic failover on and off, for the cluster and for single VMs."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, NotFound, SafetyCheckFailed, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.parsing.units import parse_dead_after_ms, parse_replace_after_s
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.failover.facts import load_vm
from girginosvm.features.ha.failover.policy import change_policy, change_vm, load_node_policy
from girginosvm.features.ha.failover.responses import VmFailoverSettings
from girginosvm.features.ha.guest_probe import service as guest_probes
from girginosvm.features.replication.liveness import service as liveness
from girginosvm.features.replication.protection.failover_policy import Policy, dead_after_ms, lease_wait_ms
from girginosvm.features.replication.replica.replacement import replace_after_s, set_replace_after
from girginosvm.features.replication.reserve.service import SCOPE_HELP, Scope, load_scope, set_scope
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class ArmedPolicy(Policy, frozen=True, kw_only=True):
    """The settings after `ha arm`. A host counts as failed after ``dead_after_ms`` of silence (0: only after
    ``stale_after_s``), and its VMs get their network ``lease_wait_ms`` after the failure. ``reserve``: the failure
    for which memory is kept free. ``replace_after_s``: how long a standby node may be unreachable until its copies are
    replaced; 0: for ever. All four are missing below feature level 3."""

    dead_after_ms: int = 0
    lease_wait_ms: int = 0
    reserve: Scope = "none"
    replace_after_s: int = 0


@action(
    "POST /v1/ha/arm",
    cli="ha arm",
    permission="ha.arm",
    summary="Switch automatic failover on",
    audit="switch automatic failover on",
    response=ArmedPolicy,
    levels=(2, 3),
    examples=("girginosvm ha arm", "girginosvm ha arm --dead-after 5s"),
)
class ArmHa(Command, frozen=True, kw_only=True):
    """When a host fails, its protected VMs (`ha protect`) start on their standby node, whether their disks are
    replicated or in shared pools. Protection begins within seconds; `ha status` shows it. The cluster needs three
    nodes, of which one can be a witness.

    The VMs start within seconds of the failure, on NFS only after the server's lease time, and their guests then have
    to boot; the manual has the measured times under Performance. A gap in the network looks like a failure: a host that
    is cut off for a second has its VMs restarted. For a day after each such gap, the cluster waits longer before a
    failover; this command returns to the configured time."""

    dead_after: Annotated[
        str,
        field(
            "How long a host may be silent before it counts as failed: from 500ms to stale_after, or off to wait "
            "for stale_after. Initially 800ms. Without this option, the setting does not change.",
            duration="seconds",
            max_length=32,
            since=2,
        ),
    ] = ""
    reserve: Annotated[
        Scope | None, field(f"{SCOPE_HELP} Initially node. Without this option, the setting does not change.", since=2)
    ] = None
    replace_after: Annotated[
        str,
        field(
            "How long a standby node may be unreachable until its VMs get new copies on other nodes: from 1m to "
            "30d, or off. Initially 30m. Without this option, the setting does not change.",
            duration="hours",
            max_length=32,
            since=2,
        ),
    ] = ""

    def validate(self) -> None:
        """Raise Invalid if ``dead_after`` or ``replace_after`` is not a valid duration."""
        for name, parse in (("dead_after", parse_dead_after_ms), ("replace_after", parse_replace_after_s)):
            try:
                if text := getattr(self, name):
                    parse(text)
            except ValueError as error:
                raise Invalid("request-invalid", str(error), errors=(field_error(f"/{name}", str(error)),)) from error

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
        return _apply_options(tx, self, change_policy(tx, armed=True))


def _without_options(tx: Tx, command: ArmHa, policy: Policy) -> Policy:
    return policy


@since(version=2, before=_without_options)
def _apply_options(tx: Tx, command: ArmHa, policy: Policy) -> Policy:
    liveness.forget_gaps(tx)
    if command.dead_after:
        wanted_ms = parse_dead_after_ms(command.dead_after)
        liveness.require_within_stale_after(tx, wanted_ms)
        liveness.set_dead_after(tx, wanted_ms)
    if command.reserve:
        set_scope(tx, command.reserve)
    if command.replace_after:
        set_replace_after(tx, parse_replace_after_s(command.replace_after))
    return ArmedPolicy(
        **msgspec.structs.asdict(policy),
        dead_after_ms=dead_after_ms(tx),
        lease_wait_ms=lease_wait_ms(tx),
        reserve=load_scope(tx),
        replace_after_s=replace_after_s(tx),
    )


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
    """Settings that have changed since the node's last report become the settings of the cluster. So a restart does not
    undo `ha arm`."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    policy: Annotated[Policy, field("Its settings.")]

    def apply(self, tx: Tx) -> Policy:
        nodes.require_own_node(tx, self.node)
        before, values = load_node_policy(tx, self.node), msgspec.structs.asdict(self.policy)
        encoded = msgspec.json.encode(self.policy).decode()
        tx.execute("INSERT OR REPLACE INTO ha_node_policy VALUES (?, ?)", (self.node, encoded))
        return change_policy(tx, **{name: value for name, value in values.items() if value != getattr(before, name)})


def require_prepared(tx: Tx, vm: str) -> None:
    """Raise NotFound unless a VM is prepared for a failover."""
    row = load_vm(tx, vm)
    if not row.prepared:
        detail = phrase("the disks of VM {name} are not replicated", name=row.name)
        raise NotFound(
            "not-replicated", detail, hint=phrase("replicate them first: girginosvm ha protect {name}", name=row.name)
        )


def failover_settings(tx: Tx, vm: str) -> VmFailoverSettings:
    """Return the settings of a VM for failover. One that is not prepared has the defaults."""
    row = load_vm(tx, vm)
    return VmFailoverSettings(row.name, row.paused, row.held_until_ms > tx.log_time_ms, row.priority)


def change_prepared_vm(tx: Tx, vm: str, kind: str, **columns: int) -> VmFailoverSettings:
    """Change columns of ``ha_vm``, and write an event of this ``kind``."""
    require_prepared(tx, vm)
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
        return change_prepared_vm(tx, self.vm, "vm.ha-paused", paused=1)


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
    """Ends `ha set --pause`."""

    vm: VmRef

    def apply(self, tx: Tx) -> VmFailoverSettings:
        return change_prepared_vm(tx, self.vm, "vm.ha-resumed", paused=0)


@action(
    "POST /v1/vms/{vm}/ha/unflap",
    cli="ha unflap",
    permission="ha.change",
    summary="Allow failovers and resets again for a VM that had too many of them",
    audit="end the hold of VM {vm}",
    response=VmFailoverSettings,
    levels=(2,),
)
class EndHold(Command, frozen=True, kw_only=True):
    """Its earlier failovers and resets no longer count. If its host is down, the VM is taken over now; if its guest
    hangs, it is reset."""

    vm: VmRef

    def apply(self, tx: Tx) -> VmFailoverSettings:
        has_probe, row = guest_probes.end_hold(tx, self.vm), load_vm(tx, self.vm)
        if has_probe and not row.prepared:
            tx.event("vm.hold-ended", "vm", self.vm, event_text("vm.hold-ended", name=row.name))
            return failover_settings(tx, self.vm)
        return change_prepared_vm(tx, self.vm, "vm.hold-ended", held_until_ms=0, counted_from_ms=tx.log_time_ms)
