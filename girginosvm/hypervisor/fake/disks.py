"""The driver ``Disks`` of the fake host. Tests break its disks through the other methods."""

from __future__ import annotations

from typing import Any, Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.host.disk_types import DiskScan, IoError, ScannedDisk, ScannedPlace, ScanOrder, SmartValues, Space
from girginosvm.hypervisor.fake.devices import FakeVolumes
from girginosvm.hypervisor.fake.state import FakeHostState

_SYSTEM_DISK: Final = ScannedDisk(
    key="FAKE0001",
    name="sda",
    model="Imaginary SSD",
    serial="FAKE0001",
    media="ssd",
    size_bytes=1 << 40,
    smart=SmartValues(passed=True, used_percent=3, reallocated_sectors=0, temperature_c=34),
)
_SPACE: Final = Space(capacity_bytes=100 << 30, free_bytes=90 << 30, inodes=1 << 20, free_inodes=1 << 19)


class FakeDisks:
    """The section ``disks`` has a ``DiskScan``. A path that is not among its places is on sda, and is measured as the
    driver ``Volumes`` does; but such a logical volume is not active."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    async def scan(self, order: ScanOrder) -> DiskScan:
        """See ``Disks``."""
        await self._state.apply_faults("disks.scan")
        scan = self.stored()
        present = {disk.name for disk in scan.disks}
        places = {}
        for path in (*order.volumes, *order.pools):
            is_inactive = path.startswith("/dev/") and path not in order.pools
            place = scan.places.get(path, ScannedPlace(disks=() if is_inactive else (_SYSTEM_DISK.name,)))
            places[path] = replace(
                place,
                disks=tuple(name for name in place.disks if name in present),
                lacks_device=not place.arrays and not present.issuperset(place.disks),
                space=(place.space or await self._measure(path)) if path in order.pools and not place.error else None,
            )
        return replace(scan, places=places)

    async def _measure(self, path: str) -> Space:
        facts = await FakeVolumes(self._state).facts(path)
        if facts.problem:  # no pool, or the mount point of one
            return _SPACE
        return replace(_SPACE, capacity_bytes=facts.capacity_bytes, free_bytes=facts.free_bytes)

    # For tests: changes from outside.

    def stored(self) -> DiskScan:
        """Return what the host has."""
        section = self._state.section("disks")
        return msgspec.convert(section, DiskScan) if section else DiskScan(boot_id="1", disks=(_SYSTEM_DISK,))

    def change(self, **fields: Any) -> None:
        """Replace fields of what the host has."""
        scan = msgspec.to_builtins(replace(self.stored(), **fields))
        with self._state.edit("disks") as section:
            section.update(scan)

    def plug(self, disk: ScannedDisk) -> None:
        """Add a disk, or put it in the place of the one with its name."""
        self.unplug(disk.name)
        self.change(disks=(*self.stored().disks, disk))

    def unplug(self, name: str) -> None:
        """Take a disk away."""
        self.change(disks=tuple(disk for disk in self.stored().disks if disk.name != name))

    def put(self, path: str, place: ScannedPlace) -> None:
        """Say what is below a path."""
        self.change(places={**self.stored().places, path: place})

    def log_io_error(self, name: str, age_ms: int = 0) -> None:
        """Add an I/O error of a disk to the kernel's log."""
        errors = self.stored().io_errors
        self.change(io_errors=(*errors, IoError(len(errors) + 1, name, age_ms)))
