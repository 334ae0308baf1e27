"""The steps of the acceptance test that need LVM and DRBD, on two hosts that run girginosvm with their own kernel.

The guests are emulated inside of emulated hosts, so these have no firmware for UEFI, which would not boot in time.
"""

from __future__ import annotations

from collections.abc import Iterator
from unittest.mock import patch

import pytest

from tests.support.lab import kernel_cluster
from tests.support.lab.acceptance import lines
from tests.support.lab.drbd_nodes import PatientNode
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.kernel_host import DATA_DISKS

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]

PATH = "/v1/selftest/cluster"
POOLS = f"""
modprobe --all dm_thin_pool vxlan
vgcreate vg0 {DATA_DISKS[0]}
vgcreate vg1 {DATA_DISKS[1]}; lvcreate --type thin-pool --size 5g --poolmetadataspare n --name tp0 vg1
"""
STEPS = ("create", "console", "flush", "snapshot", "migration", "replication", "handover", "resize", "delete")


class NodeWithoutUefi(PatientNode):
    start_script = "[ ! -d /usr/share/qemu/firmware ] || mount -t tmpfs none /usr/share/qemu/firmware" + (
        PatientNode.start_script
    )

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments, memory_mib=1536)  # while two VMs change places, a host has both


@pytest.fixture(scope="module")
def cluster() -> Iterator[KernelCluster]:
    """A cluster with both kinds of LVM pools, whose acceptance test has begun. Each test waits for its part of it."""
    with (
        KernelCluster(NodeWithoutUefi, has_small_disks=True) as cluster,
        patch.object(kernel_cluster, "_TIMEOUT_S", 1200),
    ):
        for node in cluster.nodes.values():
            node.host.run("sh", "-ec", POOLS, timeout=240)
        cluster.api.call("POST", "/v1/pools", {"name": "thin", "volume_group": "vg1", "thin_pool": "tp0"})
        cluster.api.call("POST", "/v1/pools", {"name": "thick", "volume_group": "vg0"})
        for pool in ("thick", "thin"):
            cluster.wait_for_pool(pool)
        cluster.api.call("DELETE", "/v1/pools/default")  # each pool takes minutes here
        cluster.api.call("POST", PATH, {})
        yield cluster


def passed_steps(result, pool: str) -> set[tuple[str, str]]:
    return {
        (step["node"], step["step"]) for step in result["steps"] if (step["state"], step["subject"]) == ("passed", pool)
    }


@pytest.mark.parametrize("pool", ["thin", "thick"])
def test_each_step_passes_in_a_pool(cluster: KernelCluster, pool: str) -> None:
    def is_done(found) -> bool:
        return found["ended_at"] or {(node, "delete") for node in cluster.nodes} <= passed_steps(found, pool)

    result = cluster.wait_for(PATH, is_done, f"the steps in pool {pool}")
    print(*lines(result), sep="\n")
    missing = {(node, step) for node in cluster.nodes for step in STEPS} - passed_steps(result, pool)
    assert missing == {(node, "snapshot") for node in cluster.nodes if pool == "thick"}


def test_whole_test_passes_and_leaves_no_volume(cluster: KernelCluster) -> None:
    result = cluster.wait_for(PATH, lambda found: found["ended_at"], "the result")
    print(*lines(result), sep="\n")
    assert (result["state"], lines(result, "failed", "postponed")) == ("passed", [])
    for node in cluster.nodes.values():
        assert node.host.run("lvs", "--noheadings", "-o", "lv_name", timeout=240).stdout.split() == ["tp0"]
    assert cluster.api.call("GET", "/v1/replicas")["items"] == []
