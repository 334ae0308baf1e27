"""A real guest that refuses connections is not ready, and one that accepts them or whose agent answers is."""

from pathlib import Path

import pytest

from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.soak]


def test_vm_starts_when_the_port_of_the_other_guest_opens(host: LabHost, tiny: Path) -> None:
    node = LabNode(host)
    node.write_settings({"tiny": tiny})
    node.start()
    node("image", "pull", "tiny")
    node("net", "pool", "add", *NETWORK_OPTIONS)
    for name in ("db", "web", "app"):
        node("vm", "create", name, "--image", "tiny", "--network", "lab", "--memory", "192", "--no-start")
    node("vm", "set", "app", "--after", "db")
    node("vm", "start-order", "set", "web", "db", "--ready", "tcp:5432", "--limit", "900")
    node("vm", "start", "web", "app", "db", "--no-wait")
    guest = Guest(node, "db")
    guest.wait_for_boot()
    wait_until(lambda: node.find_vm("app")["state"] == "running", 180, "the start after the guest agent has answered")
    node("vm", "stop", "app", "--force")
    assert guest.run("sleep 5; echo up") == "up"
    assert node.find_vm("web")["start_wait"]["vms"] == ["db"]
    guest.run("httpd -p 5432 -h /www")
    wait_until(lambda: node.find_vm("web")["state"] == "running", 60, "the start after the port has opened")
    assert "timed out waiting" not in node.run_text("event", "list")
