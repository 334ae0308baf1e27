"""A pool on Linux's NFS server through the command line: a VM, its migration, a server that hangs, and a failover.

The NFS client is in the kernel, so both nodes are emulated hosts. h2 is also the server, on the second network.
The tests build on each other.
"""

import json
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from tests.support.lab import kernel_cluster
from tests.support.lab.ceph_guests import counting_image
from tests.support.lab.counting_vm import shown_counts
from tests.support.lab.drbd_nodes import PatientNode
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.lab_node import CHECKOUT, CommandError
from tests.support.lab.nfs_server import NfsServer

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]
# A guest continues only if the server is back within its lease. Meanwhile another guest boots, which is emulated twice
# and needs over two minutes on a slow machine, whether the server answers or not.
LEASE_S = 300


class Lab:
    def __init__(self, cluster: KernelCluster) -> None:
        self.cluster, self.nodes = cluster, cluster.nodes
        self.server = NfsServer(self.nodes["h2"].kernel, lease_s=LEASE_S)
        self.nodes["h2"].upload_image("counter", counting_image())

    def __call__(self, command: str) -> Any:
        """Run a command on the witness, which is not emulated."""
        options = ("-f", "json", "--root", str(self.cluster.witness_root))
        argv = (sys.executable, "-m", "girginosvm", *command.split(), *options)
        done = subprocess.run(argv, cwd=CHECKOUT, input="", capture_output=True, text=True, timeout=600, check=False)
        if done.returncode:
            raise CommandError(done.returncode, done.stderr)
        return json.loads(done.stdout)

    def create(self, vm: str, node: str, pool: str) -> None:
        self(f"vm create {vm} --image counter --memory 128 --node {node} --pool {pool}")
        self.wait_for_write(vm, node)

    def counts(self, vm: str, name: str) -> list[int]:
        """The values that a guest has written on a node, and then shown."""
        node, vm_id = self.nodes[name], self.cluster.api.call("GET", f"/v1/vms/{vm}")["id"]
        log = f"{node.root}/var/lib/girginosvm/serial/{vm_id}.log"
        return shown_counts(node.host.run("cat", log, check=False).stdout)

    def wait_for_write(self, vm: str, node: str) -> list[int]:
        before = len(self.counts(vm, node))
        self.cluster.wait_for("/v1/vms", lambda _: len(self.counts(vm, node)) > before, f"a write of {vm} on {node}")
        return self.counts(vm, node)

    def wait_for_pool(self, *, is_reached: bool) -> None:
        """Wait until h1 has reported that."""

        def is_reported(reply: Any) -> bool:
            pool = next(pool for pool in reply["items"] if pool["name"] == "nas")
            return ("h1" in pool["reached_by"]) == is_reached

        self.cluster.wait_for("/v1/pools", is_reported, "the report on the pool")


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with KernelCluster(partial(PatientNode, memory_mib=1280)) as cluster:  # h1 gets three VMs
        yield Lab(cluster)


def test_pool_is_created_only_on_a_suitable_export(lab: Lab) -> None:
    server = lab.server.host.replication_address
    with pytest.raises(CommandError, match="no_root_squash"):
        lab(f"storage pool create nas --nfs {server}:/squashed")
    lab(f"storage pool create nas --nfs {server}:/vms")
    lab.wait_for_pool(is_reached=True)
    assert lab.server.files() == [".girginosvm"]


def test_linked_clone_migrates_with_the_same_file(lab: Lab) -> None:
    lab.create("web", "h2", "nas")
    files, last = lab.server.files(), lab.counts("web", "h2")[-1]
    assert "tcp_bbr" not in lab.nodes["h2"].host.run("lsmod").stdout
    lab("vm migrate web --target h1")
    assert "tcp_bbr" in lab.nodes["h2"].host.run("lsmod").stdout, "the manual says that this module loads by itself"
    assert lab.wait_for_write("web", "h1")[-1] > last
    assert (lab.server.files(), lab.nodes["h2"].qemu_pids()) == (files, [])


def test_silent_server_stops_no_local_vm_and_its_guest_continues_later(lab: Lab) -> None:
    h1 = lab.nodes["h1"]
    waiting = h1.qemu_pids()
    lab.create("doomed", "h1", "nas")
    with lab.server.silent_for(h1.kernel.replication_address):
        lab("vm stop doomed --force --no-wait")  # libvirt opens the disks of a guest that has ended
        lab.wait_for_pool(is_reached=False)
        before = lab.counts("web", "h1")
        lab.create("local", "h1", "default")
        lab("vm stop local --force")
        assert lab.counts("web", "h1") == before
    lab.wait_for_pool(is_reached=True)
    assert lab.wait_for_write("web", "h1")[len(before)] == before[-1] + 1
    lab.cluster.wait_for("/v1/vms", lambda _: h1.qemu_pids() == waiting, "the end of the stopped guest")


def test_failover_loses_no_acknowledged_write(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    lab("ha prepare web")
    lab.cluster.api.call("POST", "/v1/ha/arm", {})
    lab.cluster.wait_for("/v1/vms/web/ha/explanation", lambda reply: reply["state"] == "protected", "protection")
    last, earlier = lab.wait_for_write("web", "h1")[-1], len(lab.counts("web", "h2"))
    lab.nodes["h1"].power_off()
    monkeypatch.setattr(kernel_cluster, "_TIMEOUT_S", LEASE_S + kernel_cluster._TIMEOUT_S)  # first the locks must end
    assert lab.wait_for_write("web", "h2")[earlier] > last
    lab.cluster.wait_for("/v1/vms/web", lambda vm: (vm["node"], vm["state"]) == ("h2", "running"), "the report")
