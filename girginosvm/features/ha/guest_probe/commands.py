"""The commands with which a node reports what its probes have found."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.guest_probe.decision import State
from girginosvm.features.ha.guest_probe.records import ProbedVm, find_probed
from girginosvm.features.ha.guest_probe.service import RESET_WINDOW_MS, recent_resets
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.vm.vm.service import get_vm, set_desired
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# A guest that was last seen to hang longer ago may work again.
_MAX_AGE_MS: Final = 15_000
# A guest decides how often its state changes. It causes each kind of event at most once in this time.
_EVENT_INTERVAL_MS: Final = 3_600_000

VmId = Annotated[str, field("ID of the VM.", max_length=64)]
NodeId = Annotated[str, field("ID of the reporting node.", max_length=64)]
Probe = Annotated[str, field("The probe that the node has used.", max_length=16)]


def _find_current(tx: Tx, vm: str, node: str, probe: str) -> ProbedVm | None:
    """Return a VM if it still has this node and this probe."""
    nodes.require_own_node(tx, node)
    row = find_probed(tx, vm)
    return row if row is not None and (row.node, row.probe) == (node, probe) else None


def _resting(reader: Reader) -> State:
    return "resting"


@since(level=5, before=_resting)
def storage_wait_state(reader: Reader) -> State:
    """Return the state that a node reports while the storage holds the reset of a guest back."""
    return "storage-wait"


@action(
    "POST /v1/vms/{vm}/ha/probe/report",
    permission="ha.report",
    summary="Report the state of the probe of a VM",
    audit="report the state of the probe of VM {vm}",
    response=dict[str, bool],
    levels=(3, 5),
)
class ReportGuestProbe(Command, frozen=True, kw_only=True):
    """Sent by the VM's node when the state has changed."""

    vm: VmId
    node: NodeId
    probe: Probe
    state: Annotated[State, field("What the probes have shown.")]

    def needs_version(self) -> int:
        return 2 if self.state == "storage-wait" else 1

    def apply(self, tx: Tx) -> dict[str, bool]:
        row = _find_current(tx, self.vm, self.node, self.probe)
        if row is None:
            return {"accepted": False}
        tx.execute("UPDATE guest_probe SET state = ? WHERE vm = ?", (self.state, self.vm))
        if self.state == "unanswered":
            _warn(tx, row, "vm.probe-unanswered", "unanswered_at_ms", row.unanswered_at_ms)
        elif self.state == "hung" and row.held_until_ms > tx.log_time_ms:
            _warn(tx, row, "vm.guest-hung", "hung_at_ms", row.hung_at_ms)
        return {"accepted": True}


def _warn(tx: Tx, row: ProbedVm, kind: str, column: str, last_ms: int) -> None:
    if not last_ms or tx.log_time_ms - last_ms >= _EVENT_INTERVAL_MS:
        tx.execute(f"UPDATE guest_probe SET {column} = ? WHERE vm = ?", (tx.log_time_ms, row.vm))
        tx.event(kind, "vm", row.vm, event_text(kind, name=row.name, probe=row.probe))


@action(
    "POST /v1/vms/{vm}/ha/probe/reset",
    permission="ha.report",
    summary="Reset a VM whose guest hangs",
    audit="reset VM {vm}, whose guest hangs",
    response=dict[str, bool],
    levels=(3,),
)
class ResetHungGuest(Command, frozen=True, kw_only=True):
    """Sent by the VM's node. It has no effect during a hold, if it is late, or if the VM has changed meanwhile."""

    vm: VmId
    node: NodeId
    probe: Probe
    generation: Annotated[int, field("Generation of the VM whose guest hangs.", ge=1)]
    seen_at_ms: Annotated[int, field("Log time at which the node last saw it hang.", ge=0, le=2**62)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        row, now_ms = _find_current(tx, self.vm, self.node, self.probe), tx.log_time_ms
        if row is None or row.generation != self.generation or not row.undisturbed:
            return {"accepted": False}
        if row.held_until_ms > now_ms or now_ms - self.seen_at_ms > _MAX_AGE_MS:
            return {"accepted": False}
        tx.event("vm.guest-reset", "vm", self.vm, event_text("vm.guest-reset", name=row.name))
        vm = get_vm(tx, self.vm)
        set_desired(tx, vm, "vm.reboot", reboots=vm.reboots + 1, reboot_force=1)
        tx.execute("UPDATE guest_probe SET state = 'waiting' WHERE vm = ?", (self.vm,))
        tx.execute("DELETE FROM guest_reset WHERE vm = ? AND at_ms <= ?", (self.vm, now_ms - RESET_WINDOW_MS))
        tx.insert("guest_reset", vm=self.vm, generation=self.generation, node=self.node, at_ms=now_ms)
        policy, count = load_policy(tx), recent_resets(tx, self.vm)
        if count >= policy.flap_threshold:
            until_ms = now_ms + policy.flap_cooldown_s * 1000
            tx.execute("UPDATE guest_probe SET held_until_ms = ?, hung_at_ms = 0 WHERE vm = ?", (until_ms, self.vm))
            tx.event("vm.resets-held", "vm", self.vm, event_text("vm.resets-held", name=row.name, count=count))
        return {"accepted": True}
