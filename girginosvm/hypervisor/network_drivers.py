"""The interfaces of the network drivers. The rules of ``drivers.py`` apply."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from typing import Protocol

from girginosvm.core.host.connection_types import TrackingSpec
from girginosvm.core.host.network_types import (
    Announcement,
    BridgeSpec,
    DhcpEvent,
    DhcpSettings,
    GatewayPin,
    HostNetworkUsage,
    InterfaceFilter,
    ManagementEndpoints,
    MeterSpec,
    NetworkDevice,
    ObservedBridge,
    PinViolation,
    RouterAdvertisement,
    RoutingSpec,
    TapSpec,
)


class Bridges(Protocol):
    """Bridges and their addresses, through netlink."""

    async def observe(self) -> tuple[ObservedBridge, ...]:
        """Return all bridges of the host, ordered by name."""
        ...

    async def up_names(self) -> frozenset[str]:
        """Return the names of the bridges that are up. This is much quicker than ``observe``, which reads all taps."""
        ...

    async def uses(self) -> HostNetworkUsage:
        """Return the addresses and routes that the host uses itself, those of its bridges included."""
        ...

    async def lost_uplinks(self, kinds: Mapping[str, str], routing: RoutingSpec) -> tuple[str, ...]:
        """Return the bridges whose guests cannot leave the host since a card has no link, ordered by name.

        ``kinds`` has the kind of each bridge's network. A bridged one needs a card or VLAN of its bridge, a NAT or
        routed one the uplink of ``routing``, and a VPC the card with its address.
        """
        ...

    async def ensure(self, spec: BridgeSpec) -> None:
        """Create the bridge and bring it up, for ``nat`` with gateway address, routing and NAT. Undo what an earlier
        network on it needed. A bridge of the host that needs no change is left alone. Raises HostError
        ``network-taken`` and changes nothing when the network clashes with the host's own addresses or routes."""
        ...

    async def remove(self, name: str) -> None:
        """Delete a bridge of ours that has no ports. One that the host had before gets back its former state."""
        ...


class PacketFilter(Protocol):
    """Anti-spoofing rules and firewalls of the tap interfaces, in nftables tables of our own."""

    async def observe(self) -> tuple[InterfaceFilter, ...]:
        """Return the filters that are known to be in force: none after another program has changed them."""
        ...

    async def apply(self, rules: tuple[InterfaceFilter, ...]) -> None:
        """Replace all rules in one transaction (nft -f), without a moment without rules. All frames of a tap ``gvm*``
        that has no rule are dropped. Taps whose rule stays lose no frame."""
        ...

    async def block_management_ports(self, management: ManagementEndpoints) -> bool:
        """Block the management ports of these nodes for guests, and this host's ports between nodes for others than
        them. Returns False when the rules were active already."""
        ...

    async def counters(self, tap: str) -> dict[int, tuple[int, int]]:
        """Return packets and bytes that each rule of a firewall has decided, by its position, since it was written."""
        ...

    async def pin_gateways(self, pins: tuple[GatewayPin, ...]) -> tuple[PinViolation, ...]:
        """Let exactly these pins be in force. Returns who has violated them in the last hour."""
        ...

    async def meter(self, spec: MeterSpec) -> dict[str, tuple[int, int]]:
        """Let exactly these meters be in force. Returns the bytes that each of the ``gateway_taps`` has received and
        sent through its gateway. Each of these numbers can begin again at 0, and outlasts its tap and this process."""
        ...

    def events(self) -> AsyncIterator[None]:
        """Yield when another program has changed the filters."""
        ...


class Connections(Protocol):
    """The kernel's table of connections, which all guests share with the host."""

    async def apply(self, spec: TrackingSpec) -> None:
        """Limit the connections of these interfaces. Delete the connections and neighbour entries of interfaces that
        have left or arrived, and of released addresses, also if that was before this process started."""
        ...


class Routing(Protocol):
    """VLANs, routes, tunnels, gateways and taps of networks whose bridges exist."""

    async def problem(self, spec: RoutingSpec) -> str:
        """Return why this host could not have these networks, or an empty text. Changes nothing."""
        ...

    async def apply(self, spec: RoutingSpec) -> dict[str, str]:
        """Set up these networks, and remove what others have left. Returns why some have failed, by bridge."""
        ...

    async def devices(self) -> tuple[NetworkDevice, ...]:
        """Return the network devices of the host by name, without loopback, taps and our tunnels."""
        ...

    async def answered_addresses(self) -> frozenset[str]:
        """Return the addresses of routed networks for which the host answers on its uplink."""
        ...

    async def existing_taps(self, names: tuple[str, ...]) -> frozenset[str]:
        """Return those of these taps that exist. A tap exists as long as a guest on this host has its interface."""
        ...

    async def tap_faults(self, specs: tuple[TapSpec, ...]) -> dict[str, str]:
        """Return what is wrong with bridge, state, MTU or port settings of those of these taps that exist, by tap."""
        ...

    async def repair_taps(self, specs: tuple[TapSpec, ...]) -> dict[str, str]:
        """Correct the faults of these taps. Returns why some have failed, by tap."""
        ...

    def events(self) -> AsyncIterator[None]:
        """Yield soon after a device of the host has changed, at most once a second."""
        ...


class Neighbours(Protocol):
    """ARP, IPv6 neighbour discovery and DHCP."""

    async def announce(self, specs: tuple[Announcement, ...], uplink: str) -> None:
        """Tell switches and neighbours that these interfaces are here, as far as their VMs run."""
        ...

    async def forget(self, addresses: tuple[str, ...]) -> None:
        """Delete the MAC addresses that the host has learned for these."""
        ...

    async def probe(self, bridge: str, addresses: tuple[str, ...]) -> dict[str, tuple[str, ...]]:
        """Ask for addresses of one IP version. Returns the MAC addresses that have answered, by address."""
        ...

    async def advertise(self, specs: tuple[RouterAdvertisement, ...]) -> None:
        """Send each guest its router advertisement."""
        ...

    def serve_dhcp(self, guests: Mapping[str, DhcpSettings]) -> AsyncIterator[DhcpEvent]:
        """Answer the requests that the filters pass on, and yield what came of them. ``guests`` has the settings by
        tap, and may change meanwhile."""
        ...

    def solicitations(self) -> AsyncIterator[str]:
        """Yield each bridge on which a guest asks for its router, at most once a second."""
        ...
