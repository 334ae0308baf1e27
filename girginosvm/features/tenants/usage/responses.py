"""The answers about usage."""

import msgspec

from girginosvm.features.tenants.usage.present import Kind
from girginosvm.features.tenants.usage.traffic import TrafficVolume


class _UsedObject(msgspec.Struct, frozen=True, kw_only=True):
    kind: Kind
    object: str
    name: str
    external_id: str
    customer: str
    customer_id: str
    project: str
    plan: str


class UsageTotal(_UsedObject, frozen=True, kw_only=True):
    """What a VM, retained disk, backup or VPC has used in a period, with one customer, project and plan.

    ``object`` is its ID. ``customer`` is empty if there was none, or if it has been deleted. ``hours`` is how long the
    object has existed. The other hours are multiplied by an amount, and include the time in which a VM was off.
    """

    hours: float
    running_hours: float
    vcpu_hours: float
    memory_gb_hours: float
    disk_gb_hours: float
    address_hours: float
    snapshot_gb_hours: float
    backup_gb_hours: float
    received_bytes: int
    sent_bytes: int
    device_hours: float


class UsageTotals(msgspec.Struct, frozen=True, rename={"start": "from", "end": "to"}):
    """A page of totals, and the period that they cover."""

    items: list[UsageTotal]
    next: str
    applied_index: int
    start: str
    end: str


class UsageInterval(_UsedObject, frozen=True, kw_only=True):
    """A time in which an object did not change, as far as it lies in the period.

    ``device_mappings`` has the name of the mapping of each host device, with blanks between them.
    """

    since: str
    until: str
    running: bool
    vcpu: int
    memory_bytes: int
    disk_bytes: int
    addresses: int
    snapshots: int
    snapshot_bytes: int
    backup_bytes: int
    devices: int
    device_mappings: str


class UsageIntervals(msgspec.Struct, frozen=True):
    """A page of intervals."""

    items: list[UsageInterval]
    next: str
    applied_index: int


class TrafficVolumes(msgspec.Struct, frozen=True):
    """A page of the traffic volumes of plans."""

    items: list[TrafficVolume]
    next: str
    applied_index: int
