"""The interface of the driver ``HostNetworking``, and its types. The rules of ``drivers.py`` apply."""

from __future__ import annotations

from typing import Literal, Protocol

import msgspec

from girginosvm.core.host.network_types import DeviceKind

Recovery = Literal["", "undone", "saved"]


class DeviceSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A device of the host after a change.

    ``controller`` is the bond or bridge whose port it is. It gets the addresses, routes with their metric, name servers
    and firewall zone that ``addresses_from`` has now, which may be the device itself; if that is empty, it gets no new
    ones. An empty ``bond_mode`` keeps the options of a bond. ``mac`` is set only for a new device.
    """

    name: str
    kind: DeviceKind
    mtu: int
    controller: str = ""
    addresses_from: str = ""
    added_address: str = ""
    removed_address: str = ""
    bond_mode: str = ""
    mac: str = ""


class HostChange(msgspec.Struct, frozen=True, kw_only=True):
    """``devices`` has each bond and bridge before its ports. ``replication_address`` is None if it stays.
    ``dropped_leases`` are addresses from DHCP or from a router that no device has afterwards."""

    devices: tuple[DeviceSpec, ...] = ()
    deleted: tuple[str, ...] = ()
    replication_address: str | None = None
    dropped_leases: tuple[str, ...] = ()


class FrameExchange(msgspec.Struct, frozen=True, kw_only=True):
    """The part of host ``number`` of ``count`` in a test of a bridge. ``token`` is the same on all, in hexadecimal."""

    bridge: str
    mtu: int
    token: str
    number: int
    count: int


class PingResult(msgspec.Struct, frozen=True):
    """The ``mtu`` of this host's route, and the largest tested packet that was answered. Both can be 0."""

    mtu: int = 0
    largest_bytes: int = 0


class HostNetworking(Protocol):
    """Changes the devices of the host. There is one change at a time, and it is unsaved until ``save``."""

    async def check(self, change: HostChange) -> None:
        """Raise HostError ``interface-unmanaged`` unless NetworkManager can make this change."""
        ...

    async def begin(self, change: HostChange, rollback_s: int) -> None:
        """Make the change in memory. NetworkManager undoes it after ``rollback_s``, and so does a boot.

        Raises HostError ``interface-failed``; the caller then calls ``settle``.
        """
        ...

    async def save(self) -> None:
        """Write the change to the disk, and let the subnet of a new replication address through firewalld.

        Raises HostError ``interface-failed`` if the change has been undone meanwhile.
        """
        ...

    async def settle(self) -> Recovery:
        """Undo an unsaved change, or complete one whose saving has begun. Returns which it was, if there was one."""
        ...

    def replication_address(self) -> str:
        """Return the address for replicated disks that a saved change has set, with its prefix length, if any."""
        ...

    async def ping(self, address: str) -> PingResult:
        """Send pings of several sizes, up to the MTU of the route, that must not be fragmented."""
        ...

    async def exchange_frames(self, exchange: FrameExchange) -> dict[int, int]:
        """Broadcast frames of several sizes while the other hosts do so. Returns the largest from each by number."""
        ...
