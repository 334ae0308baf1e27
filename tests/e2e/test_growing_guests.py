"""Real guests get vCPUs and memory while they run, and keep them through a snapshot and a migration."""

from pathlib import Path

import pytest

from tests.support.lab.cluster import LabCluster
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.soak]

# The tiny guest has neither cloud-init nor udev, which do this in others.
RUN_HOOK = 'sh -c ". /seed/vendor-data" /var/lib/cloud/instances/web/boothooks/hook'
USE_CPU = "echo 1 >/sys/devices/system/cpu/cpu1/online"
MEMORY_KIB = "awk '/MemTotal/ {print $2}' /proc/meminfo"
STATE = f"grep -c ^processor /proc/cpuinfo; {MEMORY_KIB}; cat /tmp/marker"


def test_grown_guest_is_saved_migrates_and_grows_again(tiny: Path) -> None:
    with LabCluster(2) as lab:
        lab.start_nodes(tiny)
        lab.join("h2")
        node = lab.nodes["h1"]
        node("vm", "create", "web", "--image", "tiny", "--network", "lab", "--memory", "1024", "--node", "h1")
        guest = Guest(node)
        guest.wait_for_boot()
        before = int(guest.run(f"{RUN_HOOK}; echo first >/tmp/marker; {MEMORY_KIB}"))
        node("vm", "set", "web", "--vcpu", "2", "--memory", "1280")
        grown = f"2 {before + 256 * 1024}"
        guest.wait_for(f"{USE_CPU}; {STATE}", f"{grown} first")
        node("vm", "snapshot", "create", "web", "--name", "grown", "--memory")
        guest.run("echo second >/tmp/marker")
        wait_until(lambda: len(node("node", "numa")) == 2, 90, "the report of h2")
        node("vm", "migrate", "web", "--target", "h2", timeout=300)
        assert guest.run(STATE) == f"{grown} second"
        node("vm", "snapshot", "revert", "web", "--name", "grown", "--yes")
        assert guest.run(STATE) == f"{grown} first"
        node("vm", "set", "web", "--memory", "1408")
        guest.wait_for(STATE, f"2 {before + 384 * 1024} first")
        shown = node("vm", "show", "web")
        assert (shown["node"], shown["restart_needed"]) == ("h2", False)
        node("vm", "set", "web", "--memory", "128")
        assert node("vm", "show", "web")["running_memory_mb"] == 1408
        node("vm", "reboot", "web", "--force")
        guest.wait_for_boot()
        assert int(guest.run(MEMORY_KIB)) < 128 * 1024
