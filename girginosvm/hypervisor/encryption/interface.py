"""The interface of the driver for encryption between nodes, and its types."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final, Literal, Protocol

import msgspec

Network = Literal["cluster", "replication"]
# ``small-only``: small packets pass the tunnel, and those of full size do not.
LinkState = Literal["works", "silent", "small-only"]

NETWORKS: Final[tuple[Network, ...]] = ("cluster", "replication")
# UDP. Guests cannot reach these ports, and they cannot be forwarded.
PORTS: Final[dict[Network, int]] = {"cluster": 7789, "replication": 7790}


class Peer(msgspec.Struct, frozen=True):
    """The other end of a tunnel, at the first of its ``addresses``. ``key`` is empty until its node has one."""

    node: str
    key: str
    addresses: tuple[str, ...]


class Tunnel(msgspec.Struct, frozen=True):
    """This node's end of the tunnel in one network."""

    network: Network
    address: str
    peers: tuple[Peer, ...]


class EncryptionSpec(msgspec.Struct, frozen=True, kw_only=True):
    """What a host has to set up. Unless ``is_enforced``, only test packets use the tunnels.

    ``guest_mtu`` is the largest packet of a guest that VXLAN may have to carry, or 0.
    """

    node: str
    tunnels: tuple[Tunnel, ...]
    is_enforced: bool
    guest_mtu: int = 0


class Link(msgspec.Struct, frozen=True):
    """What test packets to another node have shown. ``needed_mtu`` would carry the largest one without fragments."""

    node: str
    network: Network
    state: LinkState
    needed_mtu: int


class ObservedEncryption(msgspec.Struct, frozen=True, kw_only=True):
    """What the kernel has now. ``is_complete``: devices, keys and routes are as specified.

    ``unfragmented_mtu`` is the largest packet of a guest that fits into one encrypted packet; 0 without a tunnel.
    """

    drops_clear_text: bool = False
    is_complete: bool = False
    unfragmented_mtu: int = 0
    links: tuple[Link, ...] = ()


class Encryption(Protocol):
    """Puts the packets of DRBD and VXLAN into tunnels. Their addresses and connections stay as they are."""

    def missing_requirement(self) -> str:
        """Return why the host cannot use WireGuard, or an empty text. Only ``apply`` tries the kernel's module."""
        ...

    async def public_keys(self, node: str) -> dict[Network, str]:
        """Return the public keys that the host has under this node ID. Missing keys are created."""
        ...

    async def apply(self, spec: EncryptionSpec) -> str:
        """Write the filter, and then set the tunnels up. Returns why there are no tunnels, or an empty text.

        Raises HostError if the filter is not in place, so that clear text could leave the host.
        """
        ...

    async def observe(self, spec: EncryptionSpec | None) -> ObservedEncryption:
        """Read the kernel's state, and send test packets to each peer that has a key. It changes nothing."""
        ...

    async def remove(self) -> None:
        """Let clear text pass, and delete the tunnels and their keys."""
        ...

    def events(self) -> AsyncIterator[None]:
        """Yield when a device of the host has changed."""
        ...
