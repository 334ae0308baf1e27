"""Chooses the next step for each VM of an incident."""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.core.errors import Problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.backup.recovery.placement import Bookings
from girginosvm.features.backup.recovery.plan import Restoration, plan_recovery, vms_to_recover
from girginosvm.features.backup.recovery.records import RecoveryRequest
from girginosvm.features.cluster.node.service import node_name, node_names
from girginosvm.features.ha.failover.decision import decide
from girginosvm.features.ha.failover.facts import load_facts, load_vm
from girginosvm.features.ha.failover.queries import with_cause
from girginosvm.features.monitoring.alert.rules.shared_pools import fence_advice, waiting_fences
from girginosvm.features.monitoring.alert.rules.vms import vm_reference
from girginosvm.features.monitoring.incident.affected import AffectedVm, Finding
from girginosvm.features.monitoring.incident.responses import IncidentCause, IncidentVm, Step
from girginosvm.features.monitoring.incident.sightings import Sightings
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.replication.protection.service import find_protection
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.shared_pool.records import shared_pools_of
from girginosvm.features.storage.shared_pool.service import get_shared_pool
from girginosvm.features.vm.start_order.records import shown_waits
from girginosvm.features.vm.vm.service import get_vm, is_deletion_unheard
from girginosvm.state.reader import Reader

MAX_PLANNED_VMS: Final = 100  # each one takes a placement
_FENCE_PATIENCE_MS: Final = 30_000
_NEXT: Final[dict[Step, str]] = {
    "": "",
    "wait": "wait",
    "promote": "recover it from its copy on {target}",
    "take-over": "recover it on {target}, which reaches its disks",
    "restore": "recover it from its backup, on {target}",
    "recover": "see vm recover --dry-run",
    "impossible": "only its own host can bring it back",
    "deletion": "it will be deleted when {node} returns",
    "quorum": "bring the quorum back",
    "reconnect": "bring {node} back into the cluster",
    "pool": "repair its storage pool",
    "inspect": "see why with vm show",
    "power-off": "switch the host of {former_node} off",
}


class _Advice(NamedTuple):
    step: Step = ""
    reason: Message | None = None
    target: str = ""
    backup_ms: int = 0


def describe_vms(
    reader: Reader, seen: Sightings, causes: list[IncidentCause], vms: list[tuple[AffectedVm, Finding]]
) -> list[IncidentVm]:
    """Return these VMs, each with its next step."""
    names, items = node_names(reader), []
    dark = {cause.id for cause in causes if cause.kind == "node" and not cause.host_answers}
    stranded = [] if seen.cut_off else [vm for vm, found in vms if found.state == "unknown" and vm.node in dark]
    idle = [vm for vm, found in vms if found.state in ("restarting", "down") and not found.lost_pool]
    advices = _ways_out(reader, seen, stranded)
    if not seen.cut_off:
        advices |= _start_waits(reader, idle, causes) | _fence_waits(reader, idle, seen.now_ms)
    for vm, found in vms:
        advice = advices.get(vm.id) or _Advice(_plain_step(found, is_cut_off=seen.cut_off is not None))
        node = names.get(found.node or vm.node, vm.node)
        why = advice.reason.text if advice.reason else ""
        step = _NEXT[advice.step].format(node=node, former_node=found.former_node, target=advice.target)
        items.append(
            IncidentVm(
                id=vm.id,
                name=vm.name,
                project=vm.project,
                customer=vm.customer,
                node=node,
                former_node=found.former_node,
                state=found.state,
                last_known=vm.last_known if found.state == "unknown" else "",
                since=found.since,
                step=advice.step,
                target=advice.target,
                backup_at=rfc3339(advice.backup_ms) if advice.backup_ms else None,
                why=why,
                reason=advice.reason,
                next=f"{step}: {why}" if why else step,
            )
        )
    return items


def _plain_step(found: Finding, *, is_cut_off: bool) -> Step:
    """Return the step for a VM that no other node is to take."""
    if found.state == "duplicate":
        return "power-off"
    if found.lost_pool:
        return "pool"
    if found.state in ("frozen", "unknown", "restarting") and is_cut_off:
        return "quorum"
    if found.state in ("frozen", "unknown", "running"):
        return "reconnect"
    return "wait" if found.state == "restarting" else "inspect" if found.state == "down" else ""


