"""Lets a host stop using an address before it becomes free, so that it is never in use on two hosts.

The addresses that a change of an interface gives up are read from its task in the database. So a node does not take
them up again after a restart, when it may not know yet that the change was committed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.context import NodeContext
from girginosvm.features.network.ipv6 import guest_address
from girginosvm.features.network.leases.changes import find_lease
from girginosvm.features.network.records import Interface, interfaces, interfaces_of
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_TIMEOUT_S: Final = 60
_POLL_S: Final = 0.1
# An interface that is unplugged for its change needs no withdrawal: without its tap, nothing answers for it.
_PENDING: Final = """
SELECT vm, task ->> 'number' AS number, task ->> '$.pending.type' = 'removal' AS is_removal,
  ifnull(task ->> '$.pending.network', '') AS network, task ->> '$.pending.address' AS address,
  ifnull(task ->> '$.pending.address6', '') AS address6
FROM vm_task WHERE kind IN ('vm.nic-set', 'vm.nic-set-and-reset') AND task ->> 'pending' IS NOT NULL
  AND NOT task ->> 'replugs' AND (SELECT node FROM vm WHERE id = vm) = ? ORDER BY vm"""


class _PendingChange(Record, frozen=True, kw_only=True):
    vm: str
    number: int
    is_removal: bool
    network: str
    address: str
    address6: str

    def given_up(self, nic: Interface) -> frozenset[str]:
        if self.is_removal:
            return frozenset(nic.secondary).intersection([find_lease(nic, self.address)])
        if self.network not in ("", nic.network.id):
            return frozenset(nic.assigned)
        pairs = ((nic.address, self.address), (nic.address6, self.address6))
        return frozenset(old for old, new in pairs if old and new and find_lease(nic, new) != old)


def withdrawn_leases(reader: Reader, node: str) -> dict[str, frozenset[str]]:
    """Return the leases that the interfaces on a node are about to give up, by MAC address."""
    return {
        nic.mac: leases
        for change in reader.load(_PendingChange, _PENDING, (node,))
        for nic in interfaces_of(reader, change.vm)
        if nic.n == change.number and (leases := change.given_up(nic))
    }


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
                "the host still uses {addresses}, which therefore stays with its VM; girginosvm doctor says why",
                addresses=", ".join(sorted(leases)[:4]),
            )
            raise HostError("bridge-failed", detail)
        await asyncio.sleep(_POLL_S)
