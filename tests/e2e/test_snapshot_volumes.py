"""Snapshots on thin LVM, XFS and DRBD, on hosts that run all of girginosvm with their own kernel."""

import pytest

from girginosvm.core.parsing.units import GIB
from tests.support.lab.drbd_nodes import EmulatedNode
from tests.support.lab.guest_image import build_cached
from tests.support.lab.kernel_cluster import GUEST, KernelCluster, build_guest
from tests.support.lab.kernel_host import DATA_DISKS

pytestmark = [pytest.mark.lab, pytest.mark.soak]

POOLS = f"""
modprobe --all xfs dm_thin_pool
mkfs.xfs -q {DATA_DISKS[0]}; mkdir -p /srv/xfs; mount {DATA_DISKS[0]} /srv/xfs
vgcreate vg0 {DATA_DISKS[1]}; lvcreate --type thin-pool --size 7g --poolmetadataspare n --name tp0 vg0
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
        cluster.api.call("POST", "/v1/networks", {"name": "lab", "bridge": "br-vsw", "cidr": "10.78.0.0/24"})
        cluster.nodes["h1"].upload_image("counter", build_cached("counter.qcow2", (GUEST,), build_guest))
        settings = {"memory_mb": 128, "disk_gb": 1, "pool": "xfs", "network": "lab", "start": False}
        self.path = "/v1/vms/" + cluster.run("/v1/vms", name="web", image="counter", node="h1", **settings)["vm"]
        self.do("disks", size_gb=1, pool="thin")

    def do(self, action, **body):
        print(action, body, flush=True)
        return self.cluster.run(f"{self.path}/{action}", **body)

    def each_disk(self, command):
        shown = self.cluster.api.call("GET", self.path)
        host = self.cluster.nodes[shown["node"]].host
        return [host.run("qemu-io", "-f", d["format"], "-c", command, d["path"]).stdout for d in shown["disks"]]

    def mark(self, marker):
        self.each_disk(f"write -P {marker} {MARKER_OFFSET} 512")

    def markers(self):
        return [int(dump.split()[1], 16) for dump in self.each_disk(f"read -v {MARKER_OFFSET} 1")]

    def snapshots(self):
        return {row["name"]: row["nodes"] for row in self.cluster.api.call("GET", f"{self.path}/snapshots")["items"]}


def test_snapshots_from_before_and_during_a_replication_are_reverted_on_both_nodes():
    with KernelCluster(EmulatedNode) as cluster:
        vm = MarkedVm(cluster)
        vm.mark(1)
        vm.do("start")
        vm.do("snapshots", name="thin")
        vm.do("stop", force=True)
        vm.mark(2)
        vm.do("disks/resize", number=1, size_gb=2)
        vm.do("snapshots/thin/revert")
        assert vm.markers() == [1, 1]
        volumes = cluster.nodes["h1"].host.run(
            "lvs", "--noheadings", "--units=b", "--nosuffix", "-o", "size,data_percent"
        )
        assert [str(2 * GIB), "0.01"] in [line.split() for line in volumes.stdout.splitlines()]

        vm.do("replicas")
        vm.mark(3)
        vm.do("start")
        vm.do("snapshots", name="replicated", memory=True)
        assert vm.snapshots() == {"thin": ["h1"], "replicated": ["h1", "h2"]}
        vm.do("snapshots/replicated/revert")
        assert cluster.api.call("GET", vm.path)["state"] == "running"
        vm.do("stop", force=True)
        vm.do("snapshots/thin/revert")
        vm.do("migrate", target="h2")
        assert vm.markers() == [1, 1]
        vm.do("snapshots/replicated/revert", memory=False)
        assert vm.markers() == [3, 3]

        for node in cluster.nodes.values():
            print(node.host.run("sh", "-c", "lvs; ls -ls /srv/xfs").stdout)
        cluster.api.call("DELETE", vm.path, {"purge": True})
        for node in cluster.nodes.values():
            listing = ("sh", "-c", "ls /srv/xfs; lvs --noheadings -o name")
            cluster.wait_for(
                "/v1/disks", lambda _, n=node, c=listing: n.host.run(*c).stdout.split() == ["tp0"], "no disks"
            )
