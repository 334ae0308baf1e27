"""A real guest gets devices through libvirt and VFIO, on two hosts with an emulated IOMMU.

The tests continue each other, since the hosts take minutes to start.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any
from unittest.mock import patch

import pytest

from tests.support.lab import kernel_cluster
from tests.support.lab.device_host import (
    CARD,
    CARD_INTERFACE,
    EDU,
    FUNCTION,
    SECOND_FUNCTION,
    TABLET,
    DeviceNode,
    device_guest,
)
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.namespaces import LabError

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]

VM = "/v1/vms/guest"
INVERTED = "edcba987"  # what `edu` makes of the value that the guest writes
LINES_OF_DEVICES = [each.replace(":", "") for each in (EDU, INVERTED, SECOND_FUNCTION, FUNCTION)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[KernelCluster]:
    with patch.object(kernel_cluster, "_TIMEOUT_S", 900), KernelCluster(DeviceNode) as cluster:
        yield cluster


def devices(cluster: KernelCluster, node: str) -> dict[str, Any]:
    listed = cluster.wait_for(f"/v1/devices?node={node}", lambda reply: reply.get("items"), f"the devices of {node}")
    return {each["address"]: each for each in listed["items"]}


def shell(cluster: KernelCluster, node: str, script: str) -> str:
    return cluster.nodes[node].host.run("sh", "-ec", script, timeout=300).stdout


def boot(cluster: KernelCluster, node: str) -> list[str]:
    """Start the VM, and return the lines of this boot."""
    log = f"/var/lib/girginosvm/serial/{cluster.api.call('GET', VM)['id']}.log"

    def boots() -> list[str]:
        return re.findall(r"(?s).*?00000000\n", shell(cluster, node, f"cat {log} || :"))

    before = len(boots())
    cluster.run(f"{VM}/start")
    cluster.wait_for(VM, lambda _: len(boots()) > before, "the guest's list of devices")
    return boots()[-1].split()


def check_guest_has_all_devices(cluster: KernelCluster, node: str) -> None:
    assert boot(cluster, node)[-5:-1] == LINES_OF_DEVICES
    edu, function, _ = cluster.api.call("GET", f"{VM}/devices")["items"]
    assert edu["address"] == cluster.nodes[node].host.edu_address
    assert re.search(f"{function['mac']} .*vlan 20, spoof checking on", functions(cluster, node))
    # The guest has no driver for USB. QEMU has read this name from the device.
    assert "Wacom" in shell(cluster, node, "virsh qemu-monitor-command $(virsh list --name) --hmp info usb")


def functions(cluster: KernelCluster, node: str) -> str:
    return shell(cluster, node, f"ip link show {CARD_INTERFACE}")


def test_only_what_the_host_does_not_use_is_offered(cluster: KernelCluster) -> None:
    found = devices(cluster, "h1")
    reasons = {each["reason"] for each in found.values()}
    assert {"the host has the disk vda on it", "the host uses its interface eth0"} <= reasons
    assert found["0000:00:18.0"]["reason"] == "it shares its IOMMU group with 0000:00:18.1, which the host uses"
    assert f"the host uses its interface {CARD_INTERFACE}" in reasons  # the uplink, which carries nothing yet
    assert found["0000:00:1a.0"]["reason"] == "the USB device usb-1-1 is plugged into it"
    free = {each["hardware_id"]: each["kind"] for each in found.values() if each["state"] == "free"}
    assert [free.get(each) for each in (EDU, FUNCTION, TABLET, CARD)] == ["pci", "vf", "usb", None]


def test_guest_sees_its_devices(cluster: KernelCluster) -> None:
    """Fails if the guest lacks a device or cannot use `edu`, or if its function lacks MAC address or VLAN."""
    for node in cluster.nodes:
        shell(cluster, node, "ip link add br0 up type bridge; ip link set eth1 master br0")
    cluster.nodes["h1"].upload_image("lister", device_guest())
    cluster.api.call("POST", "/v1/networks", {"name": "lab", "bridge": "br0", "cidr": "10.78.0.0/24"})
    cluster.api.call("POST", "/v1/networks", {"name": "twenty", "bridge": "br20", "vlan": 20, "cidr": "10.20.0.0/24"})
    cluster.run("/v1/vms", name="guest", image="lister", node="h1", memory_mb=64, network="lab", start=False)
    for name, hardware_id, network in (("edu", EDU, ""), ("fast", FUNCTION, "twenty"), ("pen", TABLET, "")):
        cluster.api.call("POST", "/v1/device-mappings", {"name": name, "hardware_id": hardware_id, "network": network})
        cluster.api.call("POST", f"{VM}/devices", {"mapping": name})
    check_guest_has_all_devices(cluster, "h1")


def test_running_guest_keeps_its_function_through_a_change_and_does_not_migrate(cluster: KernelCluster) -> None:
    cluster.run(f"{VM}/settings", network_mbit_s=100, disk_iops=500)
    cluster.run(f"{VM}/snapshots", name="disks-only")
    assert "vlan 20" in functions(cluster, "h1")
    assert cluster.api.request("POST", f"{VM}/migrate", {})[1]["code"] == "host-device-attached"


def test_guest_sees_the_devices_of_another_host_after_a_move(cluster: KernelCluster) -> None:
    cluster.run(f"{VM}/stop", force=True)
    cluster.run(f"{VM}/migrate")
    check_guest_has_all_devices(cluster, "h2")
    assert "vlan 20" not in functions(cluster, "h1")
    assert not any(each["vm"] for each in devices(cluster, "h1").values())


def test_start_does_not_take_a_member_of_a_bond_from_the_host(cluster: KernelCluster) -> None:
    cluster.run(f"{VM}/stop", force=True)
    shell(cluster, "h2", "modprobe igbvf; ip link add bond0 type bond")
    shell(cluster, "h2", "ip link set eth3 master bond0; ip link set eth4 master bond0")
    with pytest.raises(LabError, match="the host uses its interface eth"):
        cluster.run(f"{VM}/start")
    assert shell(cluster, "h2", "cat /sys/class/net/bond0/bonding/slaves").split() == ["eth3", "eth4"]


def test_guest_no_longer_sees_removed_devices(cluster: KernelCluster) -> None:
    cluster.run(f"{VM}/stop", force=True)
    for name in ("edu", "fast", "pen"):
        cluster.api.call("DELETE", f"{VM}/devices/{name}")
    assert set(LINES_OF_DEVICES).isdisjoint(boot(cluster, "h2"))
