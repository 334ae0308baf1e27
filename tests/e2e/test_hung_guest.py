"""A real guest that hangs is reset, and one that only stops answering is not."""

import base64
from pathlib import Path

import pytest

from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]
# A guest runs this command when it gets a second interface. Without a driver for pvpanic, it stays in a panic.
FAULTS = {
    "hung": ("tcp:80", "echo c >/proc/sysrq-trigger"),
    "deaf": ("agent", "killall qemu-ga; ip link set eth0 down"),
}
SCRIPT = "#!/bin/sh\n[ -e /sys/class/net/eth1 ] || (until [ -e /sys/class/net/eth1 ]; do sleep 1; done; sleep 8; {})&\n"


def test_only_the_guest_that_hangs_is_reset(host: LabHost, tiny: Path, tmp_path: Path) -> None:
    node = LabNode(host)
    node.write_settings({"tiny": tiny})
    node.start()
    node("image", "pull", "tiny")
    node("net", "pool", "add", *NETWORK_OPTIONS)
    for name, (probe, fault) in FAULTS.items():
        (tmp_path / name).write_text(SCRIPT.format(fault))
        options = ("--image", "tiny", "--network", "lab", "--memory", "192", "--user-data", str(tmp_path / name))
        node("vm", "create", name, *options)
        node("ha", "set", name, "--probe", probe)
    node("ha", "set", "hung", "--watchdog")
    wait_until(lambda: node.find_vm("hung")["restart_needed"], 30, "the note about the restart")
    node("vm", "reboot", "hung", "--force")
    wait_until(lambda: not node.find_vm("hung")["restart_needed"], 30, "a guest with the watchdog")
    assert any("i6300esb" in word for line in host.command_lines().values() for word in line)

    def wait_for_probes(seconds: int, **expected: tuple[str, int]) -> None:
        def is_reached() -> bool:
            return {row["vm"]: (row["state"], row["resets"]) for row in node("ha", "probes")} == expected

        wait_until(is_reached, seconds, f"the probes {expected}")

    wait_for_probes(180, hung=("answering", 0), deaf=("answering", 0))
    for name in FAULTS:
        node("vm", "nic", "add", name, "--network", "lab")
    wait_for_probes(240, hung=("answering", 1), deaf=("unanswered", 0))
    assert "Kernel panic" in node.run_text("vm", "serial", "hung")
    assert base64.b64decode(node("ha", "screenshot", "hung")["png"]).startswith(b"\x89PNG")
    assert [(row["vm"], row["resets"]) for row in node("ha", "flaps")] == [("hung", 1)]
