"""A live migration between two emulated hosts with KVM and vhost-net, each with its agent."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.support.lab import kernel_cluster
from tests.support.lab.drbd_nodes import KvmNode
from tests.support.lab.kernel_cluster import KernelCluster

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]

# Write '#' to the serial port once, and then '.' at each interrupt of the timer, whose state is in the host's kernel.
BOOT_SECTOR = bytes.fromhex("baf803 b023 ee b02e fb f4 ee ebfc").ljust(510, b"\0") + b"\x55\xaa"


@pytest.fixture
def cluster() -> Iterator[KernelCluster]:
    with patch.object(kernel_cluster, "_TIMEOUT_S", 900), KernelCluster(KvmNode) as cluster:
        yield cluster


def write_image(directory: Path) -> Path:
    (raw := directory / "guest.raw").write_bytes(BOOT_SECTOR.ljust(1 << 20, b"\0"))
    subprocess.run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, directory / "guest.qcow2"], check=True)
    return directory / "guest.qcow2"


def wait_for_ticks(cluster: KernelCluster, vm: str, node: str) -> str:
    """Wait until the guest runs on this node, and return what it has written there."""

    def output() -> str:
        return cluster.nodes[node].host.run("cat", f"/var/lib/girginosvm/serial/{vm}.log", check=False).stdout

    cluster.wait_for("/v1/vms", lambda _: "." * 40 in output(), f"the guest on {node}")
    return output()


def assert_kvm_and_vhost_net(cluster: KernelCluster, node: str) -> None:
    (pid,) = cluster.nodes[node].qemu_pids()
    files = cluster.nodes[node].host.run("ls", "-l", f"/proc/{pid}/fd").stdout
    assert "kvm-vcpu" in files
    assert "/dev/vhost-net" in files


def test_guest_continues_on_the_other_host_without_a_boot(cluster: KernelCluster, tmp_path: Path) -> None:
    cluster.nodes["h1"].upload_image("ticks", write_image(tmp_path))
    cluster.api.call("POST", "/v1/networks", {"name": "lab", "bridge": "br-vsw", "cidr": "10.78.0.0/24"})
    vm = cluster.run("/v1/vms", name="web", image="ticks", node="h1", memory_mb=128, network="lab")["vm"]
    assert wait_for_ticks(cluster, vm, "h1").count("#") == 1
    assert_kvm_and_vhost_net(cluster, "h1")

    cluster.run(f"/v1/vms/{vm}/migrate")
    assert set(wait_for_ticks(cluster, vm, "h2")) == {"."}
    assert_kvm_and_vhost_net(cluster, "h2")
    shown = cluster.api.call("GET", f"/v1/vms/{vm}")
    assert (shown["node"], shown["state"], shown["acceleration"]) == ("h2", "running", "kvm")
    assert cluster.nodes["h1"].qemu_pids() == []
