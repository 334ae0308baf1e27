"""`make demo-ceph`: three hosts on Ceph, a migration and a failover. It leaves nothing behind."""

from __future__ import annotations

import sys
import time

from tests.support.lab.ceph_cluster import CephCluster
from tests.support.lab.counting_vm import ADDRESS, seconds_after
from tests.support.lab.shared_pool_cluster import SharedVm


def show(cluster: CephCluster, *command: str) -> None:
    print(f"\n$ girginosvm {' '.join(command)}\n{cluster.nodes['h1'].run_text(*command)}")


def main() -> int:
    print("Starting three hosts and a small Ceph, and creating a storage pool on it. The demo takes a few minutes.")
    with CephCluster() as cluster:
        show(cluster, "storage", "pool", "check", "ceph")
        print("Creating a protected VM on h1, with its disk on Ceph. Its guest writes numbered records.")
        vm = SharedVm(cluster, linux=True)
        began_s = time.time()
        cluster.run(f"/v1/vms/{vm.id}/migrate", target="h3")
        print(f"The running VM has migrated to h3 in {time.time() - began_s:.1f} s. Its disk was not copied.")
        cluster.failed, standby = vm.wait_until_protected()
        show(cluster, "ha", "status")
        last = int(cluster.hosts[standby].fetch_page(ADDRESS, "/last"))
        fault_s = time.time()
        cluster.hosts[cluster.failed].power_off()
        print(f"{cluster.failed} is switched off. The last record that http://{ADDRESS}/ has shown: {last}.")
        decision = vm.wait_for_failover(cluster.failed)
        stages = {
            "at": "the cluster has decided",
            "promoted_at": f"Ceph refuses the QEMU of {cluster.failed}",
            "running_at": f"the VM runs on {standby}, and its emulated guest boots",
            "network_open_at": f"its network is open, since the lease of {cluster.failed} has certainly ended",
        }
        for key, stage in stages.items():
            print(f"  after {seconds_after(decision[key], fault_s):4.1f} s  {stage}")
        vm.wait_for_write(standby)  # the guest has booted
        found = int(cluster.hosts[standby].fetch_page(ADDRESS, "/at-boot"))
        print(f"http://{ADDRESS}/ answers again. The last record on its disk: {found}.")
        print("No record was lost." if found >= last else "RECORDS WERE LOST.")
        return int(found < last)


if __name__ == "__main__":
    sys.exit(main())
