"""How long a backup freezes the file systems of a real guest. It runs in the target system."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.benchmarks.result_table import format_range, print_row
from tests.support.lab import guest_image, kvm
from tests.support.lab.cluster import LabCluster
from tests.support.lab.serial_guest import Guest
from tests.support.node_processes import LocalApi

CHECKOUT = Path(__file__).parents[2]
RUNS = 5
UNFLUSHED_MIB = 4


def measure() -> None:
    subprocess.run([CHECKOUT / "build/target/run.sh", "python", "-m", __name__], cwd=CHECKOUT, check=True)


def main() -> None:
    with LabCluster(1) as cluster:
        cluster.start_nodes(guest_image.tiny_image())
        node, share = cluster.nodes["h1"], cluster.state / "share"
        guest = Guest(node)
        share.mkdir()
        node("backup", "destination", "add", "nas", "--kind", "local", "--path", str(share))
        node("vm", "create", "web", "--image", "tiny", "--memory", "192", "--network", "lab")
        guest.wait_for_boot()
        LocalApi(cluster.hosts["h1"].root).wait_for("/v1/vms/web", lambda vm: vm["agent"])
        for _ in range(RUNS):
            assert guest.run(f"head -c {UNFLUSHED_MIB << 20} /dev/urandom >/disk/new && echo written") == "written"
            node("vm", "backup", "run", "web")
        backups = [node("vm", "backup", "show", row["id"]) for row in node("vm", "backup", "list", "web")]
    assert [backup["consistency"] for backup in backups] == ["frozen"] * RUNS
    print_row(
        f"guest frozen, with {UNFLUSHED_MIB} MiB to flush",
        format_range((backup["frozen_ms"] for backup in backups), "ms"),
        f"goal: 1 s; {RUNS} runs, {'with' if kvm.is_usable() else 'without'} hardware virtualization",
    )


if __name__ == "__main__":
    main()
