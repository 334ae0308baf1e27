"""The devices of a fake host. Its section ``hardware`` changes them by address: an entry has fields of ``Hardware``,
or is null for a device that was taken out."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.passthrough import USB_PREFIX, ScannedDevice
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.passthrough.rules import Hardware, assess

_CARD: Final = "0000:01:00.0"
_FUNCTION: Final = {"hardware_id": "8086:10ca", "name": "Fake virtual function", "pci_class": "0200", "card": _CARD}
_GPU: Final = {"hardware_id": "10de:2235", "name": "Fake GPU", "pci_class": "0302"}
_IDLE_INTERFACES: Final = {"eth2": "0000:02:00.0"}
_BUILT_IN: Final[dict[str, dict[str, object]]] = {
    "0000:00:17.0": {"hardware_id": "8086:2922", "name": "Fake SATA controller", "iommu_group": 1, "disks": ["sda"]},
    _CARD: {"hardware_id": "8086:10c9", "name": "Fake network card", "iommu_group": 2, "used_interfaces": ["eth0"]},
    "0000:01:10.0": {**_FUNCTION, "iommu_group": 3, "driver": "igbvf"},
    "0000:01:10.2": {**_FUNCTION, "iommu_group": 4},
    "0000:02:00.0": {"hardware_id": "8086:10c9", "name": "Fake network card", "iommu_group": 7, "driver": "igb"},
    "0000:41:00.0": {**_GPU, "iommu_group": 5},
    "0000:81:00.0": {**_GPU, "iommu_group": 6},
    "usb-1-2": {"hardware_id": "0529:0001", "name": "Fake licence key", "usb_number": 2},
}


class FakePassthrough:
    """The driver ``Passthrough``."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    async def scan(self, uplink: str, *, detaches: bool = False) -> tuple[ScannedDevice, ...]:
        """See ``Passthrough``."""
        await self._state.apply_faults("passthrough.scan")
        card = _IDLE_INTERFACES.get(uplink)
        hardware = _hardware(self._state)
        hardware = [replace(each, used_interfaces=(uplink,)) if each.address == card else each for each in hardware]
        taken = _guests_by_device(self._state).keys() - {each.address for each in hardware if each.kind == "usb"}
        return assess(
            [replace(each, driver="vfio-pci") if each.address in taken else each for each in hardware],
            detaches=detaches,
        )


def _hardware(state: FakeHostState) -> list[Hardware]:
    claimed = {address for address in _guests_by_device(state) if address.startswith(USB_PREFIX)}
    return [
        msgspec.convert(
            {"address": address, "is_claimed": address in claimed} | _BUILT_IN.get(address, {}) | fields, Hardware
        )
        for address, fields in (_BUILT_IN | state.section("hardware")).items()
        if fields is not None
    ]


def _guests_by_device(state: FakeHostState) -> dict[str, str]:
    guests = filter(None, (record["live"] for record in state.section("domains").values()))
    return {address: guest["name"] for guest in guests for address in guest.get("host_devices", ())}


def require_attachable(state: FakeHostState, addresses: Iterable[str]) -> None:
    """Refuse a device that is missing or that a guest has. Like libvirt, this takes one that the host uses."""
    for address in addresses:
        if not any(each.address == address for each in _hardware(state)):
            raise HostError("libvirt-refused", f"device {address} not found")
        if guest := _guests_by_device(state).get(address):
            raise HostError("libvirt-refused", f"device {address} is in use by driver QEMU, domain {guest}")
