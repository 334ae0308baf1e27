"""A busy real guest leaves a crowded host by itself, and stays away."""

import os
from pathlib import Path

import pytest

from tests.support.lab.cluster import LabCluster
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.soak]

OPTIONS = ("--image", "tiny", "--network", "lab", "--memory", "128", "--vcpu", "1", "--node", "h1")
# The hosts share a kernel. With its counters frozen, the load of each is that of its own guests, on two processors.
OWN_PROCESSORS = """cat /proc/stat >/run/stat && mount --bind /run/stat /proc/stat &&
echo 0-1 >/run/online && mount --bind /run/online /sys/devices/system/cpu/online"""


def test_busy_vm_leaves_a_crowded_host_and_stays_away(tiny: Path) -> None:
    with LabCluster(2) as lab:
        for host in lab.hosts.values():
            host.run("sh", "-c", OWN_PROCESSORS)
        lab.start_nodes(tiny)
        lab.join("h2")
        first, second = lab.nodes.values()
        first("balance", "set", "--auto", "--minutes", "1")
        web = first("vm", "create", "web", *OPTIONS, "--disk", "1")["vm"]
        first("vm", "create", "db", *OPTIONS, "--disk", "4")
        for guest in (Guest(first, "web"), Guest(first, "db")):
            guest.wait_for_boot()
            guest.run("setsid yes >/dev/null 2>&1 & echo alive >/dev/state")
        for pid in lab.hosts["h1"].qemu_pids():  # waiting counts as load, so the guests need no second processor
            for thread in Path(f"/proc/{pid}/task").iterdir():
                os.sched_setaffinity(int(thread.name), {min(os.sched_getaffinity(0))})

        def moves() -> list[tuple[list[str], str, str]]:
            return [(move["vms"], move["cause"], move["state"]) for move in first("balance", "status")["moves"]]

        wait_until(lambda: second.pids("-uuid", web), 360, "the VM to leave")
        wait_until(lambda: moves() == [(["web"], "cpu", "done")], 120, "the end of the move")
        assert (first.pids("-uuid", web), Guest(first).run("cat /dev/state")) == ([], "alive")

        wait_until(lambda: {node["state"] for node in first("balance", "plan")["nodes"]} == {"ok"}, 240, "new figures")
        plan = second("balance", "apply")
        assert [node["cpu_percent"] > 30 for node in plan["nodes"]] == [True, True]
        assert (plan["moves"], len(moves()), first("vm", "show", "web")["node"]) == ([], 1, "h2")
