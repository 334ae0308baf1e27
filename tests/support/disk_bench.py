"""A node whose disks tests can break: on a fake host here, and on one with a real kernel in ``lab/disk_host.py``.

Both have the same storage. Disks are named by their serial numbers.

    ALPHA, with a partition    the directory pool ``fast``, with the VM ``web``
    BRAVO and CHARLIE          the RAID 1 md0, and on it the thin pool ``thin``, with the VM ``db``
    DELTA                      not plugged in
    system                     a virtual disk without SMART
"""

from __future__ import annotations

from pathlib import Path
from typing import Protocol

from msgspec.structs import replace

from girginosvm.core.host.disk_types import ScannedArray, ScannedDisk, ScannedPlace, SmartValues
from girginosvm.features.storage.health.handlers import show_health
from girginosvm.features.storage.health.reconciler import StorageHealthReconciler
from girginosvm.features.storage.health.requests import ShowStorageHealth
from girginosvm.features.storage.health.responses import PartHealth, StorageHealth
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.hypervisor.fake.disks import FakeDisks
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.storage_drivers import Disks
from tests.support.feature_engine import ADMIN, NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import add_pool, create_cluster, create_vm, find_pool

FAST = "/srv/fast"
THIN = "/dev/data-vg/thin"
HEALTHY = SmartValues(passed=True, critical_warning=0, spare_percent=100, min_spare_percent=10, temperature_c=50)


class Hardware(Disks, Protocol):
    """The driver, and what can happen to the disks."""

    def set_critical_warning(self, serial: str, bits: int) -> None: ...
    def read_bad_sector(self, serial: str) -> None: ...
    def pull(self, serial: str) -> None: ...
    def fail_in_array(self, serial: str) -> None: ...
    def replace_in_array(self, old: str, new: str) -> None:
        """Plug ``new`` in, add it in place of ``old``, which was pulled, and wait until the array is whole."""


class DiskNode(ReconcilerHarness):
    """The node with both pools and both VMs."""

    def __init__(self, engine: Engine, root: Path) -> None:
        create_cluster(engine)
        engine.run(AddPool(name="fast", path=FAST))
        engine.run(AddPool(name="thin", volume_group="data-vg", thin_pool="thin"))
        for vm, pool in (("web", "fast"), ("db", "thin")):
            add_pool(engine, NODE, pool=pool, filesystem=pool)
            create_vm(engine, vm, pool=find_pool(engine, pool))
        super().__init__(engine, root)
        self.context.settings.path("db").mkdir(parents=True, exist_ok=True)
        self.reconciler = StorageHealthReconciler(self.context)

    def pass_time(self, duration_ms: int) -> None:
        """Move all clocks of the node."""
        self.engine.ahead_ms += duration_ms
        self.engine.now_ms += duration_ms

    async def check(self) -> StorageHealth:
        """Run `status --storage` a second later, and then a round of the reconciler."""
        self.pass_time(1000)
        health = await show_health(self.context, ShowStorageHealth(), ADMIN)
        await run_round(self.reconciler)
        return health


def part_of(health: StorageHealth, name: str) -> PartHealth:
    """The one part with this serial number, or else with this name."""
    (part,) = (part for part in health.parts if (part.serial or part.name) == name)
    return part


def problems(health: StorageHealth) -> dict[str, list[str]]:
    """The findings of each part that has some, by serial number or name."""
    return {part.serial or part.name: part.findings for part in health.parts if part.findings}


class FakeHardware(FakeDisks):
    """See ``Hardware``."""

    def __init__(self, state: FakeHostState, fast: str) -> None:
        super().__init__(state)
        system = ScannedDisk(key="s", name="sda", serial="system", media="virtual", size_bytes=1 << 36)
        self.change(disks=(replace(system, smart_gap="unsupported"),))
        for number, serial in enumerate(("ALPHA", "BRAVO", "CHARLIE")):
            self.plug(nvme(serial, f"nvme{number}n1"))
        self.change(arrays=(ScannedArray(name="md0", level="raid1", slots=2),))
        self.put(fast, ScannedPlace(disks=("nvme0n1",)))
        self.put(THIN, ScannedPlace(disks=("nvme1n1", "nvme2n1"), arrays=("md0",)))
        self._names = {disk.serial: disk.name for disk in self.stored().disks}

    def set_critical_warning(self, serial: str, bits: int) -> None:
        smart = replace(HEALTHY, passed=not bits, critical_warning=bits)
        self.plug(replace(nvme(serial, self._names[serial]), smart=smart))

    def read_bad_sector(self, serial: str) -> None:
        self.log_io_error(self._names[serial])

    def pull(self, serial: str) -> None:
        self.unplug(self._names[serial])
        if self._names[serial] in self.stored().places[THIN].disks:
            self._change_array(missing=1, faulty_disks=())

    def fail_in_array(self, serial: str) -> None:
        self._change_array(missing=1, faulty_disks=(self._names[serial],))

    def replace_in_array(self, old: str, new: str) -> None:
        self._names[new] = self._names[old]
        self.plug(nvme(new, self._names[new]))
        self._change_array(missing=0)

    def _change_array(self, **fields: object) -> None:
        self.change(arrays=(replace(self.stored().arrays[0], **fields),))


def nvme(serial: str, name: str) -> ScannedDisk:
    """A healthy disk."""
    return ScannedDisk(key=serial, name=name, serial=serial, media="nvme", size_bytes=1 << 30, smart=HEALTHY)
