"""`make demo-failover`: switches a host off, and shows its VM continuing on another one. It leaves nothing behind."""

from __future__ import annotations

import os
import sys

from tests.support.lab.counting_vm import ADDRESS, CountingVm, stages_s
from tests.support.lab.kernel_cluster import KernelCluster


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
        old.power_off()
        print(f"h1 is switched off. The last record that http://{ADDRESS}/ has shown: {last}.")
        decision = vm.wait_for_failover(standby)
        print(f"Decision: {decision['text']}.")
        for name, seconds in stages_s(decision).items():
            print(f"  {seconds:6.3f} s  {name}")
        found = int(standby.host.fetch_page(ADDRESS, "/at-boot"))
        print(f"http://{ADDRESS}/ answers again, from h2. The last record on its disk: {found}.")
        print("No record was lost." if found >= last else "RECORDS WERE LOST.")
        return int(found < last)


if __name__ == "__main__":
    sys.exit(main())
