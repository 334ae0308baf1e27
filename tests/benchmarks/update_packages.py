"""The same update of three nodes with a running guest, first with the RPM and then with the deb.

The hosts are those of ``update.py``. It runs in the target system.
"""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path

from tests.benchmarks.result_table import print_row
from tests.benchmarks.update import CHECKOUT, Cost, cost_of
from tests.support.lab import guest_image
from tests.support.lab.installable import Kind
from tests.support.lab.update_cluster import PINGS_PER_S, UpdateCluster
from tests.support.lab.update_lab import NEW, RealPublisher, bundle_path


def measure() -> None:
    subprocess.run([CHECKOUT / "build/target/run.sh", "python", "-m", __name__], cwd=CHECKOUT, check=True)


def _update(publisher: RealPublisher, kind: Kind, stable_s: int | None) -> Cost:
    with UpdateCluster(publisher, (kind, kind, kind), stable_s=stable_s) as cluster:
        cluster.start()
        guest = cluster.start_guest(guest_image.tiny_image())
        return cost_of(cluster, guest, lambda: cluster.update("apply", "--file", bundle_path(NEW)), NEW)


def main(stable_s: int | None = None) -> None:
    """``stable_s`` shortens the time for which each node is watched."""
    with tempfile.TemporaryDirectory(prefix="girginosvm-bench-", dir="/var/tmp") as folder:
        publisher = RealPublisher(Path(folder), ("rpm", "deb"))
        rpm, deb = _update(publisher, "rpm", stable_s), _update(publisher, "deb", stable_s)
    print_row(
        f"update of three nodes with the deb, {stable_s or 30} s of watch for each",
        f"{deb.duration_s:.0f} s",
        f"goal: 240 s; with the RPM: {rpm.duration_s:.0f} s",
    )
    print_row("  longest pause of changes", f"{deb.pause_s:.2f} s", f"goal: as with the RPM, {rpm.pause_s:.2f} s")
    print_row(
        f"  lost pings of a guest, {PINGS_PER_S} each second",
        str(deb.lost_pings),
        f"goal: 0; with the RPM: {rpm.lost_pings}",
    )


if __name__ == "__main__":
    main()
