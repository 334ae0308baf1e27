"""A real guest counts. A pause stops its counter, and after a hibernation the counter continues."""

import time
from pathlib import Path

import pytest

from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, CommandError, LabNode
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.soak]

# The counter is only in the guest's memory, and goes up by at most one in a second.
COUNTER = "while :; do let n=n+1; echo $n >/next; mv /next /count; sleep 1; done >/dev/null 2>&1 & true"


@pytest.fixture(scope="module")
def node(host: LabHost, tiny: Path) -> LabNode:
    lab_node = LabNode(host)
    lab_node.write_settings({"tiny": tiny})
    lab_node.start()
    lab_node("image", "pull", "tiny")
    lab_node("net", "pool", "add", *NETWORK_OPTIONS)
    return lab_node


@pytest.fixture(scope="module")
def web(node: LabNode) -> Guest:
    node("vm", "create", "web", "--image", "tiny", "--network", "lab", "--memory", "192")
    guest = Guest(node)
    guest.wait_for_boot()
    guest.run(f"echo 0 >/count; {COUNTER}")
    wait_until(lambda: node("vm", "show", "web")["agent"], 60, "the guest agent")
    return guest


def count(web: Guest) -> int:
    return int(web.run("cat /count"))


def state(node: LabNode) -> str:
    return str(node("vm", "show", "web")["state"])


def memory_files(node: LabNode) -> list[str]:
    return node.host.run("find", str(node.host.root), "-name", "*.memory*").stdout.split()


def test_pause_stops_the_counter_and_a_snapshot_does_not_end_it(node: LabNode, web: Guest) -> None:
    before, began = count(web), time.monotonic()
    node("vm", "pause", "web")
    paused = time.monotonic()
    node("vm", "snapshot", "create", "web", "--name", "paused")
    node("vm", "set", "web", "--disk-iops", "500")
    time.sleep(15)
    assert (state(node), node("vm", "snapshot", "list", "web")[0]["consistency"]) == ("paused", "crash")
    paused_s = time.monotonic() - paused
    node("vm", "resume", "web")
    after = count(web)
    assert before <= after <= before + (time.monotonic() - began - paused_s) + 2
    wait_until(lambda: count(web) > after, 30, "the counter")


def test_counter_continues_after_a_hibernation(node: LabNode, web: Guest) -> None:
    web.run("echo unflushed >/disk/state")
    before = count(web)
    node("vm", "hibernate", "web")
    assert (state(node), len(memory_files(node))) == ("hibernated", 1)
    with pytest.raises(CommandError, match="vm-hibernated"):
        node("vm", "snapshot", "revert", "web", "--name", "paused", "--yes")
    node("vm", "snapshot", "create", "web", "--name", "hibernated")
    node("vm", "start", "web")
    assert (state(node), memory_files(node), node("vm", "show", "web")["restart_needed"]) == ("running", [], False)
    after = count(web)
    assert after >= before
    wait_until(lambda: count(web) > after, 30, "the counter")
    assert web.run("sync; echo 3 >/proc/sys/vm/drop_caches; cat /disk/state") == "unflushed"
    assert node.host.answers_ping(node("vm", "show", "web")["addresses"][0])


def test_paused_guest_is_hibernated_and_boots_after_its_memory_is_discarded(node: LabNode, web: Guest) -> None:
    node("vm", "pause", "web")
    node("vm", "hibernate", "web")
    node("vm", "hibernate", "web", "--discard-memory")
    wait_until(lambda: not memory_files(node), 30, "the deletion of the memory")
    node("vm", "start", "web")
    web.wait_for_boot()
    assert web.run("test -e /count || echo booted") == "booted"
