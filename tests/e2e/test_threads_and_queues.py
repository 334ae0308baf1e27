"""A real guest with two vCPUs uses its I/O threads and queues, also while its disks are copied and it migrates."""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.cluster import LabCluster
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.soak]

GATEWAY, FOREIGN_ADDRESS = "10.78.0.1", "10.78.0.222"
# Each vCPU writes to a disk of its own, reads it back, and notes the result. Both go past the guest's cache.
WRITER = """#!/bin/sh
write() {
    while :; do
        head -c 262144 /dev/urandom >/$1
        dd if=/$1 of=$2 bs=16k oflag=direct conv=notrunc 2>/dev/null
        dd if=$2 bs=16k count=16 iflag=direct 2>/dev/null | cmp -s - /$1 && echo same >>/$1.log || echo wrong >>/$1.log
    done
}
write first /disk/data &
taskset -p 1 $!
write second /dev/vdc &
taskset -p 2 $!
"""


@pytest.fixture(scope="module")
def lab(tiny: Path) -> Iterator[LabCluster]:
    with LabCluster(2) as cluster:
        cluster.start_nodes(tiny)
        cluster.join("h2")
        yield cluster


@pytest.fixture(scope="module")
def guest(lab: LabCluster) -> Guest:
    node, options = lab.nodes["h1"], ("--image", "tiny", "--network", "lab", "--node", "h1")
    node("vm", "create", "web", *options, "--vcpu", "2", "--memory", "256", "--no-start")
    node("vm", "disk", "add", "web", "--size", "1")
    node("vm", "start", "web")
    guest = Guest(node)
    guest.wait_for_boot()
    return guest


def received_pings(lab: LabCluster) -> int:
    lines = lab.hosts["h1"].run_outside("grep", "^Icmp:", "/proc/net/snmp").stdout.splitlines()
    return int(dict(zip(*map(str.split, lines), strict=True))["InEchos"])


def test_anti_spoofing_applies_to_each_queue(lab: LabCluster, guest: Guest) -> None:
    assert guest.run("cat /sys/class/net/eth0/queues/tx-*/xps_cpus") == "01 02"  # each vCPU sends on its own queue
    for mask in (1, 2):
        before, ping = received_pings(lab), f"taskset {mask} ping -c1 -W1 {GATEWAY}"
        guest.run(f"{ping}; ip addr add {FOREIGN_ADDRESS}/32 dev eth0")
        assert "1 packets transmitted" in guest.run(f"{ping} -I {FOREIGN_ADDRESS}")
        assert received_pings(lab) - before == 1


def test_memory_that_the_guest_frees_goes_back_to_the_host(lab: LabCluster, guest: Guest) -> None:
    """Fails if QEMU's resident memory does not shrink by more than 40 MiB within 60 s after the guest has freed 80
    MiB."""
    (pid,) = lab.hosts["h1"].qemu_pids()

    def resident_mib() -> int:
        return int(re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) >> 10

    guest.run("dd if=/dev/zero of=/filler bs=1M count=80 2>&1")
    filled_mib = resident_mib()
    guest.run("rm /filler")
    wait_until(lambda: resident_mib() < filled_mib - 40, 60, "QEMU to give the memory back")


def test_guest_writes_to_both_disks_through_snapshots_a_backup_and_moves(lab: LabCluster, guest: Guest) -> None:
    node, share = guest.node, lab.state / "share"
    share.mkdir()
    node("backup", "destination", "add", "nas", "--kind", "local", "--path", str(share))
    node("storage", "pool", "create", "other", "--path", "/srv/other")
    wait_until(lambda: len(node("storage", "pool", "show", "other")["nodes"]) == 2, 60, "the reports of the pool")
    guest.run(f"echo {b64encode(WRITER.encode()).decode()} | base64 -d | sh >/dev/null 2>&1")
    for command in (
        ("snapshot", "create", "web", "--name", "frozen"),
        ("backup", "run", "web"),
        ("backup", "run", "web"),
        ("snapshot", "create", "web", "--name", "running", "--memory"),
        ("migrate", "web", "--target", "h2"),
        ("snapshot", "revert", "web", "--name", "running", "--yes"),
        ("snapshot", "delete", "web", "--name", "frozen", "--yes"),
        ("disk", "resize", "web", "--number", "1", "--size", "2"),
        ("disk", "move", "web", "--number", "1", "--to-pool", "other"),
    ):
        node("vm", *command, timeout=300)
        assert guest.run("grep -c wrong /first.log /second.log; rm /*.log") == "/first.log:0 /second.log:0", command
        guest.wait_for("head -qn1 /first.log /second.log", "same same")
    definition = Guest(lab.nodes["h2"]).definition()
    assert re.findall(r"iothread='(\d)'", definition) == ["1", "2"]
    assert not node("vm", "show", "web")["restart_needed"]
