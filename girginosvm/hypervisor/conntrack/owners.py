"""Decides which tracked connections end when interfaces come and go, and when addresses get another owner. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Literal

import msgspec

from girginosvm.core.host.connection_types import ReleasedAddress, TrackedInterface, TrackingSpec
from girginosvm.hypervisor.conntrack.entries import Entry, Side

Owner = TrackedInterface | ReleasedAddress


class Record(msgspec.Struct, frozen=True):
    """What the table of connections was last made to match: the interfaces on the node, and the newest releases."""

    interfaces: tuple[TrackedInterface, ...] = ()
    released: tuple[ReleasedAddress, ...] = ()


def record_of(spec: TrackingSpec, before: Record | None) -> Record:
    """Return the record for the time after ``spec`` is applied."""
    released = dict.fromkeys((*(before.released if before else ()), *spec.released))
    newest_ms = max((each.at_ms for each in released), default=0)
    here = tuple(nic for nic in spec.interfaces if nic.is_here)
    return Record(here, tuple(each for each in released if each.at_ms == newest_ms))


class Cleanup:
    """What has to be done to the table of connections between a record and a new state.

    ``changed_owners`` are those whose addresses have left the node, have arrived, or were released.
    """

    def __init__(self, before: Record, spec: TrackingSpec) -> None:
        old = _by_address(before.interfaces)
        new = _by_address(nic for nic in spec.interfaces if nic.is_here)
        moved = [nic for key, nic in (old | new).items() if (key in old) != (key in new)]
        staying = {key: nic for key, nic in new.items() if key in old}
        self._staying, self._moved = _sides(staying.values()), _sides(moved)
        # In a NAT network, a VM of another node may have had the same address as one that stays here.
        released = [each for each in _unseen(before, spec) if not _sides([each]) <= self._staying]
        self._released = _sides(released)
        self._reset = _sides(nic for key, nic in staying.items() if nic.reset > old[key].reset)
        self.changed_owners: list[Owner] = [*moved, *released]

    def prefixes(self) -> frozenset[bytes]:
        """Return the packed addresses and prefixes whose entries may be affected."""
        return frozenset(side.address for side in self._moved | self._released | self._reset)

    def fate(self, entry: Entry) -> Literal["keep", "delete", "block"]:
        """Return what becomes of an entry.

        A connection between a VM that moves and one that stays lasts, and the firewall of the second needs its entry.
        An open TCP connection is blocked, because its next packet from the guest would get a new entry.
        """
        ends = {Side(zone, own[:size]) for zone, own in (entry.client, entry.server) for size in (8, 16)}
        if ends & self._released:
            return "delete"
        if ends & self._reset:
            return "block" if entry.is_tcp else "delete"
        return "delete" if ends & self._moved and not ends & self._staying else "keep"


def addresses_of(owner: Owner) -> tuple[str, ...]:
    """Return the addresses and IPv6 prefixes of an interface or a release."""
    return owner.addresses if isinstance(owner, TrackedInterface) else (owner.address,)


def _by_address(nics: Iterable[TrackedInterface]) -> dict[tuple[str, str, str], TrackedInterface]:
    """Split interfaces by address, so that the connections of one address stay when another one comes or goes."""
    return {
        (nic.mac, nic.bridge, text): msgspec.structs.replace(nic, addresses=(text,))
        for nic in nics
        for text in nic.addresses
    }


def _unseen(before: Record, spec: TrackingSpec) -> list[ReleasedAddress]:
    newest_ms, seen = before.released[0].at_ms if before.released else 0, set(before.released)
    return [each for each in spec.released if each.at_ms >= newest_ms and each not in seen]


def _sides(owners: Iterable[Owner]) -> set[Side]:
    """Routed packets are tracked in the zone of the host, except those of a VPC, whose addresses are its own."""
    return {
        Side(zone, prefix.network_address.packed[: prefix.prefixlen // 8])
        for owner in owners
        for prefix in map(ipaddress.ip_network, addresses_of(owner))
        for zone in ((owner.zone,) if owner.kind == "vpc" else (owner.zone, 0))
    }
