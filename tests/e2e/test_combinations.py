"""Changes of disks on LVM, XFS and DRBD, on hosts that run all of girginosvm with their own kernel.

Such hosts are slow, and need an idle machine.
So one VM goes through all changes, and each test continues where the one before has ended.
"""

import pytest

from girginosvm.core.parsing.units import MIB
from tests.support.lab import kernel_cluster
from tests.support.lab.drbd_nodes import PatientNode
from tests.support.lab.guest_image import build_cached
from tests.support.lab.kernel_cluster import GUEST, KernelCluster, build_guest
from tests.support.lab.kernel_host import DATA_DISKS
from tests.support.lab.patient_release import SMALL_GIB

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]

POOLS = f"""
modprobe --all xfs dm_thin_pool
mkfs.xfs -q {DATA_DISKS[0]}; mkdir -p /srv/xfs; mount {DATA_DISKS[0]} /srv/xfs
vgcreate vg0 {DATA_DISKS[1]}; lvcreate --type thin-pool --size 5g --poolmetadataspare n --name tp0 vg0
"""
MARKER_OFFSET = 4096


class MarkedVm:
    """A VM that is off, with one disk on XFS and one in a thin pool."""

    def __init__(self, cluster):
        self.cluster = cluster
        for node in cluster.nodes.values():
            node.host.run("sh", "-ec", POOLS, timeout=240)
        cluster.api.call("POST", "/v1/pools", {"name": "xfs", "path": "/srv/xfs"})
        cluster.api.call("POST", "/v1/pools", {"name": "thin", "volume_group": "vg0", "thin_pool": "tp0"})
        cluster.api.call("POST", "/v1/pools", {"name": "thick", "volume_group": "vg0"})
        for pool in ("xfs", "thin", "thick"):
            cluster.wait_for_pool(pool)
        cluster.api.call("POST", "/v1/networks", {"name": "lab", "bridge": "br-vsw", "cidr": "10.78.0.0/24"})
        cluster.nodes["h1"].upload_image("counter", build_cached("counter.qcow2", (GUEST,), build_guest))
        settings = {"memory_mb": 96, "disk_gb": 1, "pool": "xfs", "network": "lab", "start": False}
        self.path = "/v1/vms/" + cluster.run("/v1/vms", name="web", image="counter", node="h1", **settings)["vm"]
        self.do("disks", size_gb=1, pool="thin")

    def do(self, action, **body):
        return self.cluster.run(f"{self.path}/{action}", **body)

    def each_disk(self, *options, vm="web"):
        shown = self.cluster.api.call("GET", f"/v1/vms/{vm}")
        host = self.cluster.nodes[shown["node"]].host
        return [host.run("qemu-io", "-f", d["format"], *options, d["path"]).stdout for d in shown["disks"]]

    def wait_for_primary(self, node):
        """The move of a VM that is off does not wait until DRBD lets its new node open the disks. Starts do."""
        host = self.cluster.nodes[node].host

        def can_open(shown):
            return not host.run("head", "-c0", shown["disks"][0]["path"], check=False).returncode

        self.cluster.wait_for(self.path, can_open, f"{node} to be the primary")

    def mark(self, marker):
        self.each_disk("-c", f"write -P {marker} {MARKER_OFFSET} 512")

    def markers(self, vm="web"):
        return [int(dump.split()[1], 16) for dump in self.each_disk("-rU", "-c", f"read -v {MARKER_OFFSET} 1", vm=vm)]

    def used_bytes(self, size_bytes):
        options = ("--noheadings", "-odata_percent", f"--select=size={size_bytes}b")
        return float(self.cluster.nodes["h1"].host.run("lvs", *options).stdout) / 100 * size_bytes

    def snapshots(self):
        return {row["name"]: row["nodes"] for row in self.cluster.api.call("GET", f"{self.path}/snapshots")["items"]}


@pytest.fixture(scope="module")
def vm():
    with KernelCluster(PatientNode, has_small_disks=True) as cluster, pytest.MonkeyPatch.context() as patch:
        patch.setattr(kernel_cluster, "_TIMEOUT_S", 900)  # `ha protect` writes both disks through DRBD
        yield MarkedVm(cluster)


def test_disk_moves_to_thick_lvm_under_its_guest_and_is_attached_in_a_thin_pool(vm):
    vm.mark(9)
    vm.do("start")
    vm.do("disks/move", number=1, pool="thick")
    assert vm.markers() == [9, 9]
    vm.do("stop", force=True)
    vm.do("disks/remove", number=1)
    (disk,) = vm.cluster.wait_for("/v1/disks", lambda reply: len(reply["items"]) == 1, "the retained disk")["items"]
    vm.do("disks/attach", disk=disk["id"], pool="thin")
    assert vm.markers() == [9, 9]


def test_stopped_vm_moves_with_its_thin_disk(vm):
    for target in ("h2", "h1"):
        vm.do("migrate", target=target)
        assert vm.markers() == [9, 9]


def test_revert_keeps_a_thin_disk_thin_and_in_its_new_size(vm):
    vm.mark(1)
    vm.do("start")
    vm.do("snapshots", name="thin")
    vm.do("disks/resize", number=1, size_gb=2)
    vm.do("stop", force=True)
    used_bytes = vm.used_bytes(2 * SMALL_GIB)
    vm.mark(2)
    vm.do("snapshots/thin/revert")
    assert vm.markers() == [1, 1]
    assert vm.used_bytes(2 * SMALL_GIB) == used_bytes < 2 * MIB


def test_both_nodes_get_the_snapshot_of_a_replicated_vm(vm):
    vm.do("replicas")
    assert vm.markers() == [1, 1]
    vm.mark(3)
    vm.do("start")
    vm.do("snapshots", name="replicated", memory=True)
    assert vm.snapshots() == {"thin": ["h1"], "replicated": ["h1", "h2"]}
    vm.do("snapshots/replicated/revert")
    assert (vm.cluster.api.call("GET", vm.path)["state"], vm.markers()) == ("running", [3, 3])


def test_revert_reaches_the_standby_node_which_can_use_its_own_snapshot(vm):
    vm.do("stop", force=True)
    vm.do("snapshots/thin/revert")
    vm.do("migrate", target="h2")
    vm.wait_for_primary("h2")
    assert vm.markers() == [1, 1]
    vm.do("snapshots/replicated/revert", memory=False)
    assert vm.markers() == [3, 3]


def test_running_replicated_vm_is_cloned_into_another_pool(vm):
    vm.do("start")
    vm.do("clone", name="copy", pool="default", start=False)
    assert vm.markers("copy") == [3, 3]


def test_deletion_leaves_no_volume(vm):
    """The clone of a protected VM is protected, too. So it gets copies of its own."""
    vm.cluster.api.call("DELETE", vm.path, {"purge": True, "force": True})
    vm.cluster.wait_for(
        "/v1/replicas",
        lambda reply: [(row["vm"], row["disk"]) for row in reply["items"]] == [("copy", "up-to-date")] * 2,
        "only the copies of the clone",
    )
    vm.cluster.api.call("DELETE", "/v1/vms/copy", {"purge": True, "force": True})
    vm.cluster.wait_for("/v1/replicas", lambda reply: not reply["items"], "no copies")
    vm.cluster.wait_for("/v1/disks", lambda reply: not reply["items"], "no retained disks")
    for node in vm.cluster.nodes.values():
        assert node.host.run("sh", "-c", "ls /srv/xfs; lvs --noheadings -o name").stdout.split() == ["tp0"]
