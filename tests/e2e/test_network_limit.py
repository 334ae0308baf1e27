"""The limit for the network of a VM, on a host with Debian's kernel: this machine's own may lack what tc needs for it.

Without hardware virtualization on this machine, the host is emulated, and runs the guest with KVM and vhost-net.
A guest that is emulated twice needs over a quarter of an hour to boot. The host has one processor: with two emulated
ones, a guest under KVM resets itself under unlimited traffic.
"""

import sys
from collections.abc import Iterator

import pytest

from girginosvm.features.vm.vm.desired_state import tap_name
from tests.support.lab import kvm
from tests.support.lab.drbd_nodes import EmulatedNode, KvmNode
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.namespaces import wait_until
from tests.support.lab.traffic_guest import traffic_image

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]

LIMIT_MBIT_S = 1
TOLERANCE = 1.2
# Prints the Mbit/s to and from the guest. The first seconds do not count, because tc allows a burst.
MEASURE = """
import socket, struct, sys, time
for port, offset in ((5001, 120), (5002, 128)):  # tcpi_bytes_acked, tcpi_bytes_received
    with socket.create_connection((sys.argv[1], port), 60) as connection:
        count = lambda: struct.unpack_from("Q", connection.getsockopt(socket.SOL_TCP, socket.TCP_INFO, 136), offset)[0]
        transfer = lambda: connection.send(bytes(16384)) if port == 5001 else connection.recv(1 << 20)
        while count() < 256 << 10:  # more than the guest's kernel buffers, so its program has started
            transfer()
        marks = []
        for seconds in (3, 12):
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                transfer()
            marks.append((time.monotonic(), count()))
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    print((marks[1][1] - marks[0][1]) * 8 / 10**6 / (marks[1][0] - marks[0][0]))
"""


@pytest.fixture(scope="module")
def node() -> Iterator[EmulatedNode]:
    image = traffic_image()
    with KernelHosts(0) as hosts:
        kind = EmulatedNode if kvm.is_usable() else KvmNode
        node = kind(hosts.state, hosts.switch, 1, memory_mib=2048)
        try:
            node.boot()
            wait_until(node.is_ready, 600, "the node")
            wait_until(lambda: node.call("GET", "/v1/nodes").get("items"), 600, "its first report")
            node.upload_image("traffic", image)
            yield node
        finally:
            node.stop()


def run_operation(node: EmulatedNode, path: str, **body: object) -> None:
    answer = node.call("POST", path, body)
    assert "operation" in answer, answer
    shown = f"/v1/operations/{answer['operation']}"
    wait_until(lambda: node.call("GET", shown).get("state") in ("done", "failed"), 600, path)
    assert node.call("GET", shown)["state"] == "done"


def rates_mbit_s(node: EmulatedNode) -> list[float]:
    (address,) = node.call("GET", "/v1/vms/web")["addresses"]
    output = node.host.run(sys.executable, "-I", "-S", "-c", MEASURE, address, timeout=300).stdout
    print("Mbit/s to and from the guest:", *output.split())
    return [float(word) for word in output.split()]


def has_limit_from_guest(node: EmulatedNode) -> bool:
    tap = tap_name(node.call("GET", "/v1/vms/web")["id"], 0)
    return "police" in node.host.run("tc", "filter", "show", "dev", tap, "parent", "ffff:").stdout


def assert_limited(node: EmulatedNode) -> None:
    """Frames from the guest are dropped, not queued, so TCP can stay well below the limit. But not at an eighth of it,
    as with bytes instead of bits."""
    assert has_limit_from_guest(node)
    for rate in rates_mbit_s(node):
        assert LIMIT_MBIT_S / 5 < rate < TOLERANCE * LIMIT_MBIT_S


def test_limit_applies_in_both_directions_and_changes_while_the_vm_runs(node: EmulatedNode) -> None:
    run_operation(node, "/v1/vms", name="web", image="traffic", memory_mb=192, start=False)
    run_operation(node, "/v1/vms/web/settings", network_mbit_s=LIMIT_MBIT_S)
    run_operation(node, "/v1/vms/web/start")
    until_ready = "until grep -q 'TRAFFIC READY' /var/lib/girginosvm/serial/*.log; do sleep 5; done"
    node.host.run("sh", "-c", until_ready, timeout=1200)
    print(node.host.run("sh", "-c", "cat /var/lib/girginosvm/serial/*.log").stdout)
    (address,) = node.call("GET", "/v1/vms/web")["addresses"]
    wait_until(lambda: node.host.run("ping", "-c1", address, check=False).returncode == 0, 60, "the guest's answer")
    pids = node.qemu_pids()
    assert_limited(node)

    run_operation(node, "/v1/vms/web/settings", network_mbit_s=0)
    to_guest, _ = rates_mbit_s(node)  # an emulated guest on a busy machine sends hardly more than the limit
    assert (to_guest > TOLERANCE * LIMIT_MBIT_S, has_limit_from_guest(node)) == (True, False)
    run_operation(node, "/v1/vms/web/settings", network_mbit_s=LIMIT_MBIT_S)
    assert_limited(node)
    assert node.qemu_pids() == pids
