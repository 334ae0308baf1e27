"""All hosts are lost, and real Ceph survives. A VM without a backup starts from its disk on a new host."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from tests.e2e.test_ceph_vms import CephLab
from tests.support.lab.ceph import Ceph
from tests.support.lab.ceph_guests import counting_image, stored_count
from tests.support.lab.cluster import LabCluster
from tests.support.lab.lab_node import CommandError
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]


def test_vm_starts_from_its_intact_disk_after_the_loss_of_all_hosts(tiny: Path) -> None:
    with LabCluster(2) as cluster, Ceph(cluster.switch) as ceph:
        cluster.start_nodes(tiny)
        lab, old, new = CephLab(cluster, ceph), cluster.nodes["h1"], cluster.nodes["h2"]
        lab.cli(f"image upload counter --file {counting_image()}")
        lab.cli(f"storage pool create ceph {' '.join(ceph.options())}")
        lab.counter("web")
        old("backup", "run")
        archive = shutil.copy(max((old.host.root / "var/backups").glob("center-*")), new.host.root)
        (key := cluster.state / "recovery.key").write_text(old("backup", "key", "show")["key"])
        # The archive does not know the client of the next guest, which leaves its lock behind.
        lab.cli("vm stop web --force")
        lab.cli("vm start web")
        last, before = lab.writes("web"), lab.show("web")
        disk = before["disks"][0]["path"]
        old.host.power_off()

        new("restore", str(archive), "--key-file", str(key), "--yes")
        new.wait_ready()
        assert "is not claimed" in new("vm", "backup", "restore-all", "--dry-run")[0]["problem"]

        def is_claimed() -> bool:
            try:
                new("storage", "pool", "claim", "ceph", "--yes")
            except CommandError as error:
                if not re.search("pool-has-clients|no-node", str(error)):  # Ceph lists the old guest for 30 s
                    raise
                return False
            return True

        wait_until(is_claimed, 120, "the claim")
        wait_until(lambda: new("cluster", "restored")["missing"][0]["found"] == "disks", 30, "the list of the disks")
        assert disk in new.run_text("vm", "backup", "restore-all", "--dry-run", "--format", "table")
        stopped_at = stored_count(ceph, disk)
        new("vm", "backup", "restore-all", "--start", "--yes")
        after = new("vm", "show", "web")
        assert (after["id"], after["node"], after["nics"]) == (before["id"], "h2", before["nics"])
        assert [each["path"] for each in after["disks"]] == [disk]
        assert stopped_at >= last
        wait_until(lambda: stored_count(ceph, disk) > stopped_at + 2, 60, "further writes")
