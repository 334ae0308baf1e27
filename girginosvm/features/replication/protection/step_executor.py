"""Carries out the steps for the protection and the lease of one VM on the host."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.leases import LeaseSpec
from girginosvm.features.replication.protection import plan as plans
from girginosvm.features.replication.protection.commands import ReportProtected, ReportUnprotected
from girginosvm.features.replication.protection.fence import Fence
from girginosvm.features.replication.protection.own_takeovers import own_takeovers
from girginosvm.features.replication.protection.plan import DesiredProtection
from girginosvm.features.shared.context import NodeContext

# The wait for a power-off is limited: QEMU stops the guest at once, but cannot end while it waits for a suspended disk.
_POWER_OFF_TIMEOUT_S: Final = 5.0
_ANY_GENERATION: Final = sys.maxsize  # drivers refuse only a generation that is older than the domain's


async def run_step(context: NodeContext, fence: Fence, desired: DesiredProtection, step: plans.Step) -> None:
    """Run one step. Raises the problem with which the host or the cluster refuses it."""
    vm = desired.vm
    match step:
        case plans.SetFencing(enabled):
            await fence.set_armed(context, vm, armed=enabled)
        case plans.ResumeWrites():
            await fence.resume_writes(context, vm)
        case plans.CutOffOldNode():
            await fence.cut_off(context, vm)
        case plans.SetLease(role, closed):
            await _set_lease(context, desired, msgspec.structs.replace(desired.lease, role=role, closed=closed))
        case plans.CloseInterfaces(lease):
            await _set_lease(context, desired, msgspec.structs.replace(lease, closed=True))
        case plans.ConfirmTakeover():
            if not await own_takeovers(context).confirms(vm, desired.epoch):
                await context.propose(ReportUnprotected(vm=vm, node=context.node, connected=False))
        case plans.BeginProtection():
            # The standby node is checked again, since it may have been lost before the fence was armed.
            if (observed := (await fence.observe(context)).get(vm)) and plans.has_current_standby(desired, observed):
                await context.propose(ReportProtected(vm=vm, node=context.node, epoch=desired.epoch))
        case plans.EndProtection(connected):
            await context.propose(ReportUnprotected(vm=vm, node=context.node, connected=connected))
        case plans.StopGuest():
            # A failure is ignored, since safety does not depend on this step: the guest has no network, and none of
            # its writes will count.
            with contextlib.suppress(HostError, TimeoutError):
                async with asyncio.timeout(_POWER_OFF_TIMEOUT_S):
                    await context.host.domains.power_off(vm, generation=_ANY_GENERATION)


async def remove_lease(context: NodeContext, vm: str) -> None:
    """End this node's part in the lease of a VM, which opens its interfaces. ``plan_removal`` says when it may."""
    await context.host.leases.remove(vm)
    _announce_opening(context)


async def _set_lease(context: NodeContext, desired: DesiredProtection, lease: LeaseSpec) -> None:
    await context.host.leases.ensure(
        msgspec.structs.replace(lease, secret=context.decrypt(desired.secret) + desired.pair)
    )
    if desired.has_vm and not lease.closed:
        _announce_opening(context)


def _announce_opening(context: NodeContext) -> None:
    """Let the VM's addresses be announced, and the history of its failover be completed."""
    for feature in ("ipam", "ha"):
        context.hurry(feature)
