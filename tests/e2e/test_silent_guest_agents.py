"""Guests whose agent accepts a question and never answers, with real libvirt and QEMU."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]

NAMES = ("a", "b", "c", "d")  # enough to hold all calls to libvirt that the VMs of a node share
# It answers only guest-sync, which libvirt sends before each question.
SILENT_AGENT = r"""#!/bin/sh
killall qemu-ga; sleep 1
(exec 3<>/dev/virtio-ports/org.qemu.guest_agent.0
echo AGENT IS SILENT >/dev/console
while :; do
    read -r line <&3 || sleep 1
    case $line in *guest-sync*) echo "{\"return\": $(echo "$line" | tr -cd 0-9)}" >&3;; esac
done) &
"""


@pytest.fixture(scope="module")
def node(host: LabHost, tiny: Path, tmp_path_factory: pytest.TempPathFactory) -> LabNode:
    """A node with a guest with a silent agent for each name, and the stopped VM ``other``."""
    tmp_path = tmp_path_factory.mktemp("seed")
    (tmp_path / "user-data").write_text(SILENT_AGENT)
    node = LabNode(host)
    node.write_settings({"tiny": tiny})
    node.start()
    node("image", "pull", "tiny")
    node("net", "pool", "add", *NETWORK_OPTIONS)
    options = ("--image", "tiny", "--network", "lab", "--memory", "128")
    node("vm", "create", "other", *options, "--no-start")
    for name in NAMES:
        node("vm", "create", name, *options, "--user-data", str(tmp_path / "user-data"), timeout=300)
    logs = host.root / "var/lib/girginosvm/serial"

    def count_silent() -> int:
        return sum(b"AGENT IS SILENT" in log.read_bytes() for log in logs.glob("*.log"))

    wait_until(lambda: count_silent() == len(NAMES), 600, "the boots")
    wait_until(lambda: all(node("vm", "show", name)["agent"] for name in NAMES), 120, "the reports of the agents")
    return node


def test_vm_starts_after_silent_agents_were_asked_for_their_addresses(node: LabNode) -> None:
    node("ipam", "sync")
    node("vm", "start", "other", "--timeout", "75", timeout=150)  # longer than each of libvirt's own limits
    assert node("vm", "show", "other")["state"] == "running"


def test_silent_agents_delay_neither_their_own_shutdown_nor_another_vm(node: LabNode) -> None:
    """libvirt would wait 60 s for each agent, longer than a node waits for libvirt."""
    node("vm", "stop", "other", "--force")
    for name in NAMES:
        node("vm", "stop", name, "--graceful", "--no-wait")
    node("vm", "start", "other")
    for name in NAMES:
        node.wait_state(name, "stopped", 120)
    assert "libvirt-timeout" not in (node.host.state / "agent.log").read_text()
