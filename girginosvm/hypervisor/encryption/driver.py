"""The driver ``Encryption`` of a real host."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator
from pathlib import Path

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.encryption import devices, routes, rules, sizes
from girginosvm.hypervisor.encryption.devices import DEVICES
from girginosvm.hypervisor.encryption.interface import PORTS, EncryptionSpec, Link, Network, ObservedEncryption, Tunnel
from girginosvm.hypervisor.encryption.keys import KeyFiles
from girginosvm.hypervisor.encryption.pings import ping_peers
from girginosvm.hypervisor.net import firewalld
from girginosvm.hypervisor.net.iproute import link_changes, show
from girginosvm.hypervisor.net.nftables import Tables, list_objects
from girginosvm.hypervisor.net.routing_links import Links


class WireGuardEncryption:
    """The interface ``Encryption``. Routes lead into the tunnels, and a filter drops what takes another way.

    Either of them alone keeps clear text off the network, and both outlast the agent."""

    def __init__(self, key_directory: Path) -> None:
        self._keys = KeyFiles(key_directory)
        self._tables = Tables(rules.TABLE)
        self._configured: dict[Network, Tunnel] = {}
        self._is_firewalld_open = False
        self._has_filter = False

    def missing_requirement(self) -> str:
        """See ``Encryption``."""
        try:
            devices.check_requirements()
        except HostError as error:
            return error.detail
        return ""

    async def public_keys(self, node: str) -> dict[Network, str]:
        """See ``Encryption``."""
        return await asyncio.to_thread(self._keys.ensure, node)

    async def apply(self, spec: EncryptionSpec) -> str:
        """See ``Encryption``."""
        links = await _links()
        with contextlib.suppress(HostError):  # after a crash, the keys show that a filter may be left
            await self.public_keys(spec.node)
        self._has_filter = True
        await self._tables.ensure(rules.definitions(spec, _unfragmented_mtu(spec, links)))
        try:
            await self._ensure_devices(spec, links)
            await routes.change(await routes.observe(), _routes(spec, links))
            if not self._is_firewalld_open:
                self._is_firewalld_open = await firewalld.allow_tunnels(DEVICES.values(), PORTS.values(), allowed=True)
        except HostError as error:
            return error.detail
        return ""

    async def _ensure_devices(self, spec: EncryptionSpec, links: Links) -> None:
        keys = await self.public_keys(spec.node)
        for name in (links.keys() & DEVICES.values()) - {DEVICES[tunnel.network] for tunnel in spec.tunnels}:
            await devices.delete(name)
        for tunnel in spec.tunnels:
            network = tunnel.network
            if self._configured.get(network) != tunnel or not await devices.is_set_up(tunnel, links, keys[network]):
                await devices.set_up(tunnel, links, self._keys.private(spec.node, network))
                self._configured[network], self._is_firewalld_open = tunnel, False

    async def observe(self, spec: EncryptionSpec | None) -> ObservedEncryption:
        """See ``Encryption``."""
        if spec is None:
            return ObservedEncryption(drops_clear_text=self._may_be_set_up() and await _drops_clear_text())
        links = await _links()
        tested = await asyncio.gather(*(_test(tunnel, links, spec.guest_mtu) for tunnel in spec.tunnels))
        if any(link.state == "silent" for each in tested for link in each):
            self._is_firewalld_open = False  # a further zone may have got our service
        are_set_up = [
            await devices.is_set_up(tunnel, links, self._keys.public(spec.node, tunnel.network))
            for tunnel in spec.tunnels
        ]
        return ObservedEncryption(
            drops_clear_text=await _drops_clear_text(),
            is_complete=all(are_set_up) and await routes.observe() == _routes(spec, links),
            unfragmented_mtu=_unfragmented_mtu(spec, links),
            links=tuple(link for each in tested for link in each),
        )

    async def remove(self) -> None:
        """See ``Encryption``. The keys go last: after a crash they show that something is left."""
        if not self._may_be_set_up():
            return
        await routes.change(await routes.observe(), {})
        await self._tables.ensure({"inet": "", "bridge": ""})
        for name in _present_devices():
            await devices.delete(name)
        self._is_firewalld_open = self._has_filter = False
        await firewalld.allow_tunnels(DEVICES.values(), PORTS.values(), allowed=False)
        await asyncio.to_thread(self._keys.delete)

    def events(self) -> AsyncIterator[None]:
        """See ``Encryption``."""
        return link_changes()

    def _may_be_set_up(self) -> bool:
        """A cluster without encryption starts no program for it."""
        return self._has_filter or self._keys.exist() or bool(_present_devices())


def _present_devices() -> list[str]:
    return [name for _, name in socket.if_nameindex() if name in DEVICES.values()]


async def _links() -> Links:
    return {link["ifname"]: link for link in await show("address")}


def _routes(spec: EncryptionSpec, links: Links) -> routes.Entries:
    return routes.desired(spec, {tunnel.network: devices.card_mtu(tunnel, links) for tunnel in spec.tunnels})


def _unfragmented_mtu(spec: EncryptionSpec, links: Links) -> int:
    tunnel = next((each for each in spec.tunnels if each.network == "cluster"), None)
    return sizes.unfragmented_mtu(tunnel, devices.card_mtu(tunnel, links)) if tunnel else 0


async def _drops_clear_text() -> bool:
    listed = [item["rule"] for item in await list_objects("table", "inet", rules.TABLE) if "rule" in item]
    return {rule["chain"] for rule in listed if {"drop": None} in rule["expr"]}.issuperset(rules.DROPPING_CHAINS)


async def _test(tunnel: Tunnel, links: Links, guest_mtu: int) -> list[Link]:
    card_mtu = devices.card_mtu(tunnel, links)
    states = await asyncio.to_thread(ping_peers, tunnel, sizes.largest_packet(tunnel, card_mtu, guest_mtu))
    needed_mtu = sizes.needed_mtu(tunnel, card_mtu, guest_mtu)
    return [Link(node, tunnel.network, state, needed_mtu) for node, state in states.items()]
