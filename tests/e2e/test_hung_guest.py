"""A real guest that hangs is reset, and one that only stops answering is not."""

import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import CHECKOUT, NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.soak]
# The probe of each VM, and its fault. The guest has no driver for pvpanic, so it stays in its panic.
FAULTS = {
    "deaf": ("agent", "killall qemu-ga; ip link set eth0 down"),
    "hung": ("tcp:80", "echo 0 >/proc/sys/kernel/panic; echo c >/proc/sysrq-trigger"),
}


def wait_for_probes(node: LabNode, seconds: int, **expected: tuple[str, int]) -> None:
    end_s = time.monotonic() + seconds
    while (shown := {row["vm"]: (row["state"], row["resets"]) for row in node("ha", "probes")}) != expected:
        assert time.monotonic() < end_s, (shown, node.run_text("event", "list"), node.run_text("vm", "serial", "hung"))
        time.sleep(3)  # the guests need the processors


def test_only_the_guest_that_hangs_is_reset(host: LabHost, tiny: Path) -> None:
    node = LabNode(host)
    node.write_settings({"tiny": tiny})
    node.start()
    node("image", "pull", "tiny")
    node("net", "pool", "add", *NETWORK_OPTIONS)
    for name, (probe, _) in FAULTS.items():
        node("vm", "create", name, "--image", "tiny", "--network", "lab", "--memory", "192")
        node("ha", "set", name, "--probe", probe)
    node("ha", "set", "hung", "--watchdog")
    wait_until(lambda: node.find_vm("hung")["restart_needed"], 30, "the note about the restart")
    node("vm", "reboot", "hung", "--force")
    wait_for_probes(node, 180, hung=("answering", 0), deaf=("answering", 0))
    assert Guest(node, "hung").run("grep -c 808625ab /proc/bus/pci/devices") == "1"  # the watchdog

    for name, (_, fault) in FAULTS.items():
        Guest(node, name).run(f" (sleep 3; {fault}) >/dev/null & ")
    wait_for_probes(node, 150, hung=("waiting", 1), deaf=("unanswered", 0))
    assert "Kernel panic" in node.run_text("vm", "serial", "hung")
    assert [(row["vm"], row["resets"]) for row in node("ha", "flaps")] == [("hung", 1)]
    argv = [sys.executable, "-m", "girginosvm", "ha", "screenshot", "hung", "--root", str(host.root)]
    image = subprocess.run(argv, cwd=CHECKOUT, capture_output=True, check=True).stdout
    assert image.startswith(b"\x89PNG")
    assert image[-8:-4] == b"IEND"
    wait_for_probes(node, 180, hung=("answering", 1), deaf=("unanswered", 0))
