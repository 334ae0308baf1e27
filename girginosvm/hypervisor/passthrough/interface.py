"""The interface of the driver that finds the devices of the host."""

from __future__ import annotations

from typing import Protocol

from girginosvm.core.passthrough import ScannedDevice


class Passthrough(Protocol):
    """It only reads. libvirt takes a device from the host's driver when a guest starts, and returns it afterwards."""

    async def scan(self, uplink: str, *, detaches: bool = False) -> tuple[ScannedDevice, ...]:
        """Return the devices in the order of their addresses, without bridges, hubs and parts of the chipset.

        The interface ``uplink`` counts as used, even if it carries no network yet. A device is free only
        if no driver of the host has it. Virtual functions are an exception, and with ``detaches`` all idle cards.
        """
        ...
