"""Waits until the host has stopped using addresses, before the report that lets other VMs have them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.ipv6 import guest_address
from girginosvm.features.network.network.leases.withdrawal import withdrawn_leases
from girginosvm.features.network.network.records import interfaces
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader

_TIMEOUT_S: Final = 60
_POLL_S: Final = 0.1


async def wait_until_withdrawn(context: NodeContext, mac: str) -> None:
    """Return when neither the host nor the guest can use the addresses that an interface is about to give up."""
    leases = (await context.read(lambda reader: withdrawn_leases(reader, context.node))).get(mac)
    if not leases:
        return

    async def is_filtered() -> bool:
        filters = await context.host.filter.observe()
        return all(each.addresses and leases.isdisjoint(each.addresses) for each in filters if each.mac == mac)

    await _wait(context, "firewall", is_filtered, leases)
    routed = await context.read(lambda reader: _routed_leases(reader, "mac = ?", mac))
    await _wait_until_silent(context, leases & routed)


async def wait_until_unanswered(context: NodeContext, vm: str, mac: str = "") -> None:
    """Return when the host no longer answers for a VM whose guest is gone, or for an interface that was unplugged."""
    condition = "vm.id = ?1 AND ?2 IN ('', mac)"
    await _wait_until_silent(context, await context.read(lambda reader: _routed_leases(reader, condition, vm, mac)))


def _routed_leases(reader: Reader, condition: str, *params: str) -> set[str]:
    return {text for nic in interfaces(reader, f"{condition} AND kind = 'routed'", *params) for text in nic.assigned}


async def _wait_until_silent(context: NodeContext, leases: Collection[str]) -> None:
    async def is_silent() -> bool:
        return (await context.host.routing.answered_addresses()).isdisjoint(map(guest_address, leases))

    if leases:
        await _wait(context, "network", is_silent, leases)


async def _wait(
    context: NodeContext, reconciler: str, is_done: Callable[[], Awaitable[bool]], leases: Collection[str]
) -> None:
    """Wait for the work of a reconciler. Raises HostError ``bridge-failed`` if it takes too long."""
    context.trigger(reconciler)
    deadline_ms = context.clock.monotonic_ms() + _TIMEOUT_S * 1000
    while not await is_done():
        if context.clock.monotonic_ms() >= deadline_ms:
            detail = phrase(
                "the host still uses {addresses}, so the address stays assigned to its VM; girginosvm doctor says why",
                addresses=", ".join(sorted(leases)[:4]),
            )
            raise HostError("bridge-failed", detail)
        await asyncio.sleep(_POLL_S)
