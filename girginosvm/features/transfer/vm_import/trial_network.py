"""Tests the network of a trial guest, whose interfaces lead only to this node's probes (ADR 0145)."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from ipaddress import ip_interface
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.probe_types import IsolatedNic, NicAnswers
from girginosvm.features.network.network.ipv6 import guest_address
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.transfer.vm_import.responses import InterfaceResult, TriedInterface
from girginosvm.features.vm.vm.desired_state import DesiredNic, DesiredVm

_ROUND_S: Final = 1.0
_MAX_FOUND: Final = 16  # addresses of one interface that are taken from the guest's files
# A guest agent may start before the network and the SSH server.
_AFTER_AGENT_S: Final = 30


def socket_path(node: NodeContext, vm: str, nic: int) -> Path:
    """Return the socket of a trial guest's interface."""
    return node.settings.runtime_path("vm", f"{vm}.nic{nic}")


def expected_addresses(nic: DesiredNic, found: Sequence[str]) -> tuple[str, ...]:
    """Return the addresses on which a guest should answer. ``found`` are those in its files, with prefix length.

    A guest can use only the assigned addresses of an IP version that its network assigns.
    """
    assigned = [guest_address(lease) for lease in nic.assigned]
    versions = {ip_interface(text).version for text in assigned}
    own = [str(each.ip) for each in map(ip_interface, found[:_MAX_FOUND]) if each.version not in versions]
    return tuple(dict.fromkeys((*assigned, *own)))


def judge(number: int, nic: IsolatedNic, expected: tuple[str, ...], answers: NicAnswers | None) -> TriedInterface:
    """Return the result of an interface. Without ``answers`` it could not be probed."""
    seen = answers or NicAnswers()
    result: InterfaceResult
    if not nic.is_connected:
        result = "disconnected"
    elif answers is None:
        result = "untested"
    elif set(seen.addresses) & set(expected or seen.addresses):
        result = "answered"
    elif seen.addresses:
        result = "other-address"
    else:
        result = "dhcp" if seen.asks_dhcp else "silent"
    return TriedInterface(
        number=number, mac=nic.mac, result=result, expected=expected, answered=seen.addresses, has_ssh=seen.has_ssh
    )


class NetworkTest:
    """The interfaces of one trial boot. ``found`` has the fixed addresses in the guest's files, by MAC address."""

    def __init__(self, node: NodeContext, vm: DesiredVm, found: Mapping[str, Sequence[str]]) -> None:
        self._node, self._vm = node, vm
        self._expected = [expected_addresses(nic, found.get(nic.mac, ())) for nic in vm.nics]
        self._answers: dict[str, NicAnswers] = {}
        self._is_settled = asyncio.Event()
        self.is_possible = True  # false if the guest runs without its interfaces
        self.nics = tuple(
            IsolatedNic(
                mac=nic.mac,
                socket=str(socket_path(node, vm.id, nic.number)),
                is_connected=vm.options.link(nic.number).is_connected,
                addresses=tuple(dict.fromkeys((*expected, *_without_prefix(found.get(nic.mac, ()))))),
                gateway=nic.gateway if nic.prefix > 30 else "",
            )
            for nic, expected in zip(vm.nics, self._expected, strict=True)
        )

    @property
    def results(self) -> tuple[TriedInterface, ...]:
        """What is known about each interface."""
        rows = zip(self._vm.nics, self.nics, self._expected, strict=True)
        return tuple(judge(nic.number, spec, expected, self._answers.get(nic.mac)) for nic, spec, expected in rows)

    @contextlib.asynccontextmanager
    async def probing(self) -> AsyncIterator[None]:
        """Probe the guest while the block runs."""
        rounds = asyncio.create_task(self._probe())
        try:
            yield
        finally:
            rounds.cancel()
            with contextlib.suppress(HostError):
                await self._node.host.guest_probes.probe_isolated(self._vm.id, ())

    async def wait_until_settled(self, timeout_s: float) -> None:
        """Give a guest that has booted some time for the answers that are missing."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._is_settled.wait(), min(timeout_s, _AFTER_AGENT_S))

    async def _probe(self) -> None:
        while True:
            with contextlib.suppress(HostError):
                nics = self.nics if self.is_possible else ()
                self._answers |= await self._node.host.guest_probes.probe_isolated(self._vm.id, nics)
            if all(each.has_ssh or each.result in ("dhcp", "disconnected", "untested") for each in self.results):
                self._is_settled.set()
            else:
                self._is_settled.clear()
            await asyncio.sleep(_ROUND_S)


def _without_prefix(addresses: Sequence[str]) -> list[str]:
    return [str(ip_interface(text).ip) for text in addresses[:_MAX_FOUND]]
