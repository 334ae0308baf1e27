"""Usage has the host devices of VMs, also those that they had before the upgrade."""

from __future__ import annotations

from contextlib import closing

from girginosvm.core.passthrough import HostDevice
from girginosvm.features.administration.cluster.backfills import ContinueBackfill
from girginosvm.features.tenants.usage.intervals import DAY_MS, RETENTION_MS
from girginosvm.features.tenants.usage.queries import ListUsage, ListUsageIntervals
from girginosvm.features.tenants.usage.responses import UsageInterval, UsageTotal
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.passthrough.commands import AddVmDevice, RemoveVmDevice, ReportHostDevices
from girginosvm.features.vm.passthrough.mappings import CreateDeviceMapping
from tests.support.customer_cluster import CustomerCluster
from tests.support.feature_engine import NODE
from tests.support.usage_records import check_usage

HOUR_MS = 3_600_000


def add_vm_with(cluster: CustomerCluster, *mappings: str) -> str:
    ids = {"gpu": "10de:2235", "card": "10ee:5000"}
    devices = tuple(
        HostDevice(address=f"0000:4{n}:00.0", kind="pci", hardware_id=ids[name], iommu_group=n + 1)
        for n, name in enumerate(("gpu", "gpu", "card"))
    )
    cluster.run(ReportHostDevices(node=NODE, devices=devices))
    for name, hardware_id in ids.items():
        cluster.run(CreateDeviceMapping(name=name, hardware_id=hardware_id))
    vm = cluster.add_vm("renders", start=False)
    for mapping in mappings:
        cluster.run(AddVmDevice(vm=vm, mapping=mapping))
    return vm


def device_hours(cluster: CustomerCluster) -> dict[str, float]:
    cluster.add_customer(f"later{cluster.engine.reader.applied_index}")  # the period ends at the time of the log
    rows = ListUsage(start="2027-01", end="2027-02").fetch(cluster.engine.reader).items
    return {row.customer: round(row.device_hours, 1) for row in rows}


def test_devices_are_billed_to_the_owner_of_their_time_and_expire_with_their_intervals() -> None:
    cluster = CustomerCluster(level=5)
    with closing(cluster.engine) as engine:
        vm = add_vm_with(cluster, "gpu", "card", "gpu")
        cluster.advance_time(2 * HOUR_MS)
        cluster.run(RemoveVmDevice(vm=vm, device="card"))
        cluster.advance_time(HOUR_MS)
        cluster.run(ChangeVm(vm=vm, project="beta"))
        cluster.advance_time(5 * HOUR_MS)
        assert device_hours(cluster) == {"acme": 8, "beta": 10}
        intervals = ListUsageIntervals(start="2027-01", end="2027-02", sort="since").fetch(engine.reader).items
        assert [(row.devices, row.device_mappings) for row in intervals[-3:]] == [
            (3, "card gpu gpu"),
            (2, "gpu gpu"),
            (2, "gpu gpu"),
        ]
        check_usage(engine.reader)
        cluster.advance_time(RETENTION_MS + DAY_MS)
        for number in range(4):
            cluster.run(ChangeVm(vm=vm, name=f"renders{number}"))
        assert "card" not in str(engine.rows("SELECT mappings FROM usage_device"))


def test_devices_of_an_upgraded_cluster_count_from_level_5_on() -> None:
    cluster = CustomerCluster(level=4)
    with closing(cluster.engine) as engine:
        add_vm_with(cluster, "gpu")
        cluster.advance_time(HOUR_MS)
        assert device_hours(cluster) == {"acme": 0}
        engine.raise_level(5)
        for _ in range(20):
            cluster.run(ContinueBackfill())
        cluster.advance_time(3 * HOUR_MS)
        assert device_hours(cluster) == {"acme": 3}
        check_usage(engine.reader)


def test_new_fields_follow_the_released_columns_of_a_csv_file() -> None:
    assert UsageTotal.__struct_fields__[17:19] == ("sent_bytes", "device_hours")
    assert UsageInterval.__struct_fields__[17:20] == ("backup_bytes", "devices", "device_mappings")
