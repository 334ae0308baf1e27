"""The agent repairs the tap of a real VM, and leaves alone those that libvirt is still setting up."""

import json
from pathlib import Path

import pytest

from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import wait_until

pytestmark = pytest.mark.lab


def test_vm_answers_again_after_its_tap_was_taken_out_of_the_bridge(host: LabHost, tiny: Path) -> None:
    node = LabNode(host)
    node.write_settings({"tiny": tiny})
    node.start()
    node("image", "pull", "tiny")
    node("net", "pool", "add", *NETWORK_OPTIONS)
    node("vm", "create", "web", "--image", "tiny", "--network", "lab", "--memory", "192")
    (nic,) = node("vm", "show", "web")["nics"]
    wait_until(lambda: host.answers_ping(nic["address"]), 180, "the first answer")
    node("vm", "nic", "add", "web", "--network", "lab")

    def repairs() -> list[str]:
        lines = (host.state / "agent.log").read_text().splitlines()
        return [json.loads(line)["tap"] for line in lines if '"network.tap-repaired"' in line]

    host.run("ip", "link", "set", nic["tap"], "nomaster", "down")
    wait_until(lambda: host.answers_ping(nic["address"]), 60, "an answer after the repair")
    assert wait_until(repairs, 30, "the entry in the log") == [nic["tap"]]
