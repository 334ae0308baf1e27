"""Answers `node start-waiting-vms`, which needs no quorum."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.boot_wait.reconciler import record_override
from girginosvm.features.vm.boot_wait.requests import ShowWaitingVms, StartWaitingVms, WaitingVms
from girginosvm.features.vm.boot_wait.start_gate import start_gate

_RISK: Final = phrase(
    "a VM that was recovered or moved to another node meanwhile will run twice, with the same addresses, and what it "
    "writes here will be missing there"
)


async def _waiting(context: NodeContext) -> dict[str, str]:
    domains = () if context.settings.witness else await context.host.domains.observe()
    waits = await start_gate(context).waiting_vms({domain.id: domain for domain in domains})
    return {vm: wait.name for vm, wait in waits.items() if wait.override_applies}


def _answer(context: NodeContext, vms: dict[str, str]) -> WaitingVms:
    return WaitingVms(node=context.node_name, vms=sorted(vms.values()), risk=str(_RISK) if vms else "")


async def show_waiting_vms(context: NodeContext, request: ShowWaitingVms, actor: Actor) -> WaitingVms:
    """Return the VMs that `node start-waiting-vms` would start."""
    return _answer(context, await _waiting(context))


async def start_waiting_vms(context: NodeContext, request: StartWaitingVms, actor: Actor) -> WaitingVms:
    """Let the waiting VMs start. One that a member knows to be elsewhere still stays off."""
    if vms := await _waiting(context):
        if not request.confirm:
            detail = phrase("no VM was started, since the risk is not confirmed: {risk}", risk=_RISK)
            raise SafetyCheckFailed("confirm-missing", detail, hint="girginosvm node start-waiting-vms")
        await record_override(context, actor.name, sorted(vms.values()))
        start_gate(context).override(vms)
    return _answer(context, vms)


HANDLERS: Final[dict[type, Any]] = {ShowWaitingVms: show_waiting_vms, StartWaitingVms: start_waiting_vms}
