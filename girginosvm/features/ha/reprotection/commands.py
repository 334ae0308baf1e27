"""The log entries that give a VM a new copy of its disks in place of a lost one, and that give a new copy up."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Problem, Unavailable
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.failover.commands import start_new_copy
from girginosvm.features.ha.failover.standby import choose_standby
from girginosvm.features.ha.reprotection.lost_copies import busy_nodes, lost_copies
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica import replacement
from girginosvm.features.replication.replica.replacement import replace_after_s
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx


@action(
    "POST /v1/vms/{vm}/replicas/replace",
    permission="ha.report",
    summary="Give a VM a new copy of its disks, because its standby node remains unreachable",
    audit="replace the lost copy of VM {vm}",
    response=dict[str, str],
    levels=(3, 4),
)
class ReplaceLostCopy(Command, frozen=True, kw_only=True):
    """Sent by the VM's node. The answer has the node of the new copy, or an empty text if nothing was done."""

    vm: Annotated[str, field("ID of the VM.", min_length=1, max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    secret: Annotated[str, field("Both nodes prove to each other that they know it.", max_length=400, secret="seal")]
    failed_nodes: Annotated[
        tuple[str, ...],
        field("IDs of nodes on which a new copy of this VM has made no progress.", max_length=64, since=2),
    ] = ()

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        lost, busy = lost_copies(tx, self.node, self.vm), busy_nodes(tx)
        if not lost or tx.log_time_ms - lost[0].since_ms < replace_after_s(tx) * 1000 or self.node in busy:
            return {"node": ""}
        row = get_vm(tx, self.vm)
        replacement.require_usable_source(tx, row)
        try:
            second = _choose_node(tx, row, [*busy, *replacement.replaced_nodes(tx, row.id)], self.failed_nodes)
        except Problem as problem:
            _record_hold(tx, row, problem)
            return {"node": ""}
        if second in busy:  # the error takes back what was booked there
            detail = phrase("node {node} is busy with other new copies", node=nodes.node_name(tx, second))
            raise Unavailable("replica-not-ready", detail, retry_after_s=60)
        start_new_copy(tx, row, second, secret=self.secret, event="vm.copy-lost")
        return {"node": second}


@action(
    "POST /v1/vms/{vm}/replicas/stalled",
    permission="ha.report",
    summary="Give up a new copy of a VM's disks that makes no progress",
    audit="give up the new copy of VM {vm}",
    response=dict[str, bool],
    levels=(4,),
)
class GiveUpNewCopy(Command, frozen=True, kw_only=True):
    """Sent by the VM's node. The old copy is used again if it is still kept."""

    vm: Annotated[str, field("ID of the VM.", min_length=1, max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    epoch: Annotated[int, field("Epoch of the replicated disks, which each replacement raises.", ge=0)]
    minutes: Annotated[int, field("For how long nothing was copied.", ge=1, le=100_000)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        protection = protections.find_protection(tx, self.vm)
        node = tx.value("SELECT node FROM vm WHERE id = ?", (self.vm,))
        step = replacement.describe_wait(tx, self.vm)
        if step is None or protection is None or (node, protection.epoch) != (self.node, self.epoch):
            return {"accepted": False}
        reason = phrase("nothing was copied for {minutes} minutes ({step})", minutes=self.minutes, step=step)
        return {"accepted": replacement.give_up_new_copy(tx, self.vm, "replica-not-ready", reason)}


def _choose_node(tx: Tx, row: Vm, avoid: list[str], failed: tuple[str, ...]) -> str:
    """Prefer a node to which the guest can migrate. One on which it can only boot is better than none."""
    try:
        return choose_standby(tx, row, target="", live=True, avoid=avoid, failed=failed)
    except Problem:
        return choose_standby(tx, row, target="", live=False, avoid=avoid, failed=failed)


def _record_hold(tx: Tx, row: Vm, problem: Problem) -> None:
    """Store why no node takes the copy, for `ha status`. Only a new kind of reason is an event."""
    before = tx.value("SELECT code FROM reprotection_hold WHERE vm = ?", (row.id,))
    reason = problem.cause if not isinstance(problem.cause, str) else phrase("{reason}", reason=problem.cause)
    stored = msgspec.json.encode(reason).decode()
    tx.execute("INSERT OR REPLACE INTO reprotection_hold VALUES (?, ?, ?)", (row.id, problem.code, stored))
    if before != problem.code:
        tx.event("vm.replacement-held", "vm", row.id, event_text("vm.replacement-held", name=row.name, why=[reason]))
