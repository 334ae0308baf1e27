"""`make demo-failover`: switches a host off, and shows its VM continuing on another one. It leaves nothing behind."""

from __future__ import annotations

import os
import sys
import time

from tests.support.lab.counting_vm import ADDRESS, CountingVm, seconds_after
from tests.support.lab.kernel_cluster import KernelCluster

STAGES = {
    "at": "the cluster has decided",
    "running_at": "the VM runs on h2, and its guest boots",
    "network_open_at": "its network is open, since the lease of h1 has certainly ended",
}


def main() -> int:
    if os.geteuid():
        sys.exit("The demo needs root, for the networks of its hosts.")
    print("Starting two hosts and a witness. The demo takes two minutes.")
    with KernelCluster() as cluster:
        print("Creating a VM on h1, with a copy of its disk on h2. Its guest writes numbered records.")
        vm = CountingVm(cluster, linux=True)
        old, standby = vm.node, vm.standby
        version = old.kernel.run("cat", "/sys/module/drbd/version").stdout.strip()
        print(f"The VM is protected: by DRBD {version} with fencing, the Raft log, and a lease of its interface.")
        print("This is the same protection as on AlmaLinux with DRBD 9. It uses no watchdog and no DRBD quorum.")
        last = int(old.host.fetch_page(ADDRESS, "/last"))
        fault_s = time.time()
        old.power_off()
        print(f"h1 is switched off. The last record that http://{ADDRESS}/ has shown: {last}.")
        vm.wait_for_failover(standby)
        decision = vm.wait_for_open_network()
        print(f"Decision: {decision['text']}.")
        for key, stage in STAGES.items():
            print(f"  after {seconds_after(decision[key], fault_s):4.1f} s  {stage}")
        print("DRBD and the guest are emulated here, and slower than on real hosts.")
        found = int(standby.host.fetch_page(ADDRESS, "/at-boot"))
        print(f"http://{ADDRESS}/ answers again, from h2, after {time.time() - fault_s:.1f} s.")
        print(f"The last record on its disk: {found}.")
        print("No record was lost." if found >= last else "RECORDS WERE LOST.")
        return int(found < last)


if __name__ == "__main__":
    sys.exit(main())
