"""The driver ``Encryption`` of a fake host.

Tests write to the section ``encryption``: ``problem`` (why the host has no WireGuard), ``blocked`` (the networks whose
UDP port is closed), and ``drops_fragments``. Hosts find each other in the state that they share.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import msgspec

from girginosvm.hypervisor.encryption import sizes
from girginosvm.hypervisor.encryption.interface import (
    EncryptionSpec,
    Link,
    LinkState,
    Network,
    ObservedEncryption,
    Peer,
    Tunnel,
)
from girginosvm.hypervisor.encryption.keys import KeyFiles
from girginosvm.hypervisor.fake.state import FakeHostState


class _Section(msgspec.Struct, frozen=True):
    drops_clear_text: bool = False
    spec: EncryptionSpec | None = None
    keys: dict[Network, str] = {}
    problem: str = ""
    blocked: tuple[Network, ...] = ()
    drops_fragments: bool = False

    def accepts(self, other: _Section, network: Network) -> bool:
        """As in WireGuard, a peer needs the right key, and an address that is allowed for that key."""
        own, theirs = self._tunnel(network), other._tunnel(network)
        if own is None or theirs is None or network in self.blocked:
            return False
        return any(peer.key == other.keys[network] and theirs.address in peer.addresses for peer in own.peers)

    def _tunnel(self, network: Network) -> Tunnel | None:
        return next((each for each in self.spec.tunnels if each.network == network), None) if self.spec else None


def _read(state: FakeHostState) -> _Section:
    return msgspec.convert(state.section("encryption"), _Section)


class FakeEncryption:
    """The interface ``Encryption``. Its keys are real."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    @property
    def _keys(self) -> KeyFiles:
        return KeyFiles(self._state.path.with_name("wireguard"))

    @property
    def _hosts(self) -> FakeHostState:
        return FakeHostState(self._state.storage.path.with_name("tunnels.json"))

    def missing_requirement(self) -> str:
        """See ``Encryption``. A kernel without WireGuard shows only in ``apply``."""
        problem = _read(self._state).problem
        return "" if problem.startswith("the kernel") else problem

    async def public_keys(self, node: str) -> dict[Network, str]:
        """See ``Encryption``."""
        await self._state.apply_faults("encryption.public_keys")
        return self._keys.ensure(node)

    async def apply(self, spec: EncryptionSpec) -> str:
        """See ``Encryption``."""
        await self._state.apply_faults("encryption.apply")
        self._state.join_storage()
        with self._hosts.edit("hosts") as hosts:
            hosts[spec.node] = str(self._state.path.absolute())
        with self._state.edit("encryption") as section:
            problem: str = section.get("problem", "")
            section.update(drops_clear_text=spec.is_enforced, keys=self._keys.ensure(spec.node))
            section["spec"] = None if problem else msgspec.to_builtins(spec)
        return problem

    async def observe(self, spec: EncryptionSpec | None) -> ObservedEncryption:
        """See ``Encryption``."""
        await self._state.apply_faults("encryption.observe")
        own = _read(self._state)
        if spec is None:
            return ObservedEncryption(drops_clear_text=own.drops_clear_text)
        links = (
            self._test(own, each, peer, spec.guest_mtu) for each in spec.tunnels for peer in each.peers if peer.key
        )
        return ObservedEncryption(
            drops_clear_text=own.drops_clear_text,
            # As on a real host, the MTU of guests only sets the size of the test packets.
            is_complete=own.spec is not None and msgspec.structs.replace(own.spec, guest_mtu=spec.guest_mtu) == spec,
            unfragmented_mtu=sizes.unfragmented_mtu(spec.tunnels[0], sizes.USUAL_MTU) if spec.tunnels else 0,
            links=tuple(links),
        )

    def _test(self, own: _Section, tunnel: Tunnel, peer: Peer, guest_mtu: int) -> Link:
        path = self._hosts.section("hosts").get(peer.node)
        other = _read(FakeHostState(path)) if path else _Section()
        needed_mtu = sizes.needed_mtu(tunnel, sizes.USUAL_MTU, guest_mtu)
        state: LinkState = "works"
        if not (own.accepts(other, tunnel.network) and other.accepts(own, tunnel.network)):
            state = "silent"
        elif needed_mtu > sizes.USUAL_MTU and (own.drops_fragments or other.drops_fragments):
            state = "small-only"
        return Link(peer.node, tunnel.network, state, needed_mtu)

    async def remove(self) -> None:
        """See ``Encryption``."""
        await self._state.apply_faults("encryption.remove")
        if _read(self._state).keys:
            self._keys.delete()
            with self._state.edit("encryption") as section:
                section.update(drops_clear_text=False, spec=None, keys={})

    async def events(self) -> AsyncIterator[None]:
        """See ``Encryption``. No other program changes a fake host."""
        yield
        await asyncio.Event().wait()
