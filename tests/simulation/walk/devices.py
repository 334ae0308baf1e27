"""The actions with devices of hosts, and what has to hold for them after each step."""

from __future__ import annotations

from collections import Counter

from tests.simulation.walk.choices import is_own

GPU, FUNCTION, KEY = "10de:2235", "8086:10ca", "0529:0001"


def _is_off(choices, vm):
    return vm.state == "stopped"


def _mapping(c):
    return {"mapping": c.item("ListDeviceMappings").name}


def _create_mapping(c):
    kind = c.one({"hardware_id": GPU}, {"hardware_id": KEY}, {"hardware_id": FUNCTION, "network": c.network()})
    return c.at_most(3, "ListDeviceMappings") | {"name": c.name("device")} | kind


def _remove_device(c):
    """A guest whose node is only cut off would keep its device; test_devices.py has that case."""
    vm = c.vm(lambda vm: c.cluster.list("ListVmDevices", vm=vm.id) and _is_off(c, vm))
    return {"vm": vm.name, "device": str(c.item("ListVmDevices", vm=vm.id).number)}


DEVICE_COMMANDS = {
    "CreateDeviceMapping": (3, _create_mapping),
    "ChangeDeviceMapping": (0.5, lambda c: _mapping(c) | {"only": c.one([], [c.node()])}),
    "RemoveDeviceMapping": (0.5, _mapping),
    "AddVmDevice": (8, lambda c: _mapping(c) | {"vm": c.suitable_vm(is_own, _is_off).name}),
    "RemoveVmDevice": (2, _remove_device),
}
DEVICES_PREPARED_BY = {
    **dict.fromkeys(("ChangeDeviceMapping", "RemoveDeviceMapping"), ("CreateDeviceMapping",)),
    "AddVmDevice": ("CreateDeviceMapping", "StopVm"),
    "RemoveVmDevice": ("CreateDeviceMapping", "StopVm", "AddVmDevice"),
}


def devices_of_guest(cluster, vm):
    """The addresses of the devices that a VM's guest has, or None without a guest."""
    live = cluster.node(vm.node).host.state.section("domains").get(vm.id, {}).get("live")
    return live and list(live["host_devices"])


def check_devices(cluster):
    """Guests have the devices that are booked for them, nothing else is booked, and the quotas count them."""
    if not cluster.list("ListDeviceMappings"):
        return
    booked, used = 0, Counter()
    for vm in cluster.vms():
        devices = cluster.list("ListVmDevices", vm=vm.id)
        booked += sum(bool(each.address) + bool(each.standby_address) for each in devices)
        used[vm.project] += len(devices)
        if (found := devices_of_guest(cluster, vm)) not in (None, sorted(each.address for each in devices)):
            yield f"devices: the guest of {vm.name} has {found}, which is not what is booked"
    if booked != len(cluster.engine.rows("SELECT 1 FROM device_booking")):
        yield "devices: one is booked on a node that its VM does not need"
    counted = cluster.engine.rows("SELECT project, used FROM quota WHERE resource = 'devices' AND project <> ''")
    if used != Counter({row["project"]: row["used"] for row in counted}):
        yield f"devices: the quotas count {counted}"
