"""Tests `status --storage` with real processes on fake hosts: two nodes and a witness."""

from __future__ import annotations

import subprocess
import sys

from msgspec.structs import replace

from girginosvm.core.host.disk_types import SmartValues
from girginosvm.hypervisor.fake.disks import FakeDisks
from girginosvm.hypervisor.fake.state import FakeHostState
from tests.support.node_cluster import StartNode, create_join_token, join, wait_for_voters
from tests.support.node_processes import REPO, Node


def run(node: Node, line: str) -> tuple[int, str]:
    argv = [sys.executable, "-m", "girginosvm", *line.split(), "--root", str(node.root)]
    result = subprocess.run(argv, cwd=REPO, check=False, capture_output=True, text=True, timeout=90)
    return result.returncode, result.stdout + result.stderr


def set_smart(node: Node, **values: int) -> None:
    disks = FakeDisks(FakeHostState(node.root / "var/lib/girginosvm/fake-host.json"))
    disks.plug(replace(disks.stored().disks[0], smart=SmartValues(**values)))


def test_any_node_shows_the_disks_of_all_members_also_without_a_quorum(start_node: StartNode) -> None:
    first, second, witness = start_node("n1"), start_node("n2"), start_node("w", GIRGINOSVM_WITNESS="true")
    join(second.ready(), first.ready(), "n2")
    witness.call(
        "POST", "/v1/witness", {"center": f"https://127.0.0.1:{first.port}", "token": create_join_token(first)}
    )
    wait_for_voters(first, 3)
    healthy = witness.wait_for("/v1/storage/health", lambda health: len(health["parts"]) == 8)
    assert (healthy["verdict"], {part["node"] for part in healthy["parts"]}) == ("ok", {"n1", "n2", "w"})
    assert run(first, "storage health")[0] == 0

    set_smart(witness, passed=True, reallocated_sectors=8)
    code, text = run(first, "storage health --node w")
    assert (code, "the disk has replaced bad sectors (8)" in text, "n1" in text) == (1, True, False)
    set_smart(second, passed=False)
    code, text = run(first, "storage health")
    assert code == 2
    assert text.splitlines()[3:5] == [
        "fail  n2  disk sda (serial number FAKE0001): the disk has failed its SMART self-assessment; pools: default; "
        "the node's database is on it",
        "          next: back up its VMs, move them away (girginosvm node evacuate n2), and replace the disk",
    ]
    code, text = run(second, "doctor")
    assert (code, "the disk has failed its SMART self-assessment" in text) == (2, True)
    states = {"n1": "ok", "n2": "fail", "w": "warn"}
    first.wait_for("/v1/storage/disks", lambda page: {disk["node"]: disk["state"] for disk in page["items"]} == states)
    code, text = run(first, "storage disk list --filter state=fail --physical")
    assert (code, [line.split()[:3] for line in text.splitlines()[1:]]) == (0, [["n2", "sda", "fail"]])
    assert run(first, "storage disk list")[1].startswith("PATH")

    second.stop()
    witness.stop()
    parts = first.call("GET", "/v1/storage/health")["parts"]
    assert {(part["node"], part["state"]) for part in parts if part["kind"] == "disk"} == set(states.items())
    assert [part["node"] for part in parts if part["kind"] == "node"] == ["n2", "w"]
