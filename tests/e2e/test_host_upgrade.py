"""Three hosts are patched with real dnf, beside protected VMs that write records to disks on real DRBD.

Each node is a ``SplitNode`` with a ``PackageHost``. When systemd shuts that down, the rest of the node reboots, too.
"""

from __future__ import annotations

import contextlib
import time
from typing import Any

import pytest

from girginosvm.features.vm.vm.on_host.serial_log import log_files
from tests.support.lab.counting_vm import shown_counts
from tests.support.lab.drbd_nodes import SplitNode
from tests.support.lab.guest_marks import has_mark, set_mark
from tests.support.lab.kernel_cluster import KernelCluster, build_guest
from tests.support.lab.namespaces import wait_until
from tests.support.lab.package_host import PackageHost
from tests.support.lab.package_repository import KERNELS, package

pytestmark = [pytest.mark.lab, pytest.mark.soak]

STANDBY_NODES = {"h1": "h2", "h2": "h3", "h3": "h1"}
OLD, NEW = KERNELS[:2]
STEP_TIMEOUT_S = 180
# DRBD's own units do this at a shutdown.
STOP_DRBD = "for name in $(drbdsetup show | awk '/^resource/ {print $2}'); do drbdsetup down $name; done; sync"


class PatchedNode(SplitNode):
    system: PackageHost

    def start_process(self, process: str) -> None:
        if process == "agent":
            self.system.serve(self.host)
        super().start_process(process)

    def reboot(self) -> None:
        assert self.qemu_pids() == []
        self.host.power_off()
        self.kernel.run("sh", "-c", STOP_DRBD)
        self.kernel.power_off()
        self.system.reset()
        self.boot()

    def records(self, vm: str) -> list[int]:
        """The values that a guest has written on all nodes: its serial log moves with it."""
        files = log_files(self.root / f"var/lib/girginosvm/serial/{vm}.log")
        return shown_counts("".join(file.read_text(errors="replace") for file in files))

    def wait_for_record(self, vm: str) -> None:
        before = len(self.records(vm))
        wait_until(lambda: len(self.records(vm)) > before, 60, f"a record on {self.host.name}")


@pytest.fixture
def cluster():
    cluster = KernelCluster(PatchedNode, node_count=3)
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.stop)
        for name, node in cluster.nodes.items():
            node.system = stack.enter_context(PackageHost(name))
        cluster.start()
        yield cluster


def create_vms(cluster: KernelCluster, image) -> dict[str, str]:
    """Create a protected VM on each node. Returns their IDs by node."""
    vms = {}
    for name, node in cluster.nodes.items():
        node.upload_image(f"counter-{name}", image)
        vms[name] = cluster.run("/v1/vms", name=f"on-{name}", image=f"counter-{name}", node=name, memory_mb=64)["vm"]
        node.wait_for_record(vms[name])
        cluster.run(f"/v1/vms/{vms[name]}/replicas", target=STANDBY_NODES[name])
        assert not has_mark(node.host, vms[name])
        set_mark(node.host, vms[name])
    cluster.api.call("POST", "/v1/ha/arm", {})
    wait_until_protected(cluster, vms)
    return vms


def wait_until_protected(cluster: KernelCluster, vms: dict[str, str]) -> None:
    for vm in vms.values():
        cluster.wait_for(f"/v1/vms/{vm}/ha/explanation", lambda reply: reply["state"] == "protected", "protection")


def follow_run(cluster: KernelCluster) -> tuple[Any, list[str]]:
    """Boot each host that shuts down, until the run stops or ends. Returns its status, and those hosts in order."""
    rebooted, last_steps, deadline = [], None, 0.0
    while (status := cluster.api.call("GET", "/v1/host-run"))["state"] not in ("stopped", "done"):
        if (steps := {host["name"]: host["step"] for host in status["hosts"]}) != last_steps:
            print(time.strftime("%X"), steps, status["why"], flush=True)
            last_steps, deadline = steps, time.monotonic() + STEP_TIMEOUT_S
        assert time.monotonic() < deadline, status
        for name, node in cluster.nodes.items():
            if node.system.has_shut_down:
                node.reboot()
                rebooted.append(name)
        time.sleep(0.5)
    return status, rebooted


def software(cluster: KernelCluster, name: str) -> tuple[str, str, str]:
    (host,) = cluster.api.call("GET", f"/v1/packages?node={name}")["hosts"]
    return host["state"], host["kernel"], host["default_kernel"]


def test_run_stops_at_a_kernel_without_drbd_continues_after_the_repair_and_loses_no_record(cluster, tmp_path):
    vms, request = create_vms(cluster, build_guest(tmp_path, fills_memory=False)), {"nodes": list(cluster.nodes)}
    plan = cluster.api.call("POST", "/v1/host-run/upgrade", request | {"dry_run": True})
    first, second, third = (host["name"] for host in plan["hosts"])
    for name, node in cluster.nodes.items():
        node.system.publish(package("kernel-core", is_security=True), package("openssl"), package("girginosvm"))
        if name != second:
            node.system.publish(package("kmod-drbd9x"))

    cluster.api.call("POST", "/v1/host-run/upgrade", request)
    status, rebooted = follow_run(cluster)
    assert (status["state"], status["code"], rebooted) == ("stopped", "kernel-lacks-drbd", [first]), str(status)
    assert f"the DRBD module is not installed for the kernel {NEW}" in status["why"]
    assert [host["name"] for host in status["hosts"] if host["failed"]] == [second]
    assert [software(cluster, name) for name in (first, second, third)] == [
        ("current", NEW, NEW),
        ("needs-reboot", OLD, OLD),
        ("waiting", OLD, OLD),
    ]
    cluster.nodes[STANDBY_NODES[second]].wait_for_record(vms[second])

    cluster.nodes[second].system.publish(package("kmod-drbd9x"))
    cluster.nodes[second].system.run("dnf", "-y", "--refresh", "upgrade", "kmod-drbd9x")
    cluster.api.call("POST", "/v1/host-run/resume", {})
    status, rebooted = follow_run(cluster)
    assert (status["state"], rebooted) == ("done", [second, third]), str(status)

    wait_until_protected(cluster, vms)
    assert cluster.api.call("GET", "/v1/ha/summary")["failovers"] == 0
    for name, node in cluster.nodes.items():
        assert software(cluster, name) == ("current", NEW, NEW)
        assert node.system.run("rpm", "-q", "--qf", "%{VERSION} ", "openssl", "girginosvm").stdout == "1.1 1.0 "
        assert has_mark(node.host, vms[name])
        node.wait_for_record(vms[name])
        # The guest reads its last record before each write, so a lost one would appear twice.
        records = node.records(vms[name])
        assert records == list(range(1, len(records) + 1))
        print(f"{name}: {len(records)} records")
