"""Finds out how many migrations at a time the link and the processors of this host carry."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Final

from girginosvm.core.host.network_types import NetworkDevice
from girginosvm.core.parsing.host_port import parse_host_port
from girginosvm.features.cluster.membership.service import api_address_of
from girginosvm.features.replication.replication_network.commands import address_of
from girginosvm.features.replication.replication_network.migration_network import migration_network_of
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.migration.automatic.plan import MIN_SLOTS
from girginosvm.state.reader import Reader

_MAX_SLOTS: Final = 8
# With a smaller share of the link, more guests would change their memory faster than it is copied.
_SHARE_MBIT_S: Final = 2500
# Small migrations wait for libvirt and for the log during about half of their time.
_SLOTS_PER_PROCESSOR: Final = 2


async def count_slots(context: NodeContext) -> int:
    """Return the number of migrations that this node runs at a time. Raises a Problem if that cannot be read now."""

    def load(reader: Reader) -> tuple[str, str]:
        chosen = address_of(reader, context.node) if migration_network_of(reader, context) == "replication" else ""
        return chosen, parse_host_port(api_address_of(reader, context.node))[0]  # each migration may fall back to this

    addresses, devices = await context.read(load), await context.host.routing.devices()
    return slots_for(min(link_speed_mbit_s(devices, address) for address in addresses if address), os.cpu_count() or 1)


def slots_for(speed_mbit_s: int, processors: int) -> int:
    """Return the number of migrations at a time for a host with this link and these processors."""
    return max(MIN_SLOTS, min(_MAX_SLOTS, speed_mbit_s // _SHARE_MBIT_S, _SLOTS_PER_PROCESSOR * processors))


def link_speed_mbit_s(devices: Sequence[NetworkDevice], address: str) -> int:
    """Return the speed of the slowest card below the device that has an address, or 0 if that is unknown.

    The cards of a bond do not add up, because all connections to one host may use the same card.
    """

    def speed(device: NetworkDevice) -> int:
        below = [each for each in devices if each.has_link and each.name in (*device.ports, device.parent)]
        return min(map(speed, below), default=device.speed_mbit_s)

    owners = (device for device in devices if any(each.partition("/")[0] == address for each in device.addresses))
    return min(map(speed, owners), default=0)
