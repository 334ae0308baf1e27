"""A QEMU that hangs, as one that waits for a dead disk, stops no work on other VMs and can be powered off."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import wait_until

pytestmark = pytest.mark.lab
OPTIONS = ("--image", "tiny", "--network", "lab", "--memory", "128")


def problem_of(node: LabNode, name: str) -> str:
    return (node("vm", "show", name)["problem"] or {}).get("code", "")


def test_hung_qemu_stops_no_other_vm_and_can_be_powered_off(host: LabHost, tiny: Path) -> None:
    node = LabNode(host)
    node.write_settings({"tiny": tiny})
    node.start()
    node("image", "pull", "tiny")
    node("net", "pool", "add", *NETWORK_OPTIONS)
    node("vm", "create", "hung", *OPTIONS)
    (qemu,) = host.qemu_pids()
    node("vm", "create", "other", *OPTIONS, "--no-start")

    os.kill(qemu, signal.SIGSTOP)
    snapshot = node("vm", "snapshot", "create", "hung", "--no-wait")
    wait_until(lambda: problem_of(node, "hung") == "vm-not-responding", 60, "the report that the VM hangs")
    node.kill_all()  # the next agent has never seen the VM answer
    node.start()
    node("vm", "start", "other", "--timeout", "60")
    assert node("operation", "show", snapshot["operation"])["state"] == "running"
    assert qemu in host.qemu_pids()

    node("vm", "stop", "hung", "--force", "--timeout", "60")
    assert qemu not in host.qemu_pids()
    assert (node("vm", "show", "hung")["state"], problem_of(node, "hung")) == ("stopped", "")
    node("vm", "start", "hung")
