"""Shows what a recovery would do. Nothing is reserved: the recovery decides again."""

from __future__ import annotations

from collections.abc import Container
from typing import Annotated, Any, Final

from msgspec.structs import replace

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.errors import Problem
from girginosvm.core.fields import VmRef, field
from girginosvm.features.backup.recovery.commands import Backup, FailedNode, Live, Target
from girginosvm.features.backup.recovery.placement import Bookings
from girginosvm.features.backup.recovery.plan import (
    Promotion,
    Restoration,
    Takeover,
    for_batch,
    plan_recovery,
    vms_to_recover,
)
from girginosvm.features.backup.recovery.records import RecoveryRequest
from girginosvm.features.backup.recovery.responses import PlannedRecoveries, PlannedRecovery
from girginosvm.features.backup.vm_restore.commands import TargetPool
from girginosvm.features.backup.vm_restore.request import as_remarks
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.pause.records import hibernated_error, is_hibernated
from girginosvm.features.vm.start_order.turns import expected_vms
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import kept_power
from girginosvm.state.reader import Reader

_AVOIDED: Final = "Destinations whose backups are the last choice, separated by commas."


@action(
    "GET /v1/vms/{vm}/recover",
    permission="restore.read",
    summary="Show what the recovery of a VM would do",
    response=PlannedRecovery,
)
class PreviewVmRecovery(AgentRequest, frozen=True, kw_only=True):
    """Changes nothing, and probes the host for a second. `vm recover --dry-run` shows this."""

    vm: VmRef
    backup: Backup = ""
    node: Target = ""
    pool: TargetPool = ""
    live: Live = True
    avoided: Annotated[str, field(_AVOIDED, max_length=8192)] = ""


@action(
    "GET /v1/nodes/{node}/recover",
    permission="restore.read",
    summary="Show what the recovery of all VMs of a node would do",
    response=PlannedRecoveries,
)
class PreviewNodeRecovery(AgentRequest, frozen=True, kw_only=True):
    """Changes nothing, and probes the host for a second. `node recover --dry-run` shows this."""

    node: FailedNode
    target: Target = ""
    pool: TargetPool = ""
    live: Live = True
    avoided: Annotated[str, field(_AVOIDED, max_length=8192)] = ""


def foresee_node(reader: Reader, node: str, request: RecoveryRequest, now_ms: int) -> list[PlannedRecovery]:
    """Return the way for each VM of a node that is taken to be down. Each gets the room that earlier ones have left."""
    earlier = Bookings()
    plans = [
        _foresee(reader, vm, for_batch(reader, vm, request), now_ms, earlier) for vm in vms_to_recover(reader, node)
    ]
    recovered = {plan.id for plan in plans if plan.way != "none"}
    return [_with_start_order(reader, plan, recovered) for plan in plans]


def foresee_vm(reader: Reader, vm: str, request: RecoveryRequest, now_ms: int) -> PlannedRecovery:
    """Return the way for a VM whose node is taken to be down."""
    return _with_start_order(reader, _foresee(reader, vm, request, now_ms, None), ())


def _with_start_order(reader: Reader, plan: PlannedRecovery, recovered: Container[str]) -> PlannedRecovery:
    """Of the VMs on the failed node, only those that are ``recovered`` too are waited for."""
    if plan.way != "backup" or not plan.starts:
        return plan
    failed, awaited = get_vm(reader, plan.id).node, expected_vms(reader, plan.id)
    return replace(plan, after=[each.name for each in awaited if each.node != failed or each.check.vm in recovered])


def _foresee(
    reader: Reader, vm: str, request: RecoveryRequest, now_ms: int, earlier: Bookings | None
) -> PlannedRecovery:
    row = get_vm(reader, vm)
    answer = PlannedRecovery(id=row.id, name=row.name, project=row.project, starts=kept_power(reader, row) == "on")
    try:
        plan = plan_recovery(reader, row, request, earlier)
    except Problem as problem:
        return replace(answer, **refusal_fields(problem))
    if is_hibernated(reader, row.id):
        return replace(answer, **refusal_fields(hibernated_error(row.name)))
    answer = replace(answer, node=nodes.node_name(reader, plan.node))
    if isinstance(plan, Takeover):
        return replace(answer, way="takeover", remarks=as_remarks(plan.remarks))
    if not isinstance(plan, Restoration):
        return replace(answer, way="promotion" if isinstance(plan, Promotion) else "return")
    return replace(
        answer,
        way="backup",
        live=plan.live,
        backup=plan.backup.id,
        backup_at=rfc3339(plan.backup.taken_at_ms),
        backup_age_s=max(0, now_ms - plan.backup.taken_at_ms) // 1000,
        remarks=as_remarks(plan.remarks),
    )


def refusal_fields(problem: Problem) -> dict[str, Any]:
    """Return ``refusal`` and ``refused`` of an answer."""
    reason = "; ".join(filter(None, (problem.detail, problem.hint)))
    return {"refusal": problem.body(), "refused": f"{reason} ({problem.code})"}