def _start_waits(reader: Reader, vms: list[AffectedVm], causes: list[IncidentCause]) -> dict[str, _Advice]:
    """Return the advice for those of these VMs that their start order holds back."""
    unheard = [cause.id for cause in causes if cause.kind in ("node", "silent")]
    waits, advices = shown_waits(reader, [vm.id for vm in vms], unheard), {}
    for vm in vms:
        if (wait := waits.get(vm.id)) and wait.request == "start":
            reason = phrase(
                "it waits for {vms} in its start order; to end the wait: girginosvm vm start {name}",
                vms=", ".join(wait.vms),
                name=vm_reference(vm.project, vm.name),
            )
            advices[vm.id] = _Advice("wait", reason)
    return advices


def _fence_waits(reader: Reader, vms: list[AffectedVm], now_ms: int) -> dict[str, _Advice]:
    """Return the advice for those of these VMs whose former node may still write to their shared disks."""
    ids = {vm.id for vm in vms}
    advices: dict[str, _Advice] = {}
    for fence in (fence for fence in waiting_fences(reader) if fence.vm in ids):
        pool = get_shared_pool(reader, fence.pool)
        reason = phrase(
            "it waits until its former node is fenced in storage pool {pool}: {why}", pool=pool.name, why=fence.why
        )
        if now_ms < fence.due_ms(pool) + _FENCE_PATIENCE_MS:
            advices.setdefault(fence.vm, _Advice("wait", reason))
        else:
            advices[fence.vm] = _Advice("inspect", clauses([reason, fence_advice(pool)]))
    return advices


def _deletion(reader: Reader, vm: AffectedVm) -> _Advice | None:
    """Return the advice for a VM that is being deleted, and that its host would therefore not bring back."""
    row = get_vm(reader, vm.id)
    if not row.deletion:
        return None
    if not is_deletion_unheard(reader, row):
        return _Advice("deletion", phrase("VM {name} is being deleted", name=vm.name))
    name = vm_reference(vm.project, vm.name)
    return _Advice(
        "deletion", phrase("its deletion was requested; to take that back: girginosvm vm stop {name}", name=name)
    )


def _coming_failover(reader: Reader, seen: Sightings, vm: AffectedVm) -> _Advice | None:
    """Return the advice to wait, if the standby node is about to take the VM over or knows that its host is on."""
    if find_protection(reader, vm.id) is None:
        return None
    row = load_vm(reader, vm.id)
    decision = decide(load_facts(reader, row, seen.now_ms), load_policy(reader))
    if decision.action == "hold":
        return None
    step: Step = "reconnect" if decision.action == "none" and not row.protected else "wait"
    return _Advice(step, with_cause(reader, row, decision.reason), row.standby_name)


def _recovery(reader: Reader, vm: str, earlier: Bookings) -> _Advice:
    """Return what `vm recover` would do, after the VMs that have got the ``earlier`` room."""
    try:
        plan = plan_recovery(reader, get_vm(reader, vm), RecoveryRequest(), earlier)
    except Problem as problem:
        return _Advice("impossible", problem.detail_message or Message("{why}", {"why": problem.detail}))
    target = node_name(reader, plan.node)
    if isinstance(plan, Restoration):
        return _Advice("restore", None, target, plan.backup.taken_at_ms)
    return _Advice("take-over" if shared_pools_of(reader, vm) else "promote", None, target)


def _ways_out(reader: Reader, seen: Sightings, vms: list[AffectedVm]) -> dict[str, _Advice]:
    """Return how each of these VMs can leave its unreachable node. They get room in the order of `node recover`."""
    advices = {vm.id: _Advice("recover") for vm in vms}
    planned, earlier = {vm.id: vm for vm in vms[:MAX_PLANNED_VMS]}, Bookings()
    for node in dict.fromkeys(vm.node for vm in planned.values()):
        for vm in (planned[each] for each in vms_to_recover(reader, node) if each in planned):
            advices[vm.id] = (
                _deletion(reader, vm) or _coming_failover(reader, seen, vm) or _recovery(reader, vm.id, earlier)
            )
    return advices
