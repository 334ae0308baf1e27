"""`node list --packages` with real processes on fake hosts: a node and a witness."""

from __future__ import annotations

from girginosvm.core.host.package_types import Package
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.packages.fake import FakePackages
from tests.integration.test_storage_health import run
from tests.support.node_cluster import StartNode, create_join_token
from tests.support.node_processes import create_qcow2
from tests.support.vm_pair import request_until_accepted, wait_for_end


def states(answer) -> list[str]:
    return [host["state"] for host in answer["hosts"]]


def test_packages_of_all_members_are_listed_and_a_silent_one_is_unknown(start_node: StartNode, tmp_path) -> None:
    node, witness = start_node("n1").ready(), start_node("w", GIRGINOSVM_WITNESS="true")
    witness.call("POST", "/v1/witness", {"center": f"https://127.0.0.1:{node.port}", "token": create_join_token(node)})
    node.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    wait_for_end(node, created := request_until_accepted(node, "/v1/vms", name="web", image="tiny"))
    for member in (node, witness):
        with FakePackages(FakeHostState(member.root / "var/lib/girginosvm/fake-host.json")).edit() as system:
            system.repository = [Package("glibc", "1.1-1"), Package("openssl", "1.1-1", is_security=True)]
            system.old_qemus = {created["vm"]: 0}
    node.wait_for("/v1/packages", lambda answer: states(answer) == ["unchecked"] * 2)
    assert "girginosvm node upgrade --check" in run(node, "node packages")[1]

    assert run(node, "node packages set --daily")[0] == 0
    answer = node.wait_for("/v1/packages", lambda answer: states(answer) == ["waiting"] * 2)
    assert [host["old_qemu"] for host in answer["hosts"]] == [["web"], []]
    assert [(row["name"], *row["nodes"]) for row in answer["packages"]] == [
        ("openssl", "n1", "w"),
        ("glibc", "n1", "w"),
    ]
    code, text = run(node, "node packages W")
    assert (code, "openssl" in text, "n1" in text) == (0, True, False)
    assert run(node, "node packages set --no-daily")[0] == 0

    witness.stop()
    assert states(node.call("GET", "/v1/packages")) == ["waiting", "unknown"]
    assert "Warning: w: node w is unreachable" in run(node, "node packages")[1]


def test_held_package_of_a_host_with_apt_is_named_below_the_list_and_in_the_plan(start_node: StartNode) -> None:
    node = start_node("n1").ready()
    driver = FakePackages(FakeHostState(node.root / "var/lib/girginosvm/fake-host.json"))
    driver.use_apt("6.12.9+deb13-amd64", {"libc6": "1.0-1", "openssl": "1.0-1"})
    driver.publish(*(Package(name, "1.1-1", "amd64") for name in ("libc6", "openssl")))
    with driver.edit() as system:
        system.held = ["libc6"]
    assert run(node, "node upgrade --check")[0] == 0
    answer = node.wait_for("/v1/packages", lambda answer: states(answer) == ["waiting"])
    assert [(row["name"], row["held"]) for row in answer["packages"]] == [("libc6", True), ("openssl", False)]
    assert "apt-mark unhold: libc6 (n1)\n" in run(node, "node list --packages")[1]
    assert "left out: libc6 (held on this host" in run(node, "node upgrade --all --dry-run")[1]
